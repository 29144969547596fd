//! The verbs: write, mkdir, rmdir and rename. Each gives a wish for the leader, or a refusal.

use holdfast_core::{leader::admit::check_level, world::view::View};
use holdfast_model::{
    intent::aliases::Aliases,
    refusal::{Errno, Refusal, quote},
    values::names::{BoxName, VolumeName},
    wish::Wish,
};

use super::{
    access::{Role, authorise, check_api_needs},
    moves::move_copy,
    path::{self, Fit},
    row::{Act, Verb},
    secrets::{has_secret, redacted},
    value::{keyword, value, value_for},
};

fn missing(path: &str) -> Refusal {
    Refusal::new(Errno::NotFound, format!("there is no {}: README lists the files", quote(path)))
}

fn not_quoted(path: &str) -> Refusal {
    let text = format!(
        "what was written into {} is not one line of text: use echo and >, and only ASCII",
        quote(path)
    );
    Refusal::new(Errno::Invalid, text)
}

/// What writing `bytes` at `offset` into the file at `path` asks for. One write is one value.
pub fn write(view: &View, path: &str, bytes: &[u8], offset: u64) -> Result<Wish, Refusal> {
    // A secret may have gone into a neighbour of its file. The parsers of `serve` and `backup` look out for that themselves.
    let is_misplaced = || {
        path.ends_with("/serve") && value_for(path, bytes, offset).is_err()
            || path.ends_with("/backup") && value_for(path, bytes, offset).is_err()
            || path.ends_with("/serve-on") && bytes.trim_ascii().iter().any(u8::is_ascii_whitespace)
    };
    // Refusals of the secret files quote only their own words.
    parse(view, path, bytes, offset).map_err(|refusal| {
        if is_public(view, path) && (has_secret(bytes) || is_misplaced()) {
            redacted(refusal)
        } else {
            refusal
        }
    })
}

fn is_public(view: &View, path: &str) -> bool {
    path::find(view, path).is_some_and(|fit| matches!(fit.row().act, Act::Wish(..)))
}

fn parse(view: &View, path: &str, bytes: &[u8], offset: u64) -> Result<Wish, Refusal> {
    let fit = path::find(view, path).ok_or_else(|| missing(path))?;
    match fit.row().act {
        // A name that is given, not chosen, stays as it was typed.
        Act::Wish(_, write) if path == "name" => write(view, &fit.args, &value(bytes, offset)?),
        Act::Wish(_, write) => write(view, &fit.args, keyword(view, &value_for(path, bytes, offset)?))
            .and_then(|wish| for_leader(view, wish)),
        // Everyone may read the errors, and what is quoted there may be a part of the secret.
        Act::Secret(_, write) => {
            write(view, &fit.args, &value_for(path, bytes, offset).map_err(|_| not_quoted(path))?)
                .and_then(|wish| for_leader(view, wish))
        }
        Act::Fact(_) => Err(Refusal::new(
            Errno::NotPermitted,
            format!(
                "{} is a read-only file: only files of mode 0644 accept requests, see README",
                quote(path)
            ),
        )),
        Act::Dir | Act::Link(_) => Err(fixed(path, "written")),
    }
}

/// That write as a shell command for `events`, which everyone may read. A secret is left out.
pub fn write_command(view: &View, path: &str, bytes: &[u8]) -> String {
    let value = value_for(path, bytes, 0)
        .ok()
        .filter(|_| is_public(view, path))
        .map_or_else(|| "...".to_owned(), |value| value.to_string());
    if value.chars().all(|c| c.is_ascii_alphanumeric() || " %+,-./:=@_".contains(c)) {
        format!("echo {value} > {path}")
    } else {
        format!("echo '{}' > {path}", value.replace('\'', r"'\''"))
    }
}

