//! README and docs/tree.md, made from the table.

use std::fmt::Write;

use holdfast_core::world::view::{SANDBOX, View};

use super::{
    args::Args,
    read::Text,
    row::{Kind, Row, Verb, is_slot},
    table::TABLE,
};

const HEAD: &str = "\
/cluster: a pool of replicated block devices, driven by mkdir, echo and rmdir.

    mkdir volumes/db                     creates an empty entry
    echo 20G > volumes/db/size           allocates it: volumes/db/device
    cat volumes/db/state                 ready, syncing 43%, degraded, ...
    echo 40G > volumes/db/size           grows it online
    echo box1 box2 > volumes/db/place    moves its copies to these boxes
    rmdir volumes/db                     moves it to the trash
    echo none > pools/main/claim         stops claiming blank disks automatically
    echo main > nodes/box1/disks/sdb/pool   adds a disk to a pool
";

const RULES: [&str; 6] = [
    "A file is either writable (w: mode 0644, secrets 0600; it reads back the requested value) or \
     read-only (0444).",
    "A value is one line, at most 4096 bytes: use echo and >, not >>. Any value that you \
     read can be written back. spec, serve, options and properties also take several lines.",
    "A write returns when the request is durable, and it is in force once you close the file or pause for a second. To wait for the result, use `holdfast wait`, or \
     poll(2) on a volume's state.",
    "A refused value changes nothing, even if it is written line by line. The reason is in `errors`, and in the volume's `error`.",
    "Sizes are binary: 20G, 512M, or bytes. `default` selects the group's value, and `-` means none or \
     unknown.",
    "Errors: EINVAL bad value, ENOSPC no space, EBUSY in use, EEXIST, ENOENT, EPERM operation not allowed \
     here, EROFS no leader, ETIMEDOUT not committed in time, EOPNOTSUPP unsupported by this DRBD or \
     version, EIO the operation failed.",
];

fn verbs(row: &Row) -> &'static str {
    match (&row.mkdir, &row.rmdir) {
        (Verb::Asks(_), Verb::Asks(_)) => "mkdir, rmdir",
        (Verb::Asks(_), Verb::Never(..)) => "mkdir",
        (Verb::Never(..), Verb::Asks(_)) => "rmdir",
        (Verb::Never(..), Verb::Never(..)) => "",
    }
}

/// The text of /cluster/README.
pub fn tree_text() -> String {
    let mut text = format!("{HEAD}\n");
    for rule in RULES {
        // Writing to a String cannot fail.
        let _ = writeln!(text, "- {rule}");
    }
    let label = |row: &Row| {
        let mark = match row.kind() {
            Kind::Dir => "/",
            Kind::Fact => "",
            Kind::Wish | Kind::Secret => " (w)",
            Kind::Link => " ->",
        };
        let depth = row.path.matches('/').count();
        format!("{}{}{mark}", "  ".repeat(depth), row.last())
    };
    let rows = || TABLE.iter().skip(1);
    let width = rows().map(|row| label(row).len()).max().unwrap_or(0);
    let _ = writeln!(text, "\nWords in capitals are placeholders for names.\n");
    for row in rows() {
        let _ = writeln!(text, "{:width$}  {}", label(row), row.help);
    }
    text
}

/// docs/tree.md.
pub fn manual() -> String {
    let mut text = String::from(
        "# The tree /cluster\n\n\
         Made from the table in `src/tree/table.rs`. Do not edit: `HOLDFAST_RENEW=1 cargo test --test all tree::pure::` writes \
         it again.\n\n",
    );
    for rule in RULES {
        let _ = writeln!(text, "- {rule}");
    }
    let _ = writeln!(text, "\nWords in capitals are placeholders for names.\n");
    let _ = writeln!(text, "| path | mode | operations | meaning |\n|---|---|---|---|");
    for row in TABLE {
        let (mode, verbs) = match row.kind() {
            Kind::Dir => ("directory", verbs(row)),
            Kind::Fact => ("0444", "read"),
            Kind::Wish => ("0644", "read, write"),
            Kind::Secret => ("0600", "read, write"),
            Kind::Link => ("symlink", "readlink"),
        };
        let path: Vec<String> = row
            .path
            .split('/')
            .map(|word| if is_slot(word) { format!("*{word}*") } else { word.to_owned() })
            .collect();
        let path = if row.path.is_empty() { "/".to_owned() } else { path.join("/") };
        let _ = writeln!(text, "| {path} | {mode} | {verbs} | {} |", row.help.replace('|', "\\|"));
    }
    text
}

pub fn readme(view: &View, _: &Args<'_>) -> Text {
    let head = if view.is_sandbox() { format!("{SANDBOX}\n\n") } else { String::new() };
    Some(head + &tree_text())
}
