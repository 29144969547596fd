//! A table of fstab files through systemd's generator and holdfast's, and the boot that `systemd-analyze verify`
//! plans from both. The table, tests/fixtures/fstab.txt, explains its own format.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    process::Command,
};

use holdfast_model::fstab::{line::Line, paths::unit_name};
use tempfile::TempDir;

const TABLE: &str = include_str!("../fixtures/fstab.txt");
const HOLDFAST: &str = env!("CARGO_BIN_EXE_holdfast");
const SYSTEMD_GENERATOR: &str = "/lib/systemd/system-generators/systemd-fstab-generator";

/// None of them may require a line that depends on a volume, or wait for it.
const BOOT_TARGETS: [&str; 6] = [
    "local-fs.target",
    "swap.target",
    "sysinit.target",
    "basic.target",
    "remote-fs.target",
    "multi-user.target",
];

/// A box's files, and the output directories of its generators.
struct Machine(TempDir);

/// What systemd makes of a [`Machine`].
struct Boot {
    log: String,
    /// The units that a boot starts.
    jobs: BTreeSet<String>,
    /// The settings of each unit that was asked for, like `Requires: srv-db.mount`.
    settings: BTreeMap<String, BTreeSet<String>>,
}

fn repo() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// Its standard output and its standard error.
fn run(command: &mut Command) -> (String, String) {
    let output = command.output().unwrap_or_else(|error| panic!("{command:?}: {error}; install systemd"));
    (
        String::from_utf8_lossy(&output.stdout).into_owned(),
        String::from_utf8_lossy(&output.stderr).into_owned(),
    )
}

impl Machine {
    /// With holdfast enabled, volume db, and a resource of another program.
    fn new() -> Self {
        let machine = Self(tempfile::Builder::new().prefix("fstab").tempdir().unwrap());
        let entries = fs::read_dir(repo().join("systemd")).unwrap().map(|entry| entry.unwrap());
        for unit in entries.filter(|entry| entry.path().is_file()) {
            let text = fs::read_to_string(unit.path()).unwrap().replace("/usr/sbin/holdfast", HOLDFAST);
            machine.put(&format!("lib/{}", unit.file_name().to_str().unwrap()), &text);
        }
        for unit in ["holdfast.service", "remote-fs.target"] {
            machine.link(&format!("lib/multi-user.target.wants/{unit}"), &format!("../{unit}"));
        }

        let volume = |nr, minor| {
            format!(" volume {nr} {{\n device minor {minor};\n disk \"/dev/holdfast-main/db.{nr}\";\n }}\n")
        };
        let (first, second) = (volume(0, 1000), volume(1, 2000));
        let db =
            format!("# Made by holdfast for volume db (id 1).\nresource \"db.2\" {{\n{first}{second}}}\n");
        machine.put("etc/drbd.d/db.2.res", &db);
        machine.put("etc/drbd.d/r0.res", "resource r0 { device minor 1001; disk /dev/vg/r0; }\n");
        machine
    }

    /// The directories above it exist afterwards.
    fn path(&self, below: &str) -> PathBuf {
        let path = self.0.path().join(below);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        path
    }

    fn put(&self, path: &str, text: &str) {
        fs::write(self.path(path), text).unwrap();
    }

    fn link(&self, path: &str, target: &str) {
        symlink(target, self.path(path)).unwrap();
    }

    /// What the generator complains of.
    fn generate(&self, command: &mut Command) -> String {
        let directories = ["normal/", "early/", "late/"].map(|name| self.path(name));
        directories.iter().for_each(|directory| fs::create_dir_all(directory).unwrap());
        command.args(directories).env("SYSTEMD_FSTAB", self.path("fstab")).env("SYSTEMD_SYSFS_CHECK", "0");
        run(command.env("HOLDFAST_GENERATOR_ROOT", self.0.path()).env("SYSTEMD_LOG_TARGET", "console")).1
    }

    fn run_our_generator(&self) {
        assert_eq!(self.generate(Command::new(HOLDFAST).arg("generator")), "");
    }

