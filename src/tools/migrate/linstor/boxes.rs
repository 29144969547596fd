//! Runs shell scripts on the boxes, through ssh.

use std::{
    collections::BTreeMap,
    io::Write,
    net::IpAddr,
    process::{Command, Stdio},
    thread,
};

use crate::failure::{Failure, fail};

/// One login serves all scripts, and a box that loses power ends its script within half a minute.
const SSH: &str = "ssh -o ControlMaster=auto -o ControlPath=/run/holdfast/ssh-%C -o ControlPersist=60 \
                   -o ConnectTimeout=30 -o ServerAliveInterval=10";
/// A script of an interrupted run may still be running.
const SHELL: [&str; 5] = ["flock", "-o", "/run/holdfast/import.lock", "sh", "-e"];

/// One word of a shell command.
pub fn word(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

pub struct Boxes {
    /// By LINSTOR's node name, which is also the box's.
    pub addresses: BTreeMap<String, IpAddr>,
    pub me: String,
    /// Replaces ssh, also for this box.
    pub rsh: Option<String>,
}

impl Boxes {
    fn command(&self, on: &str) -> Result<Command, Failure> {
        let Some(address) = self.addresses.get(on) else {
            return fail(format!("{on:?} is not a box: see holdfast status"));
        };
        let login = match &self.rsh {
            None if on == self.me => String::new(),
            rsh => format!("{} root@{address}", rsh.as_deref().unwrap_or(SSH)),
        };
        let mut command = Command::new("sh");
        command.arg("-c").arg(format!("exec {login} {}", SHELL.join(" ")));
        Ok(command)
    }

    /// Returns the script's output. It ends at its first failing command, whose message the failure has.
    pub fn run(&self, on: &str, script: &str) -> Result<String, Failure> {
        let mut child =
            self.command(on)?.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
        // With the braces, a script that arrives in part does not run at all. The status tells if it did not arrive.
        let whole = format!("{{ export LC_ALL=C PATH=$PATH:/usr/sbin:/sbin\n{script}\n}} </dev/null\n");
        drop(child.stdin.take().map(|mut input| input.write_all(whole.as_bytes())));
        let output = child.wait_with_output()?;
        if output.status.success() {
            return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
        }
        let errors = String::from_utf8_lossy(&output.stderr);
        let lines = Vec::from_iter(errors.lines().map(str::trim).filter(|line| !line.is_empty()));
        fail(format!(
            "a command on {on} failed ({}): {}",
            output.status,
            lines[lines.len().saturating_sub(3)..].join(" ")
        ))
    }

    /// The same on several boxes at once.
    pub fn run_all<'a>(
        &self,
        scripts: impl IntoIterator<Item = (&'a String, String)>,
    ) -> Result<BTreeMap<String, String>, Failure> {
        thread::scope(|scope| {
            let start = |(on, script): (&'a String, String)| (on, scope.spawn(move || self.run(on, &script)));
            let started = Vec::from_iter(scripts.into_iter().map(start));
            started
                .into_iter()
                .map(|(on, thread)| Ok((on.clone(), thread.join().or_else(|_| fail("a thread panicked"))??)))
                .collect()
        })
    }

    /// One script on every box.
    pub fn everywhere(&self, script: &str) -> Result<BTreeMap<String, String>, Failure> {
        self.run_all(self.addresses.keys().map(|on| (on, script.to_owned())))
    }
}
