//! A sandbox whose devices are plain files, /nonexistent/drbdN, which each test creates.

use std::{
    fs,
    path::PathBuf,
    process::{Command, Stdio},
};

use super::{Sandbox, place, skip, skipped, until};

pub(super) struct Lab {
    pub(super) sandbox: Sandbox,
    pub(super) root: PathBuf,
}

impl Lab {
    /// None, after saying so, where this machine cannot run it.
    pub(super) fn empty(test: &str, drbd: &str) -> Option<Self> {
        if skipped(test) {
            return None;
        }
        if !nix::unistd::geteuid().is_root()
            || !Command::new("unshare").args(["-m", "true"]).status().is_ok_and(|end| end.success())
        {
            skip(test, "needs root and a mount namespace");
            return None;
        }
        let lab = Self { sandbox: Sandbox::start(&["--drbd", drbd], Stdio::null()), root: place() };
        fs::create_dir(&lab.root).unwrap();
        Some(lab)
    }

    /// On box1, in /cluster: exit code, output and errors.
    pub(super) fn shell(&self, script: &str) -> (Option<i32>, String, String) {
        let mut command = Command::new("timeout");
        command.args([
            "300",
            "unshare",
            "-m",
            concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cli/sandbox/with-devices"),
        ]);
        command.arg(&self.root).arg(self.sandbox.dir.join("box1"));
        let output = command.args([env!("CARGO_BIN_EXE_holdfast"), script]).output().unwrap();
        let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
        (output.status.code(), text(&output.stdout), text(&output.stderr))
    }

    pub(super) fn good(&self, script: &str) -> String {
        let (code, out, err) = self.shell(script);
        assert_eq!(code, Some(0), "{script}: {out}{err}");
        out
    }

    pub(super) fn refused(&self, script: &str, why: &str) -> String {
        let (code, _, err) = self.shell(script);
        assert!(code == Some(1) && err.contains(why), "{script}: {code:?} {err}");
        err
    }

    /// Pool fast, with a disk in each box.
    pub(super) fn add_thin_pool(&self) {
        self.good("echo none >pools/main/claim; mkdir pools/fast; echo thin >pools/fast/kind; echo blank >pools/fast/claim");
        (1..=3).for_each(|n| self.sandbox.control(&format!("plug box{n} sdc 4G")));
        until("the pool has disks", || {
            (1..=3).all(|n| self.sandbox.reads(&format!("box1/nodes/box{n}/disks/sdc/state")) == "claimed\n")
        });
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        drop(fs::remove_dir_all(&self.root));
    }
}