    /// In a container it skips swap, and 252 skips devices too. Those lines get the unit and the link of a real box.
    fn run_systemds_generator(&self) {
        let said = self.generate(&mut Command::new(SYSTEMD_GENERATOR));
        let fstab = fs::read_to_string(self.path("fstab")).unwrap();
        let is_skipped = |line: &Line| {
            let end = format!(" for {}.", line.node());
            said.lines().any(|message| {
                message.contains("ignoring") && message.contains("container") && message.ends_with(&end)
            })
        };

        for line in fstab.lines().filter_map(Line::parse).filter(is_skipped) {
            let (what, place, options) = (line.node(), &line.place, &line.options);
            let (unit, target, section) = if line.is_swap() {
                (unit_name(&what, "swap"), "swap.target", "[Swap]".to_owned())
            } else {
                let target = if line.has("_netdev") { "remote-fs.target" } else { "local-fs.target" };
                (unit_name(place, "mount"), target, format!("[Mount]\nWhere={place}"))
            };
            if !self.path(&format!("normal/{unit}")).exists() {
                self.put(&format!("normal/{unit}"), &format!("{section}\nWhat={what}\nOptions={options}\n"));
                if line.is_automatic() {
                    self.link(&format!("normal/{target}.requires/{unit}"), &format!("../{unit}"));
                }
            }
        }
    }

    fn boot(&self, units: &[&str]) -> Boot {
        // The order of systemd.unit(5), without the units that this machine's administrator has enabled.
        let directories = ["early", "etc/systemd/system", "normal", "lib"]
            .map(|name| self.path(name).display().to_string());
        let mut command = Command::new("systemd-analyze");
        command.args(["verify", "--man=no", "--generators=no", "--", "multi-user.target"]).args(units);
        command
            .env("SYSTEMD_UNIT_PATH", directories.join(":") + ":/lib/systemd/system")
            .current_dir(self.0.path());
        let (dump, log) = run(command.env("SYSTEMD_LOG_LEVEL", "debug").env("SYSTEMD_LOG_TARGET", "console"));

        let first_job = log.split(": Creating ").nth(1).unwrap_or_else(|| panic!("{log}"));
        let installed = first_job
            .lines()
            .filter_map(|line| line.split_once("Installed new job ")?.1.split_once("/start"));
        let jobs = installed.map(|(unit, _)| unit.to_owned()).collect();

        let mut settings: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        let mut unit = "";
        for line in dump.lines().map(str::trim) {
            match line.split_once(" Unit ").filter(|(arrow, _)| ["->", "\u{2192}"].contains(arrow)) {
                Some((_, name)) => unit = name.trim_end_matches(':'),
                None => drop(
                    settings
                        .entry(unit.to_owned())
                        .or_default()
                        .insert(line.split(" (").next().unwrap().to_owned()),
                ),
            }
        }
        Boot { log, jobs, settings }
    }
}

impl Boot {
    fn has(&self, unit: &str, key: &str, value: &str) -> bool {
        self.settings.get(unit).is_some_and(|settings| settings.contains(&format!("{key}: {value}")))
    }

    fn cycles(&self) -> Vec<&str> {
        self.log
            .lines()
            .filter(|line| line.contains("ordering cycle") || line.contains("Found dependency on"))
            .collect()
    }

    /// What is wrong with a unit that depends on a volume.
    fn faults_of_late(&self, unit: &str, needs: &[&str], may_delay_logins: bool) -> Vec<String> {
        let mut faults = Vec::new();
        if !self.has(unit, "Unit Load State", "loaded") {
            faults.push("is not loaded".to_owned());
        }
        for need in needs.iter().map(|need| if *need == "db" { "holdfast-volume@db.service" } else { need }) {
            let lacking = ["Requires", "After"].into_iter().filter(|key| !self.has(unit, key, need));
            faults.extend(lacking.map(|key| format!("lacks {key}={need}")));
        }
        for target in BOOT_TARGETS {
            let may_wait = may_delay_logins && target == "remote-fs.target";
            if self.has(unit, "RequiredBy", target) || (self.has(unit, "Before", target) && !may_wait) {
                faults.push(format!("holds up {target}"));
            }
        }
        faults
    }
}

