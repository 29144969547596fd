//! The daemon's end: steps, and what a look reports.

use std::{cell::Cell, sync::mpsc};

use holdfast_daemon::serve::{
    control::{Services, Volumes},
    files::ROOT,
    network::Network,
    supervisor::KILLED,
};
use holdfast_model::{
    service::{Config, Phase, ServiceStep, Unit},
    step::{StepClass, StepError, errors::refused},
};
use holdfast_testkit::poll::TIMEOUT;

use super::{
    isolated::{config, fake_systemctl, files, isolated, says, sh, systemctl_calls},
    network::{held, wired},
};

#[derive(Default)]
struct Volume {
    refuses: bool,
    is_frozen: bool,
    is_primary: Cell<bool>,
}

impl Volumes for Volume {
    fn promote(&self, _: &str) -> Result<(), StepError> {
        self.is_primary.set(!self.refuses);
        if self.refuses { Err(refused("no quorum")) } else { Ok(()) }
    }

    fn demote(&self, _: &str) -> Result<(), StepError> {
        self.is_primary.set(false);
        Ok(())
    }

    fn is_frozen(&self, _: &str) -> Result<bool, StepError> {
        Ok(self.is_frozen)
    }
}

fn configured(line: &str, systemctl: &str) -> (Services, mpsc::Receiver<()>) {
    fake_systemctl(systemctl);
    let (tell, told) = mpsc::channel();
    let services = Services::new(ROOT, move || _ = tell.send(()));
    assert!(services.look().known().unwrap().is_empty());
    services.apply(&ServiceStep::Configure(config(line).into()), &Volume::default()).unwrap();
    (services, told)
}

fn unit(services: &Services) -> Unit {
    services.look().known().unwrap()["db"].clone()
}

fn start(run: u32) -> ServiceStep {
    ServiceStep::Start { resource: "db".into(), run, probe: false, incoming: false }
}

fn remove() -> ServiceStep {
    ServiceStep::Remove { resource: "db".into() }
}

#[test]
fn a_start_that_drbd_or_systemd_refuses_leaves_nothing_active() {
    isolated(|| {
        let ((services, told), volume) = (configured("mount=/srv/db", "exit 1"), Volume::default());
        let idle = Unit { crc: config("mount=/srv/db").crc(), ..Unit::default() };
        assert_eq!(unit(&services), idle);
        services.apply(&start(1), &Volume { refuses: true, ..Volume::default() }).unwrap_err();
        told.recv_timeout(TIMEOUT).unwrap();
        assert_eq!((unit(&services), systemctl_calls().len()), (idle, 0));
        (0..2).for_each(|_| services.apply(&start(1), &volume).unwrap());
        assert_eq!(systemctl_calls(), ["start holdfast-serve@db.service"]);
        assert_eq!((unit(&services).phase, volume.is_primary.get()), (Phase::Ended, false));
        says(unit(&services).why, "failed to start");
    });
}

#[test]
fn services_that_start_together_are_each_started_once() {
    isolated(|| {
        let takes_on = format!(
            "shift; for unit; do sed -i s/pending/starting/ {ROOT}/$(basename ${{unit#*@}} .service)/state; done"
        );
        let (services, _) = &configured("mount=/srv/db", &takes_on);
        std::thread::scope(|scope| {
            for resource in (0..10).map(|number| format!("v{number}")) {
                let config = Config { resource: resource.clone(), ..config("mount=/srv/db") };
                let steps = [
                    ServiceStep::Configure(config.into()),
                    ServiceStep::Start { resource, run: 1, probe: false, incoming: false },
                ];
                scope.spawn(move || steps.map(|step| services.apply(&step, &Volume::default()).unwrap()));
            }
        });
        assert_eq!(sh(&format!("cat {ROOT}/v?/state | grep -c starting")), "10");
        assert_eq!(systemctl_calls().concat().matches('@').count(), 10);
    });
}

#[test]
fn a_ping_counts_although_its_promotion_is_refused() {
    isolated(|| {
        let (services, _) = configured("mount=/srv/db", "true");
        let ping = ServiceStep::Ping { resource: "db".into(), run: 7 };
        services.apply(&ping, &Volume { refuses: true, ..Volume::default() }).unwrap();
        assert_eq!((unit(&services).pinged, unit(&services).phase), (Some(7), Phase::Idle));
    });
}

#[test]
fn a_stop_cuts_the_clients_of_a_frozen_volume_off_even_without_a_process() {
    wired(|| {
        let dies = format!("cd {ROOT}/db; sed -i s/pending/running/ state; touch marks/mount");
        let (services, _) = configured("address=192.0.2.50/24", &dies);
        let volume = Volume { is_frozen: true, ..Volume::default() };
        services.apply(&start(1), &volume).unwrap();
        Network::new(&files().config().unwrap(), &files()).raise().unwrap();
        assert_eq!(
            (unit(&services).phase, unit(&services).why, held()),
            (Phase::Stopping, Some(KILLED.into()), 1)
        );
        for step in [start(2), remove(), ServiceStep::Configure(config("units=a").into())] {
            assert_eq!(services.apply(&step, &volume).unwrap_err().class, StepClass::Busy);
        }
        services.apply(&ServiceStep::Stop { resource: "db".into() }, &volume).unwrap();
        assert_eq!((held(), volume.is_primary.get()), (0, true));
        says(systemctl_calls().pop(), "start --no-block holdfast-serve@db.service");
    });
}

#[test]
fn what_is_lacking_is_cached_and_its_remedy_noticed() {
    isolated(|| {
        sh("printf 'Id=a.service\\nLoadState=not-found\\nActiveState=inactive\\n' >/run/unit");
        let (services, told) = configured("units=a", "cat /run/unit");
        (0..100).for_each(|_| says(unit(&services).lacks, "lacks the unit a.service"));
        assert!(systemctl_calls().len() < 100);
        sh("sed -i s/not-found/loaded/ /run/unit");
        told.recv_timeout(TIMEOUT).unwrap();
        assert_eq!(unit(&services).lacks, None);
    });
}

#[test]
fn files_are_private_and_their_removal_never_enters_a_mount() {
    isolated(|| {
        let (services, _) = configured("mount=/srv/db", "");
        assert_eq!(sh(&format!("stat -c %a {ROOT}/db/config")), "600");
        sh(&format!("cd {ROOT}/db; mkdir volume; mount -t tmpfs x volume; touch volume/data"));
        services.apply(&remove(), &Volume::default()).unwrap_err();
        sh(&format!("cd {ROOT}/db; test -e volume/data; umount volume"));
        (0..2).for_each(|_| services.apply(&remove(), &Volume::default()).unwrap());
        assert!(services.look().known().unwrap().is_empty());
    });
}
