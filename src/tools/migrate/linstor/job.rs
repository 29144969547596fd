//! One run: its connections, what it saw at the start, and the journal that outlives it.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    io::ErrorKind,
    path::{Path, PathBuf},
    thread::sleep,
    time::{Duration, Instant},
};

use holdfast_api::{Local, linstor::Cluster};
use holdfast_edge::replace;
use holdfast_model::{drbd::foreign::RESERVED, refusal::Errno, values::properties::Owner, wish::Wish};
use holdfast_tree::inventory::{Inventory, Scope, Volume};
use serde::{Deserialize, Serialize};

use super::{
    answers::Answers,
    boxes::Boxes,
    facts::{self, CONTROLLER, Facts, SATELLITE, TOKEN},
};
use crate::{
    client::Tree,
    failure::{Failure, Outcome, fail},
    migrate::linstor::options::ImportLinstor,
};

/// The property of an imported volume that has its definition's UUID. It is set in the transaction that completes the volume.
pub const IMPORTED: &str = "linstor/imported";
/// The cluster's property that names the box with the journal.
const IMPORTER: &str = "linstor/importer";
/// Longer than the minute in which a daemon notices any change by itself.
pub const PATIENCE: Duration = Duration::from_secs(120);
pub const PAUSE: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Stage {
    /// LINSTOR is untouched, and nothing is saved.
    New,
    /// The controller may still run, and change what was saved.
    Stopping,
    Importing,
    /// Imported volumes are being removed, so the originals must stay.
    Undoing,
    /// Some originals may be gone, so there is no way back.
    Final,
}

#[derive(Serialize, Deserialize)]
pub struct Journal {
    pub stage: Stage,
    pub answers: Answers,
    /// By box: the units that were masked, and whether each was running.
    pub units: BTreeMap<String, BTreeMap<String, bool>>,
    /// These are never imported again, even after their volumes are deleted.
    pub moved: BTreeSet<String>,
}

pub struct Job {
    pub cluster: Local,
    pub boxes: Boxes,
    pub journal: Journal,
    /// With all volumes and each box's space.
    pub seen: Inventory,
    pub facts: BTreeMap<String, Facts>,
    pub mount: PathBuf,
    dir: PathBuf,
    _lock: File,
}

const JOURNAL: &str = "import-linstor.json";

