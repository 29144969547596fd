//! The files with typed data: `status.json`, and `debug/FILE.json` for each FILE whose sentences a tool must not parse.

use holdfast_core::world::view::View;
use holdfast_model::util::ascii;
use serde::Serialize;

use super::{
    args::Args,
    inventory::{Inventory, Progress, Scope},
    read::Text,
    refusals, snapshots,
};

/// The path of a file's typed form.
pub fn typed_file(file: &str) -> String {
    format!("debug/{file}.json")
}

/// The inverse of [`typed_file`], for messages. Any other path stays as it is.
pub fn plain_file(file: &str) -> &str {
    file.strip_prefix("debug/").and_then(|rest| rest.strip_suffix(".json")).unwrap_or(file)
}

pub fn status(view: &View, _: &Args<'_>) -> Text {
    text(&Inventory::of(view, &Scope::Status))
}

pub fn errors(view: &View, _: &Args<'_>) -> Text {
    text(&refusals::typed(view))
}

pub fn progress(view: &View, args: &Args<'_>) -> Text {
    text(&Progress::of(view, args.volume)?)
}

pub fn lacks_backup_choice(view: &View, args: &Args<'_>) -> Text {
    text(&view.intent.lacks_backup_choice(args.group(view)?))
}

pub fn readiness(view: &View, args: &Args<'_>) -> Text {
    snapshots::readiness(view, args).and_then(|(state, line)| text(&(state, ascii::line(&line))))
}

/// Like every file it is ASCII, so other characters get JSON's escapes.
fn text(value: &impl Serialize) -> Text {
    let json = serde_json::to_string(value).ok()?;
    if json.bytes().all(|byte| byte <= b'~') {
        return Some(json);
    }

    let mut ascii = String::with_capacity(json.len());
    for unit in json.encode_utf16() {
        match u8::try_from(unit) {
            Ok(byte @ ..=b'~') => ascii.push(byte.into()),
            Ok(_) | Err(_) => ascii += &format!("\\u{unit:04x}"),
        }
    }
    Some(ascii)
}
