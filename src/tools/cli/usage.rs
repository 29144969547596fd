//! Parses the command line, and turns clap's errors into one sentence. Scripts may match a sentence's first words.

use std::{error::Error, ffi::OsString};

use clap::{
    FromArgMatches,
    error::{ContextKind, ContextValue, ErrorKind},
};

use super::{
    Failure,
    grammar::{Cli, definition},
    say,
};
use crate::failure::Kind;

/// None: help or the version was asked for, and is printed.
pub(super) fn parse(words: &[OsString]) -> Result<Option<Cli>, Failure> {
    let error =
        match definition().try_get_matches_from(words).and_then(|matches| Cli::from_arg_matches(&matches)) {
            Ok(cli) => return Ok(Some(cli)),
            Err(error) => error,
        };
    if !error.use_stderr() || error.kind() == ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand {
        say(error.to_string().trim_end());
        return Ok(None);
    }
    let partial = definition().ignore_errors(true).try_get_matches_from(words).unwrap_or_default();
    let command = partial.subcommand_name().unwrap_or_default();
    let next = suggestion(&error)
        .filter(|_| command.is_empty() || error.kind() != ErrorKind::InvalidSubcommand)
        .unwrap_or_else(|| format!("see {} --help", format!("holdfast {command}").trim_end()));
    // To a monitoring system, 2 would mean that the cluster is critical.
    let kind = if command == "health" { Kind::Incomplete } else { Kind::Usage };
    Err(Failure::new(format!("{}; {next}", cause(&error, command))).of(kind))
}

/// Of several suggestions, the last is the best.
fn context(error: &clap::Error, kind: ContextKind) -> Option<String> {
    let value = error.get(kind)?;
    if let ContextValue::Strings(all) = value { all.last().cloned() } else { Some(value.to_string()) }
}

#[allow(clippy::wildcard_enum_match_arm)] // clap's list of errors is open
fn cause(error: &clap::Error, command: &str) -> String {
    let [arg, value, name] =
        [ContextKind::InvalidArg, ContextKind::InvalidValue, ContextKind::InvalidSubcommand]
            .map(|kind| context(error, kind).unwrap_or_default());
    let option = arg.split(' ').next().unwrap_or_default().escape_debug();
    match (error.kind(), operands(command)) {
        (ErrorKind::InvalidSubcommand, _) => format!("{name:?} is not a command"),
        (ErrorKind::MissingSubcommand, _) => "a command is missing".to_owned(),
        (ErrorKind::InvalidUtf8, _) => "argument is invalid unicode".to_owned(),
        (ErrorKind::UnknownArgument, _) if arg.starts_with("--") && !command.is_empty() => {
            format!("holdfast {command} knows no {option}")
        }
        (ErrorKind::UnknownArgument, _) if arg.starts_with('-') && arg != "-" => {
            format!("invalid option '{option}'")
        }
        (kind, Some(expected)) if !arg.starts_with("--") || kind == ErrorKind::ArgumentConflict => {
            format!("holdfast {command} {expected}")
        }
        (ErrorKind::UnknownArgument, _) => format!("holdfast {command} takes no {arg:?}"),
        (ErrorKind::InvalidValue, _) if value.is_empty() => format!("missing argument for option '{option}'"),
        (ErrorKind::InvalidValue, _) => {
            let valid = error.get(ContextKind::ValidValue).map(ToString::to_string).unwrap_or_default();
            format!("{option} {value:?} is not one of {valid}")
        }
        (ErrorKind::TooManyValues, _) => format!("unexpected argument for option '{option}': {value:?}"),
        (kind, _) => {
            format!("{option} {value:?} {}", error.source().map_or(kind.to_string(), ToString::to_string))
        }
    }
}

/// What a command says when it gets too many or too few operands.
fn operands(command: &str) -> Option<&'static str> {
    Some(match command {
        "join" => "takes one token: cat /cluster/token on a member prints it",
        "backup" | "report" => "takes one file at most",
        "restore" | "replay" => "takes one file",
        "send" => "takes one VOLUME@SNAPSHOT",
        "receive" => "needs a volume",
        "import" => "needs a name and a source: an image, a block device, or - for standard input",
        "api" => "takes issue NAME DIR, revoke NAME, revoke --all or list",
        "offsite" => "takes setup, run, list, restore VOLUME or restore-all",
        "probe" => "takes one device",
        "meta-store" | "manuals" => "takes one directory",
        "hold" => "takes seconds and resources",
        "before-resync" => "takes a volume's id and seconds",
        "generator" => "takes systemd's three generator output directories; only systemd runs it",
        _ => return None,
    })
}

