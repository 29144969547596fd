//! When `holdfast wait` ends, by the texts of the tree's files. The command and the simulation both go by this.
//!
//! Each function returns what is still missing, as a sentence; None ends the wait.

use holdfast_core::status::snapshots::STAYED;

fn has(words: &str, word: &str) -> bool {
    words.split(' ').any(|one| one == word)
}

/// The word that a `state` begins with.
pub fn first_word(state: &str) -> &str {
    state.split([' ', ':']).next().unwrap_or_default()
}

/// `wait VOLUME`, by its `state` and `pending`. `synced` is the option, and is set once the volume is seen to move.
pub fn volume(name: &str, state: &str, pending: &str, synced: &mut bool) -> Option<String> {
    *synced |= has(pending, "move");
    let word = first_word(state);
    let usable = word == "ready" || !*synced && matches!(word, "syncing" | "moving" | "degraded");
    if !usable {
        Some(format!("{name} is still {state}"))
    } else if let Some(why) = rollback(name, pending) {
        Some(why)
    } else if has(pending, "size") {
        Some(format!("{name} is still smaller than requested (state: {state})"))
    } else if has(pending, "move") {
        Some(format!("{name} is still moving its copies to other boxes"))
    } else if *synced && has(pending, "vote") {
        Some(format!("{name} is still without its third quorum vote"))
    } else if has(pending, "serve") {
        Some(format!("{name} is still starting or stopping its service: see its `serving` file"))
    } else {
        links(name, pending)
    }
}

/// What `--here` and `--primary` wait for first, by `pending`: until then the device is the old one.
pub fn rollback(name: &str, pending: &str) -> Option<String> {
    has(pending, "from").then(|| format!("{name} is still being made from its snapshot"))
}

/// What `--primary` waits for on a box that is not in the volume's `on`, by `pending`.
pub fn links(name: &str, pending: &str) -> Option<String> {
    has(pending, "link").then(|| format!("{name} is still waiting for its DRBD connections or device links"))
}

/// What `--here` and `--primary` wait for last, by `debug/usable`.
pub fn device(name: &str, usable: &str) -> Option<String> {
    (!has(usable, name)).then(|| format!("{name} cannot be opened on this box"))
}

/// Whether `--plus-check` waits without a timeout for one of these volumes, by `debug/checking`.
pub fn is_checked(names: &str, checking: &str) -> bool {
    checking != "-" && names.split(' ').any(|name| has(checking, name))
}

/// Fails with a sentence if the volume's `error` says that its rollback has failed.
pub fn check_rolled_back(name: &str, error: &str) -> Result<(), String> {
    error
        .split_once(STAYED)
        .map_or(Ok(()), |(_, why)| Err(format!("{name}{}{why}", STAYED.trim_start_matches("it"))))
}

/// Fails with a sentence if `serving` says that the volume's service has failed on every box, or runs on another than
/// the one in `serve-on` when the wait began.
pub fn check_served(name: &str, serving: &str, serve_on: &str) -> Result<(), String> {
    let line = serving.lines().next().unwrap_or_default();
    let failure =
        serving.lines().find(|line| line.starts_with(&format!("its migration to {serve_on} failed")));
    match line.strip_prefix("running on ") {
        Some(_) if failure.is_some() => {
            Err(format!("the guest of {name} is still {line}: {}", failure.unwrap_or_default()))
        }
        Some(on) if !["auto", "none", on].contains(&serve_on) => Err(format!(
            "the service of {name} did not start on {serve_on}, and is {line}: see /cluster/health for \
                 the reason"
        )),
        None if first_word(line) == "failed" => Err(format!("the service of {name} {line}")),
        Some(_) | None => Ok(()),
    }
}

/// `wait VOLUME@SNAPSHOT`, by its `state`. Fails with a sentence if it will never be ready.
pub fn snapshot(name: &str, state: &str) -> Result<Option<String>, String> {
    match first_word(state) {
        "ready" => Ok(None),
        "failed" => Err(format!("{name} has {state}")),
        "partial" => {
            Err(format!("{name} is {state}; take a new group snapshot: mkdir groups/GROUP/snapshots/NEW"))
        }
        _ => Ok(Some(format!("{name} is still {state}"))),
    }
}
