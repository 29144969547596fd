//! Asks drbdadm which commands it would run, so that only the necessary ones are started.

use std::{
    fs::{self, DirBuilder},
    io::ErrorKind,
    os::unix::fs::{DirBuilderExt, symlink},
    path::{Path, PathBuf},
};

use holdfast_model::{drbd::res_file::ResFile, step::StepError};

use super::{Drbd, call, netlink};
use crate::{
    outcome::step_error,
    run::{Tool, run},
    system::address,
};

/// Where drbdadm notes the file of each resource and minor (registry.c in drbd-utils).
const REGISTRY: &str = "/run/drbd";

/// A line of `drbdadm -d`.
#[derive(Debug, PartialEq)]
pub(super) struct Planned {
    pub tool: Tool,
    words: Vec<String>,
    /// Never quoted: the links' secret may be among them.
    options: Vec<String>,
}

impl Planned {
    /// drbdadm escapes with backslashes. No word of our files has a space.
    fn parse(line: &str) -> Option<Self> {
        let mut words = line.split_whitespace().map(|word| word.replace('\\', ""));
        let tool = match words.next()?.rsplit('/').next()? {
            "drbdsetup" | "drbdsetup-84" => Tool::Drbdsetup,
            "drbdmeta" => Tool::Drbdmeta,
            _ => return None,
        };
        let (options, words) = words.partition(|word| word.starts_with("--"));
        Some(Self { tool, words, options })
    }

    pub fn sets_disk_options(&self) -> bool {
        self.words.first().is_some_and(|verb| verb == "disk-options")
    }

    /// It ends a link, or configures one without starting it.
    pub fn prepares_link(&self) -> bool {
        let verbs = ["disconnect", "del-path", "del-peer", "new-peer", "new-path"];
        self.words.first().is_some_and(|verb| verbs.contains(&verb.as_str()))
    }

    /// The node id of the peer that it connects.
    pub fn connects(&self) -> Option<u8> {
        match &self.words[..] {
            [verb, _, node_id] if verb == "connect" => node_id.parse().ok(),
            _ => None,
        }
    }

    pub fn resizes(&self) -> bool {
        self.words.first().is_some_and(|verb| verb == "resize" || verb == "check-resize")
    }
}

impl Drbd {
    /// What `drbdadm VERB` would run by `file`.
    pub(super) fn dry_run(&self, resource: &str, file: &Path, verb: &str) -> Result<Vec<Planned>, StepError> {
        let dry = self.drbdadm_by(resource, file).recorded_by(None).args(["-d", verb, resource]);
        Ok(run(&dry).map_err(|error| step_error(&error))?.stdout.lines().filter_map(Planned::parse).collect())
    }

    pub(super) fn run_planned(&self, resource: &str, command: &Planned) -> Result<(), StepError> {
        let cmd = self.programs.cmd(command.tool, self.patience(resource));
        let has_secret = command.options.iter().any(|option| option.starts_with("--shared-secret"));
        let cmd = if has_secret { cmd.recorded_by(None) } else { cmd };
        call(&cmd.args(&command.words).unsaid(&command.options))
    }

    /// It has no device, and neither drbdadm nor holdfast has brought it up. Asking the kernel would list all resources.
    pub(super) fn is_down(&self, resource: &str, text: &str) -> bool {
        let devices =
            ResFile(text).minors().into_values().map(|minor| self.sys_block.join(format!("drbd{minor}")));
        let mut traces = devices.chain([registration(&format!("resource-{resource}"))]);
        traces.all(|path| path.symlink_metadata().is_err_and(|error| error.kind() == ErrorKind::NotFound))
    }

    /// `drbdadm up` by `file`, whose text is `text`, for a resource that the kernel does not have. `adjust` completes
    /// one that fails half-way. `is_new`: its metadata was never attached.
    pub(super) fn up(&self, resource: &str, file: &Path, text: &str, is_new: bool) -> Result<(), StepError> {
        if !has_own_address(resource, text) {
            // drbdadm refuses then, but not in a dry run.
            return call(&self.drbdadm_by(resource, file).args(["adjust", resource]));
        }
        let (commands, minors) = (self.dry_run(resource, file, "up")?, ResFile(text).minors());
        register(&format!("resource-{resource}"), file);
        minors.values().for_each(|minor| register(&format!("minor-{minor}"), file));
        let within = self.patience(resource);
        for command in commands {
            let is_done = match (command.tool, &command.words[..]) {
                // New metadata has an empty activity log. The kernel would refuse to attach with any other.
                (Tool::Drbdmeta, [.., verb]) => is_new && verb == "apply-al",
                (_, words) => netlink::try_command(words, &command.options, within)?,
            };
            if !is_done {
                self.run_planned(resource, &command)?;
            }
        }
        Ok(())
    }
}

fn has_own_address(resource: &str, text: &str) -> bool {
    let wanted = || {
        let me = ResFile(text).box_of(nix::unistd::gethostname().ok()?.to_str()?)?;
        Some(ResFile(text).content(resource).ok()?.hosts.get(me)?.address)
    };
    wanted().is_some_and(|wanted| address::own().is_ok_and(|own| own.contains(&wanted)))
}

fn registration(object: &str) -> PathBuf {
    Path::new(REGISTRY).join(format!("drbd-{object}.conf"))
}

/// Without this, each drbdadm that udev or the kernel starts would read the files of all resources.
fn register(object: &str, file: &Path) {
    let link = registration(object);
    drop(fs::remove_file(&link));
    let folder = DirBuilder::new().recursive(true).mode(0o700).create(REGISTRY);
    if let Err(error) = folder.and_then(|()| symlink(file, &link)) {
        log::warn!("{}: {error}", link.display());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_resize_is_told_by_its_verb() {
        let lines = [
            "drbdsetup-84 resize 1000 --size=8s",
            "drbdsetup check-resize 1000",
            "drbdsetup connect resize 1",
        ];
        assert_eq!(
            lines.map(|line| Planned::parse(line).map(|it| it.resizes())),
            [true, true, false].map(Some)
        );
    }

    #[test]
    fn a_line_is_unescaped_and_its_options_are_kept_apart() {
        let words = ["connect", "db", "ipv6:[::1]:7000"].map(String::from).into();
        assert_eq!(
            Planned::parse(r"drbdsetup-84 connect db ipv6:\[::1\]:7000 --shared-secret=1"),
            Some(Planned { tool: Tool::Drbdsetup, words, options: vec!["--shared-secret=1".to_owned()] })
        );
    }
}