/// What is wrong with the boot of one row of the table.
fn faults(row: &str) -> Vec<String> {
    let machine = Machine::new();
    let root = machine.0.path().to_str().unwrap();
    let row = row.replace("ROOT", root);
    let words = |mark: &str| -> Vec<Vec<&str>> {
        row.lines().filter_map(|line| line.strip_prefix(mark)).map(|line| line.split(' ').collect()).collect()
    };

    words("link ").iter().for_each(|link| machine.link(link[0], link[1]));
    words("file ")
        .iter()
        .for_each(|file| machine.put(file[0], &(file[1..].join(" ").replace(" | ", "\n") + "\n")));
    let fstab = row.lines().filter_map(|line| line.strip_prefix("    "));
    machine.put("fstab", &fstab.map(|line| line.replace("<CR>", "\r") + "\n").collect::<String>());
    machine.run_systemds_generator();
    machine.run_our_generator();

    let claims = words("> ");
    assert!(!claims.is_empty(), "{row}");
    let loadable = claims.iter().filter(|claim| !["masked", "untouched"].contains(&claim[0]));
    let boot = machine.boot(&Vec::from_iter(loadable.map(|claim| claim[1]).collect::<BTreeSet<_>>()));

    let mut faults: Vec<_> = boot.cycles().into_iter().map(str::to_owned).collect();
    let expected =
        ["holdfast.service", "local-fs.target", "sysinit.target", "remote-fs-pre.target", "remote-fs.target"];
    faults.extend(
        expected.iter().filter(|unit| !boot.jobs.contains(**unit)).map(|unit| format!("{unit} is dropped")),
    );
    let early = format!("{root}/early/");
    let is_complaint = |line: &&str| line.starts_with(&early) && !line.contains("masked");
    faults.extend(boot.log.lines().filter(is_complaint).map(str::to_owned));

    for claim in &claims {
        let unmet = unmet(&machine, &boot, claim);
        faults.extend(unmet.into_iter().map(|fault| format!("{}: {fault}", claim.join(" "))));
    }
    faults
}

fn unmet(machine: &Machine, boot: &Boot, claim: &[&str]) -> Vec<String> {
    let unless = |holds: bool, fault: &str| Vec::from_iter((!holds).then(|| fault.to_owned()));
    let is_started = |unit: &str| boot.jobs.contains(unit);
    match claim {
        ["boot", unit, needs @ ..] => {
            [unless(is_started(unit), "no job"), boot.faults_of_late(unit, needs, false)].concat()
        }
        ["slow", unit, needs @ ..] => {
            let delays = is_started(unit) && boot.has(unit, "Before", "remote-fs.target");
            [unless(delays, "remote-fs.target does not wait"), boot.faults_of_late(unit, needs, true)]
                .concat()
        }
        ["idle", unit, needs @ ..] => {
            [unless(!is_started(unit), "a job"), boot.faults_of_late(unit, needs, false)].concat()
        }
        ["has", unit, key, value @ ..] => unless(boot.has(unit, key, &value.join(" ")), "not so"),
        ["lacks", unit, key, value] => {
            unless(boot.settings.contains_key(*unit) && !boot.has(unit, key, value), "not so")
        }
        ["masked", unit] => {
            let is_masked = fs::read_link(machine.path(&format!("early/{unit}")))
                .is_ok_and(|to| to == Path::new("/dev/null"));
            unless(is_masked && !is_started(unit), "not so")
        }
        ["untouched"] => {
            unless(fs::read_dir(machine.path("early")).unwrap().next().is_none(), "files were written")
        }
        _ => panic!("{claim:?}"),
    }
}

#[test]
fn no_line_that_depends_on_a_volume_stops_the_boot_or_is_mounted_before_it() {
    let rows: Vec<_> = TABLE.split("\n## ").skip(1).collect();
    assert!(rows.len() > 10);

    let titled = |row: &&str| {
        let title = row.lines().next().unwrap().to_owned();
        faults(row).into_iter().map(move |fault| format!("{title}: {fault}"))
    };
    let found: Vec<_> = rows.iter().flat_map(titled).collect();
    assert!(found.is_empty(), "\n{}", found.join("\n"));
}

/// Otherwise a silent tool would pass the table.
#[test]
fn without_our_generator_a_bind_mount_from_a_volume_makes_a_cycle() {
    let machine = Machine::new();
    machine.put(
        "fstab",
        "/cluster/volumes/db/device /srv/db ext4 _netdev,nofail,x-systemd.requires=holdfast-volume@db.service 0 0\n\
         /srv/db/pg /var/lib/pg none bind 0 0\n",
    );
    machine.run_systemds_generator();
    assert!(!machine.boot(&[]).cycles().is_empty());

    machine.run_our_generator();
    assert_eq!(machine.boot(&[]).cycles(), [""; 0]);
}