/// Several requests as one, with the rights of [`Role::Client`].
///
/// # Errors
/// EPERM for a request that only root may make.
pub fn transaction(view: &View, wishes: Vec<Wish>) -> Result<Wish, Refusal> {
    wishes.iter().try_for_each(check_api_needs)?;
    let all = Wish::All(wishes);
    authorise(&view.intent, &Role::Client, &all)?;
    for_leader(view, all)
}

/// The leader knows boxes and pools by their first names, and may be of the previous release.
pub(super) fn for_leader(view: &View, wish: Wish) -> Result<Wish, Refusal> {
    check_level(&view.intent, &wish)?;
    Ok(Aliases::of(&view.intent).wish(wish))
}

/// The parent must be there, the name itself need not.
fn below<'p>(view: &View, path: &'p str) -> Option<Fit<'p>> {
    let way = path::way(path)?;
    let (last, parents) = way.split_last()?;
    parents.iter().all(|fit| path::exists(view, fit)).then_some(*last)
}

/// What making the directory `path` asks for. EEXIST where this box already knows one.
pub fn mkdir(view: &View, path: &str) -> Result<Wish, Refusal> {
    let Some(fit) = below(view, path) else {
        let mut refusal = fixed(path, "made");
        if VolumeName::new(path).is_ok() {
            refusal.text += &format!("; for a volume: mkdir volumes/{path}");
        }
        return Err(refusal);
    };
    if path::exists(view, &fit) {
        return Err(Refusal::new(
            Errno::Exists,
            format!("{} is there already: choose another name", quote(path)),
        ));
    }
    for_leader(view, verb(&fit.row().mkdir, &fit, path, "made")?)
}

/// What removing the directory `path` asks for.
pub fn rmdir(view: &View, path: &str) -> Result<Wish, Refusal> {
    let fit = path::find(view, path).ok_or_else(|| missing(path))?;
    for_leader(view, verb(&fit.row().rmdir, &fit, path, "removed")?)
}

fn verb(verb: &Verb, fit: &Fit<'_>, path: &str, done: &str) -> Result<Wish, Refusal> {
    match verb {
        Verb::Asks(make) => make(&fit.args),
        Verb::Never(errno, why) => {
            Err(Refusal::new(*errno, format!("{} cannot be {done}: {why}", quote(path))))
        }
    }
}

/// What renaming `from` to `to` asks for: something gets another name, a removed one is restored, or a copy
/// moves to another box. Never EXDEV or EINVAL: mv would begin to copy.
pub fn rename(view: &View, from: &str, to: &str) -> Result<Wish, Refusal> {
    // After EOPNOTSUPP mv tries a second time.
    for_leader(view, renamed(view, from, to)?)
}

fn renamed(view: &View, from: &str, to: &str) -> Result<Wish, Refusal> {
    let (was, becomes): (Vec<_>, Vec<_>) = (from.split('/').collect(), to.split('/').collect());
    match (&was[..], &becomes[..]) {
        // `mv trash/db@... volumes/`
        (["trash", label], ["volumes", name]) if name == label => {
            let (old, _) = label.split_once('@').unwrap_or((label, ""));
            let text = format!(
                "it needs a volume name to be restored from the trash: mv {} {}",
                quote(from),
                quote(&format!("volumes/{old}"))
            );
            return Err(Refusal::new(Errno::NotPermitted, text));
        }
        (["trash" | "volumes", _], ["volumes", _]) if path::find(view, to).is_some() => {
            return Err(never_renamed(view, from, to));
        }
        // mv moves things into a directory that is there.
        (["trash" | "volumes", old], ["volumes", name, below]) if old == below => {
            let text = format!(
                "{} cannot become {}: there is a volume of that name; choose another",
                quote(from),
                quote(&format!("volumes/{name}"))
            );
            return Err(Refusal::new(Errno::NotPermitted, text));
        }
        (["trash", label], ["volumes", name]) => {
            return Ok(Wish::BringBack((*label).to_owned(), new_name(name)?));
        }
        (["groups", name], ["groups", to, ..]) => {
            return Ok(Wish::RenameGroup(new_name(name)?, new_name(to)?));
        }
        (["pools", name], ["pools", to, ..]) => return Ok(Wish::RenamePool(new_name(name)?, new_name(to)?)),
        (["nodes", name], ["nodes", to, ..]) => return Ok(Wish::RenameBox(new_name(name)?, new_name(to)?)),
        (["volumes", name], ["volumes", to]) => {
            return Ok(Wish::RenameVolume(new_name(name)?, new_name(to)?));
        }
        _ => {}
    }
    if let (["volumes", volume, "on", on], ["volumes", other, "on", to, rest @ ..]) = (&was[..], &becomes[..])
        && volume == other
        // A box that votes is there already, and mv moves things into directories that are.
        && (rest.is_empty() || rest == [*on])
        && let (Ok(volume), Ok(on), Ok(to)) = (VolumeName::new(*volume), BoxName::new(*on), BoxName::new(*to))
    {
        return move_copy(view, &volume, &on, to, false);
    }
    Err(never_renamed(view, from, to))
}

