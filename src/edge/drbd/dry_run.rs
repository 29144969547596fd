//! Asks drbdadm which commands it would run, so that only the necessary ones are started.

use std::{
    fs::{self, DirBuilder},
    io::ErrorKind,
    os::unix::fs::{DirBuilderExt, symlink},
    path::{Path, PathBuf},
};

use holdfast_model::{
    drbd::{
        Resource,
        res_file::{self, ResFile},
    },
    step::{
        StepClass, StepError,
        errors::{needs_primary, too_early},
    },
};

use super::{Drbd, call, netlink};
use crate::{
    outcome::step_error,
    run::{Tool, run},
    system::address,
    tail::device_size,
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
        // An option's value can be a word of its own.
        let mut words = Vec::from_iter(words);
        let options =
            words.split_off(words.iter().position(|word| word.starts_with("--")).unwrap_or(words.len()));
        Some(Self { tool, words, options })
    }

    fn is(&self, verb: &str) -> bool {
        self.words.first().is_some_and(|first| first == verb)
    }

    fn sets_disk_options(&self) -> bool {
        self.is("disk-options")
    }

    /// It ends a link, or configures one without starting it.
    pub fn prepares_link(&self) -> bool {
        ["disconnect", "del-path", "del-peer", "new-peer", "new-path"].iter().any(|verb| self.is(verb))
    }

    /// The node id of the peer that it connects.
    pub fn connects(&self) -> Option<u8> {
        match &self.words[..] {
            [verb, _, node_id] if verb == "connect" => node_id.parse().ok(),
            _ => None,
        }
    }

    fn resizes(&self) -> bool {
        self.is("resize") || self.is("check-resize")
    }
}

impl Drbd {
    /// What `drbdadm VERB` would run by `file`.
    pub(super) fn dry_run(&self, resource: &str, file: &Path, verb: &str) -> Result<Vec<Planned>, StepError> {
        let dry = self.drbdadm_by(resource, file).recorded_by(None).args(["-d", verb, resource]);
        Ok(planned(&run(&dry).map_err(|error| step_error(&error))?.stdout))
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

    /// `drbdadm adjust` by `file`, whose text is `text`. `found` is what the kernel has, device by device.
    ///
    /// drbdadm resizes a device whose pin differs from the kernel's: with a resync, and also to a smaller size. 8.4's
    /// has no option against that. It may also [delete peers late](delete_peers_first). In both cases, the commands of
    /// its corrected dry run are run instead.
    pub(super) fn adjust_running(
        &self,
        resource: &str,
        file: &Path,
        text: &str,
        found: &Resource,
        keeps_disk_options: bool,
    ) -> Result<(), StepError> {
        let would_resize = res_file::pins(text).into_iter().any(|(nr, pin)| {
            let attached = found.devices.get(&nr).filter(|device| !device.is_diskless());
            attached.is_some_and(|device| device_size(device.minor) != Some(pin))
        });
        let deletes_peer =
            ResFile(text).is_for_9() && found.peers.keys().any(|id| !ResFile(text).has_node_id(*id));
        if !would_resize && !deletes_peer && !keeps_disk_options {
            match call(&self.drbdadm_by(resource, file).args(["adjust", resource])) {
                Err(error) if needs_primary(&error) || too_early(&error) => {}
                result => return result,
            }
        }
        let mut result = Ok(());
        let mut commands = self.dry_run(resource, file, "adjust")?;
        commands.retain(|it| !(it.resizes() || keeps_disk_options && it.sets_disk_options()));
        for command in commands {
            match self.run_planned(resource, &command) {
                // A disk must not be attached after its activity log could not be applied.
                Err(error) if error.class == StepClass::Wedged || command.tool == Tool::Drbdmeta => {
                    return Err(error);
                }
                this => result = result.and(this),
            }
        }
        result
    }
}

/// The commands to run for this output of a dry run. A wait for a link fails if its peer is away, and the plan waits for links anyway.
fn planned(output: &str) -> Vec<Planned> {
    delete_peers_first(
        output.lines().filter_map(Planned::parse).filter(|it| !it.is("wait-connect-connection")).collect(),
    )
}

/// From 9.35, drbdadm deletes peers after it has connected the new ones. The kernel then refuses a box that returns with
/// another node id. And the rules in `plan::quorum` never let it count an old voter beside a new one.
fn delete_peers_first(commands: Vec<Planned>) -> Vec<Planned> {
    let touches_link = |it: &Planned| it.prepares_link() || it.connects().is_some() || it.is("attach");
    let first = commands.iter().position(touches_link).unwrap_or_default();
    let mut numbered = Vec::from_iter(commands.into_iter().enumerate());
    numbered.sort_by_key(|(at, it)| (*at >= first, *at >= first && !it.is("del-peer")));
    numbered.into_iter().map(|(_, it)| it).collect()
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
    fn peers_are_deleted_before_others_are_added() {
        let output = "drbdsetup resource-options db --set-defaults --quorum=majority
            drbdsetup new-peer db 3 --_name=box1
            drbdsetup new-path db 3 ipv4:192.0.2.2:7000 ipv4:192.0.2.1:7000
            drbdsetup connect db 3
            drbdsetup wait-connect-connection db 3 --wfc-timeout 4 --degr-wfc-timeout 4
            drbdsetup del-peer db 0";
        let verbs = Vec::from_iter(planned(output).into_iter().map(|it| it.words[0].clone()));
        assert_eq!(verbs, ["resource-options", "del-peer", "new-peer", "new-path", "connect"]);
    }

    #[test]
    fn a_value_stays_behind_its_option() {
        let command =
            Planned::parse("drbdsetup wait-connect db 3 --wfc-timeout 4 --degr-wfc-timeout 5").unwrap();
        assert_eq!(command.options, ["--wfc-timeout", "4", "--degr-wfc-timeout", "5"]);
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
