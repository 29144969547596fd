//! Failover of services, with many timings. The messages are in tests/plan/services.

use holdfast_sim::{Command, Session, simulate};

fn say(session: &mut Session, line: &str) -> String {
    session.command(&Command::parse(line).unwrap()).join("\n")
}

fn soak(operator: simulate::Operator) {
    for seed in 0..24 {
        let done = simulate::run(seed, operator).unwrap_or_else(|failure| panic!("{}", failure.script()));
        assert!(done.steps > 50, "the run does little: {done:?}");
    }
}

#[test]
fn no_client_loses_a_write_or_sees_an_error_through_single_failures() {
    soak(simulate::Operator::Serving);
}

#[test]
fn volumes_and_services_survive_the_site_outages() {
    soak(simulate::Operator::Outages);
}

/// On the model's clock. Nothing is repaired, so no wait for the dead box goes unnoticed.
#[test]
fn ten_services_leave_a_dead_box_within_ten_seconds() {
    for seed in 0..12 {
        let (mut session, boxes) = (Session::new(), 3 + seed % 3);
        let (dead, other) = if seed < 6 { ("box1", "box2") } else { ("box2", "box1") };
        say(&mut session, &format!("cluster {boxes} {} 4G {seed}", 8 + seed % 2));
        for n in 0..10 {
            for line in [
                format!("mkdir volumes/v{n}"),
                format!("write volumes/v{n}/spec size=8M place=box1,box2"),
                format!("write volumes/v{n}/serve mount=/srv/v{n}"),
                format!("wait box1 --synced v{n}"),
                format!("write volumes/v{n}/serve-on {dead}"),
                format!("wait box1 v{n}"),
            ] {
                assert_eq!(say(&mut session, &line), "", "seed {seed}: {line}");
            }
        }
        for line in ["quiet", &format!("power-off {dead}"), "run 10s"] {
            say(&mut session, line);
        }
        for n in 0..10 {
            assert_eq!(
                say(&mut session, &format!("cat volumes/v{n}/serving")),
                format!("running on {other}"),
                "seed {seed}"
            );
        }
        simulate::finish(&mut session);
        assert_eq!(session.world.check.broken, None, "seed {seed}");
    }
}

#[test]
fn no_guest_reads_stale_data_or_loses_a_write_in_a_migration() {
    soak(simulate::Operator::Migrating);
}