fn new_name<N: TryFrom<String, Error = Refusal>>(name: &str) -> Result<N, Refusal> {
    N::try_from(name.to_owned()).map_err(|refusal| Refusal::new(Errno::NotPermitted, refusal.text))
}

fn never_renamed(view: &View, from: &str, to: &str) -> Refusal {
    if path::find(view, to).is_some() {
        return Refusal::new(
            Errno::Exists,
            format!("{} cannot become {}: that name is taken, use another", quote(from), quote(to)),
        );
    }
    let words: Vec<&str> = from.split('/').collect();
    let why = match words[..] {
        ["volumes", _] => "a volume can only be renamed within volumes/; to remove it, use rmdir",
        ["trash", _] => {
            "a volume in the trash can only be restored, under an unused name: mv it to volumes/NAME"
        }
        ["volumes", _, "on", _] => "a copy can only be moved to another box within the same on/ directory",
        ["pools", _] => "a pool can only be renamed within pools/",
        ["groups", _] => "a group can only be renamed within groups/",
        ["nodes", _] => "a box can only be renamed within nodes/",
        _ => return fixed(from, "renamed"),
    };
    Refusal::new(Errno::NotPermitted, format!("{} cannot become {}: {why}", quote(from), quote(to)))
}

/// Why `rm` does not remove the file at `path`, and what does: EPERM.
pub fn unlink(path: &str) -> Refusal {
    let instead = match path.split('/').collect::<Vec<_>>()[..] {
        [kind, name, "snapshots", snapshot, _, ..] => {
            format!("to remove {snapshot}: rmdir {kind}/{name}/snapshots/{snapshot}")
        }
        [kind @ ("volumes" | "trash" | "pools" | "groups" | "nodes"), name, _, ..] => {
            format!("to remove {name} as a whole: rmdir {kind}/{name}")
        }
        _ => "rmdir removes volumes, pools, groups and boxes".to_owned(),
    };
    Refusal::new(
        Errno::NotPermitted,
        format!("{} cannot be removed: rm is not supported here; {instead}", quote(path)),
    )
}

/// Why `path` gets no other mode or owner: EPERM.
pub fn chmod(path: &str) -> Refusal {
    let text = format!(
        "{} keeps its mode and owner: to let non-root users write, echo UNIX-GROUP > operators",
        quote(path)
    );
    Refusal::new(Errno::NotPermitted, text)
}

/// Why `path` cannot be made, linked or renamed (`done`): EPERM.
pub fn fixed(path: &str, done: &str) -> Refusal {
    Refusal::new(
        Errno::NotPermitted,
        format!(
            "{} cannot be {done}: /cluster supports only writes to files, mkdir and rmdir in volumes, \
             pools and groups, rmdir in nodes, and mv of volumes, copies, groups, pools and boxes",
            quote(path)
        ),
    )
}
