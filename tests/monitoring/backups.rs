//! The daemon's part of off-site backups: the schedule, the record of runs, and what is reported without any run.

use holdfast_model::backup::{Destination, Plan, State};
use holdfast_tree::{
    self as tree,
    inventory::{Inventory, Scope},
};

use super::site::{Site, THIN};

impl Site {
    /// Schedules backups, and records one of db as a run would.
    pub fn back_up(&mut self, error: Option<&str>) {
        self.run("write groups/default/backup to=/backup every=5m read-all=1y; write groups/default/backup-secrets RESTIC_PASSWORD=hush; run 1s");
        let empty = Destination::default().for_address(self.read("volumes/db/id").trim(), Some("/backup"));
        let stored = Destination { at_s: Some(self.status().time), error: error.map(str::to_owned), ..empty };
        let state = serde_json::to_string(&State { serial: 1, stored, ..State::default() }).unwrap();
        self.run(&format!("write volumes/db/backup-state {state}; run 15s"));
    }

    fn problem_codes(&mut self) -> Vec<String> {
        self.status().problems.into_iter().map(|it| it.code).collect()
    }
}

#[test]
fn a_backup_becomes_stale_without_any_run() {
    let mut site = Site::new(THIN);
    site.back_up(None);
    site.run("run 19m");
    assert_eq!(site.problem_codes(), [""; 0]);
    site.run("run 2m");
    assert_eq!(site.problem_codes(), ["backup-stale"]);
    assert!(site.read("health").contains("21m ago") && site.read("events").contains("backup-stale"));

    site.run("write groups/default/backup to=/elsewhere read-all=1y; run 1m");
    assert_eq!(site.read("volumes/db/backed-up"), "never backup\n");
    assert_eq!(site.problem_codes(), ["backup-advice"]);
    site.run("run 1h");
    assert_eq!(site.problem_codes(), ["backup-stale", "backup-advice"]);
}

#[test]
fn secrets_reach_neither_the_api_nor_a_refusal() {
    let mut site = Site::new(THIN);
    site.back_up(None);
    let view = site.view();
    assert!(!serde_json::to_string(&Inventory::of(&view, &Scope::Cluster)).unwrap().contains("hush"));
    assert!(!format!("{:?}", view.intent).contains("hush"));
    for text in [
        "hush",
        "to=/backup password=hush",
        "to=/backup key=hush",
        "to=/backup\nhush",
        "to=/backup hush",
        "to=/backup every=1d hush",
        "to=/backup keep=7d hush limit=1M",
        "to=s3:https://id:hush@host/bucket",
        "to=sftp://user:hush@host//dir",
        "standby=user:hush@host",
        "RESTIC_PASSWORD_COMMAND=hush",
        "AWS_SECRET_ACCESS_KEY='hush",
    ] {
        for file in ["groups/default/backup", "groups/default/backup-secrets"] {
            let refusal = tree::write(&view, file, text.as_bytes(), 0).unwrap_err();
            assert!(!refusal.text.contains("hush"), "{file}: {refusal}");
        }
    }
}

#[test]
fn a_run_is_due_once_in_each_interval() {
    let (plan, hour) = (Plan::parse("to=/backup at=02:00").unwrap(), |count: u64| (240 + count) * 3_600);
    let due = [(3, 25), (3, 26), (1, 2), (99, 3)].map(|(last, now)| plan.is_due(Some(hour(last)), hour(now)));
    assert_eq!(due, [false, true, true, true]);
}