fn suggestion(error: &clap::Error) -> Option<String> {
    let in_tree =
        match context(error, ContextKind::InvalidSubcommand).unwrap_or_default().to_lowercase().as_str() {
            "version" => return Some("did you mean --version?".to_owned()),
            name if definition().find_subcommand(name).is_some() => {
                return Some(format!("did you mean {name}?"));
            }
            "create" | "volume" => "mkdir /cluster/volumes/NAME && echo 20G > /cluster/volumes/NAME/size",
            "snapshot" => "mkdir /cluster/volumes/VOLUME/snapshots/NAME",
            "resize" | "grow" => "echo 30G > /cluster/volumes/VOLUME/size",
            "delete" | "remove" | "rm" => "rmdir /cluster/volumes/VOLUME",
            "list" | "ls" => "ls /cluster/volumes",
            _ => {
                let is_public =
                    |name: &String| definition().find_subcommand(name).is_none_or(|it| !it.is_hide_set());
                let near = context(error, ContextKind::SuggestedSubcommand).filter(is_public);
                return near
                    .or(context(error, ContextKind::SuggestedArg))
                    .map(|near| format!("did you mean {near}?"));
            }
        };
    Some(format!("use the files in /cluster: {in_tree}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(line: &str) -> Option<(u8, String)> {
        let words: Vec<_> =
            ["holdfast"].into_iter().chain(line.split_whitespace()).map(OsString::from).collect();
        parse(&words).err().map(|failure| (failure.code(), failure.text))
    }

    #[test]
    fn each_mistake_gets_its_released_first_words_and_a_next_step() {
        for (line, begins) in [
            ("staus", "\"staus\" is not a command; did you mean status?"),
            ("STATUS", "\"STATUS\" is not a command; did you mean status?"),
            ("snapshot db", "\"snapshot\" is not a command; use the files in /cluster: mkdir "),
            ("wait --sync db", "holdfast wait knows no --sync; did you mean --synced?"),
            ("status now", "holdfast status takes no \"now\"; see holdfast status --help"),
            ("status -x", "invalid option '-x'"),
            ("--nonsense", "invalid option '--nonsense'"),
            ("join", "holdfast join takes one token"),
            ("backup a b", "holdfast backup takes one file at most"),
            ("hold x db", "holdfast hold takes seconds and resources"),
            ("takeover --yes", "missing argument for option '--yes'"),
            ("leave --yes=1", "unexpected argument for option '--yes': \"1\""),
            ("wait --timeout -1 db", "--timeout \"-1\" is not a number of seconds"),
            ("api create", "\"create\" is not a command; see holdfast api --help"),
            ("api issue x", "holdfast api takes issue NAME DIR"),
            ("api revoke", "holdfast api takes issue NAME DIR"),
            ("api revoke --all x", "holdfast api takes issue NAME DIR"),
            ("api --http 0.0.0.0:3370", "--http \"0.0.0.0:3370\" is not a loopback address"),
            ("sandbox --api 3370", "--api \"3370\" is not an address and port"),
            ("sandbox --drbd 7", "--drbd \"7\" is neither 8 nor 9"),
        ] {
            let (code, text) = refusal(line).unwrap_or_default();
            assert!(code == 2 && text.starts_with(begins), "{line}: {text}");
        }
        assert_eq!(refusal("health --nonsense").unwrap_or_default().0, 3);
    }

    #[test]
    fn options_go_anywhere_and_may_be_repeated() {
        for line in [
            "--mount . status",
            "wait a --synced b --timeout 1 --timeout=2m --synced",
            "join -",
            "hold 3 a b --state-dir x",
        ] {
            assert_eq!(refusal(line), None, "{line}");
        }
    }

    #[test]
    fn each_public_command_has_examples_that_parse() {
        definition().debug_assert();
        for command in definition().get_subcommands().filter(|command| !command.is_hide_set()) {
            let text = command.get_after_help().map(ToString::to_string).unwrap_or_default();
            let calls = text
                .split(['\n', '|', '&', '<', '>'])
                .filter_map(|part| part.trim().strip_prefix("holdfast "));
            assert!(calls.inspect(|call| assert_eq!(refusal(call), None)).count() > 0, "{command}");
        }
    }
}