impl Job {
    /// Fails unless every node of LINSTOR is a running box that answers.
    pub fn open(tree: Tree<'_>, state_dir: &Path, asked: &ImportLinstor) -> Result<Self, Failure> {
        let (me, dir) = (tree.me()?, state_dir.to_owned());
        let lock = File::create(dir.join("import-linstor.lock"));
        let lock = lock.or_else(|error| {
            fail(format!("{dir:?} cannot be written ({error}): run this as root on a box"))
        })?;
        lock.try_lock().or_else(|_| fail("holdfast import-linstor is already running: wait for it"))?;
        let mut cluster = Local::new(&asked.socket, "holdfast import-linstor");
        let mut journal = match fs::read(dir.join(JOURNAL)) {
            Ok(bytes) => serde_json::from_slice(&bytes).or_else(|error| {
                fail(format!("{:?} is damaged ({error}): restore it from a backup", dir.join(JOURNAL)))
            })?,
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error.into()),
            Err(_) => begin(&cluster.look(&Scope::Cluster)?, asked, &me)?,
        };
        if journal.stage == Stage::Stopping
            && let Ok(answers) = Answers::fetch(&asked.controller)
        {
            journal.answers = answers;
        }
        if asked.yes && journal.stage != Stage::New {
            catch_up(&mut cluster, &me)?;
        }
        let seen = Inventory { boxes: cluster.look(&Scope::Storage)?.boxes, ..cluster.look(&Scope::All)? };
        let boxes = Boxes { addresses: addresses(&journal.answers, &seen)?, me, rsh: asked.rsh.clone() };
        // One after the other, because ssh may ask for a password.
        let look = |on: &String| match boxes.run(on, &facts::script()) {
            Ok(text) => Ok((on.clone(), Facts::parse(&text))),
            Err(failure) => {
                Err(failure.advise(&format!("check that this works: ssh root@{} lvs", boxes.addresses[on])))
            }
        };
        let facts = boxes.addresses.keys().map(look).collect::<Result<_, _>>()?;
        let mut job =
            Self { cluster, boxes, journal, seen, facts, mount: tree.mount.to_owned(), dir, _lock: lock };
        let complete = job.journal.answers.definitions.iter().filter(|it| job.volume_of(&it.uuid).is_some());
        let complete = Vec::from_iter(complete.map(|it| it.name.clone()));
        job.journal.moved.extend(complete);
        job.check_units().map(|()| job)
    }

    fn check_units(&self) -> Outcome {
        let lacks = |on: &String| self.facts.get(on).is_some_and(|it| !it.units.contains_key(SATELLITE));
        let mut satellites = self.journal.answers.nodes.iter().filter(|it| it.kind != "CONTROLLER");
        match satellites.find(|it| self.journal.stage == Stage::New && lacks(&it.name)) {
            Some(node) => fail(format!(
                "{:?} has no {SATELLITE}.service, so its satellite cannot be stopped: copy the volumes with holdfast import",
                node.name
            )),
            None => Ok(()),
        }
    }

    /// The volume that was imported from this definition, even if it was renamed since. A clone inherits the property, so that
    /// also has the volume's id.
    pub fn volume_of(&self, uuid: &str) -> Option<&Volume> {
        self.seen.volumes.iter().find(|it| {
            it.properties.get(IMPORTED).and_then(|mark| mark.split_once('/')) == Some((uuid, it.id.as_str()))
        })
    }

    pub fn save(&self) -> Outcome {
        Ok(replace::durably(&self.dir.join(JOURNAL), serde_json::to_vec(&self.journal)?, replace::PRIVATE)?)
    }

    /// Commits, and retries while the leader waits for the boxes.
    pub fn commit(&mut self, wishes: &[Wish]) -> Outcome {
        let begun = Instant::now();
        loop {
            match self.cluster.commit(wishes.to_vec()) {
                Err(refusal) if refusal.errno == Errno::Busy && begun.elapsed() < PATIENCE => {
                    sleep(PAUSE * 2)
                }
                result => return Ok(result?),
            }
        }
    }

    /// A satellite that runs would rewrite its files and restart what was stopped. DRBD keeps running without it.
    pub fn stop_linstor(&mut self) -> Outcome {
        if self.journal.stage == Stage::New {
            self.journal.stage = Stage::Stopping;
            self.journal.units = self.facts.iter().map(|(on, it)| (on.clone(), it.units.clone())).collect();
        }
        self.save()?;
        self.commit(&[importer(&self.boxes.me)])?;
        // In this order, no controller is restarted elsewhere, and none sees its satellites disappear.
        for unit in ["drbd-reactor", CONTROLLER, SATELLITE] {
            let script = format!(
                "[ $(systemctl show -P LoadState {unit}) = masked ] || systemctl mask {unit}
                systemctl stop {unit}
                sync /etc/systemd/system"
            );
            let installed = self.facts.iter().filter(|(_, it)| it.units.contains_key(unit));
            self.boxes.run_all(installed.map(|(on, _)| (on, script.clone())))?;
        }

        // A token that appears later is not LINSTOR's.
        if self.journal.stage == Stage::Stopping {
            self.move_everywhere(TOKEN, &format!("{TOKEN}{RESERVED}"))?;
            self.journal.stage = Stage::Importing;
        }
        self.save()
    }

    /// The reverse, after which nothing remembers the import.
    pub fn restart_linstor(&mut self) -> Outcome {
        self.move_everywhere(&format!("{TOKEN}{RESERVED}"), TOKEN)?;

        for unit in [SATELLITE, CONTROLLER, "drbd-reactor"] {
            self.boxes.run_all(self.journal.units.iter().filter_map(|(on, units)| {
                let start = if *units.get(unit)? { "systemctl start --no-block" } else { ":" };
                Some((on, format!("systemctl unmask {unit}\nsync /etc/systemd/system\n{start} {unit}")))
            }))?;
        }
        self.commit(&[importer("")])?;
        fs::remove_file(self.dir.join(JOURNAL))?;
        Ok(File::open(&self.dir)?.sync_all()?)
    }

    /// Renames a file on each box that has it.
    fn move_everywhere(&self, from: &str, to: &str) -> Outcome {
        let script = format!("if [ -e {from} ]; then mv {from} {to}; sync $(dirname {to}); fi");
        self.boxes.everywhere(&script).map(drop)
    }
}

/// After a commit, this box's view includes all earlier ones, even those that got no answer.
pub fn catch_up(cluster: &mut Local, me: &str) -> Outcome {
    Ok(cluster.commit(vec![importer(me)])?)
}

fn importer(name: &str) -> Wish {
    Wish::SetProperties(Owner::Cluster, [(IMPORTER.to_owned(), name.to_owned())].into_iter().collect())
}

fn begin(seen: &Inventory, asked: &ImportLinstor, me: &str) -> Result<Journal, Failure> {
    if let Some(on) = seen.properties.get(IMPORTER) {
        return fail(format!(
            "the import began on {on}, and {me} lacks its {JOURNAL}: continue there, or copy that file here"
        ));
    }
    if asked.undo || asked.remove_originals {
        return fail("no import from LINSTOR has begun: see the plan with holdfast import-linstor");
    }
    let answers = Answers::fetch(&asked.controller)?;
    Ok(Journal { stage: Stage::New, answers, units: BTreeMap::new(), moved: BTreeSet::new() })
}

fn addresses(answers: &Answers, seen: &Inventory) -> Result<BTreeMap<String, std::net::IpAddr>, Failure> {
    let (mut found, mut missing) = (BTreeMap::new(), Vec::new());
    for node in &answers.nodes {
        match seen.boxes.iter().find(|it| it.reachable && it.name.as_str() == node.name) {
            Some(member) => drop(found.insert(node.name.clone(), member.address)),
            None if node.kind == "CONTROLLER" => {}
            None => missing.push(node.name.as_str()),
        }
    }
    if missing.is_empty() {
        return Ok(found);
    }
    fail(format!(
        "each LINSTOR node must be a running box of the same name, unlike {:?}: start it, run holdfast join there, or rename \
         its box with mv nodes/BOX nodes/NODE",
        missing.join(" ")
    ))
}
