//! Listed units, with a systemctl that answers as it does for Debian's PostgreSQL.

use std::{fs, path::Path};

use holdfast_daemon::serve::units::Units;

use super::isolated::{config, fake_systemctl, isolated, says, sh, systemctl_calls};

const UMBRELLA: &str = "postgresql.service";
const SERVER: &str = "postgresql@15-main.service";
const SHOW: &str = r#"[ "$1" != show ] || { shift 3; for unit; do cat "/run/$unit"; echo; done; }"#;

/// Later properties replace earlier ones. The unit also gets a new invocation.
fn set(unit: &str, properties: &str) {
    sh(&format!("printf '%s\\n' {properties} >>/run/{unit}; ln -sf $$ /run/systemd/units/invocation:{unit}"));
}

fn postgresql(state: &str, script: &str) -> Units {
    fake_systemctl(&format!("{script}\n{SHOW}"));
    let parts = format!("Wants={SERVER}\nConsistsOf={SERVER} postgresql@15-manual.service\n");
    fs::write(format!("/run/{UMBRELLA}"), parts + "Type=oneshot\nRemainAfterExit=yes\n").unwrap();
    for (unit, file) in [(UMBRELLA, "disabled"), (SERVER, "enabled-runtime")] {
        set(unit, &format!("Id={unit} LoadState=loaded ActiveState={state} UnitFileState={file} Job="));
    }
    Units::new(&config("units=postgresql").spec.units)
}

#[test]
fn the_server_behind_an_umbrella_is_watched_and_stopped() {
    isolated(|| {
        let mut units = postgresql("active", "");
        units.verify().unwrap();
        set(SERVER, "ActiveState=failed Job=12");
        assert_eq!(units.check(), Ok(()), "a restart");
        set(SERVER, "ActiveState=inactive Job=");
        assert_eq!(units.check(), Ok(()), "a start may follow");
        says(units.verify().err(), &format!("{SERVER} has stopped"));
        set(SERVER, "ActiveState=failed");
        says(units.check().err(), &format!("{SERVER} has failed"));
        units.stop().unwrap();
        says(systemctl_calls().pop(), &format!("stop -- {UMBRELLA} {SERVER} postgresql@15-manual.service"));
    });
}

#[test]
fn a_stop_cancels_a_long_start() {
    isolated(|| {
        let script =
            "touch /run/$1; [ $1 != start ] || { until [ -e /run/stop ]; do sleep 0.1; done; exit 1; }";
        says(
            postgresql("activating", script).start(&|| Path::new("/run/start").exists()).err(),
            "failed to start",
        );
    });
}

#[test]
fn a_unit_that_is_missing_or_runs_by_itself_is_lacking() {
    isolated(|| {
        let units = postgresql("inactive", "");
        assert_eq!(units.lacks(), Ok(None));
        for (unit, property, why) in [
            (SERVER, "ActiveState=active", "runs postgresql@15-main.service without"),
            (UMBRELLA, "UnitFileState=enabled", "systemctl disable --now postgresql.service"),
            (UMBRELLA, "LoadState=masked", "systemctl unmask"),
            (UMBRELLA, "LoadState=not-found", "lacks the unit"),
        ] {
            set(unit, property);
            says(units.lacks().unwrap(), why);
        }
    });
}
