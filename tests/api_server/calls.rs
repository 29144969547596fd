//! Calls on their way through the daemon's socket.

use std::{fs, io::Write};

use holdfast_testkit::poll::until;

use super::{
    access::certificate,
    lab::{Lab, ask, connect, exchange, request},
};

const GROUPS: &str = "POST /v1/resource-groups";

#[test]
fn changes_appear_in_events_with_their_caller() {
    let Some(lab) = Lab::start() else { return };
    lab.run("api issue csi csi");
    assert_eq!(ask(&lab.http, GROUPS, r#"{"name":"one"}"#).0, 201);
    assert!(lab.path("lab/box2/groups/one").exists());
    assert_eq!(lab.curl(&(certificate("csi") + r#" -d {"name":"two"}"#), "/v1/resource-groups").0, 201);
    let user = nix::unistd::User::from_uid(nix::unistd::geteuid()).unwrap().unwrap().name;
    for line in [
        format!("box2 {user} request groups/one {GROUPS}"),
        format!("box2 api:csi request groups/two {GROUPS}"),
    ] {
        until(&line, || lab.read("lab/box3/events").contains(&line));
    }
}

#[test]
fn two_hundred_changes_at_once_are_served() {
    let Some(lab) = Lab::start() else { return };
    let begin = |number| {
        let mut stream = connect(&lab.http);
        stream.write_all(request(GROUPS, "", &format!(r#"{{"name":"g{number}"}}"#)).as_bytes()).unwrap();
        stream
    };
    // With the daemon stopped, no call can end before the last has begun.
    lab.sandbox.signal(nix::sys::signal::SIGSTOP);
    let open: Vec<_> = (0..200).map(begin).collect();
    until("all calls run", || {
        fs::read_dir(format!("/proc/{}/task", lab.server.0.id())).unwrap().count() > 200
    });
    assert_eq!(ask(&lab.http, "GET /", "").0, 200);
    // Every tenth client hangs up.
    let open: Vec<_> = open.into_iter().enumerate().filter(|(number, _)| number % 10 != 0).collect();
    lab.sandbox.signal(nix::sys::signal::SIGCONT);
    for (_, stream) in open {
        let answer = exchange(stream, "");
        assert_eq!(answer.0, 201, "{}", answer.1);
    }
    until("all calls finish", || {
        (0..200).all(|number| lab.path(&format!("lab/box2/groups/g{number}")).exists())
    });
}

#[test]
fn the_sandbox_serves_a_box_that_has_a_leader() {
    let Some(lab) = Lab::start() else { return };
    lab.model("cut box1 box2; cut box1 box3; run 1m");
    until("another box answers", || ask(&lab.any, "GET /status.json", "").1.contains("box1: away"));
    assert_eq!(ask(&lab.any, GROUPS, r#"{"name":"one"}"#).0, 201);
    lab.model("cut box2 box3; run 1m");
    until("no box has a leader", || ask(&lab.any, "GET /health", "").0 != 200);
    assert_eq!(ask(&lab.any, GROUPS, r#"{"name":"two"}"#).0, 503);
    assert_eq!(ask(&lab.any, "GET /metrics", "").0, 200);
}

#[test]
fn the_server_outlives_its_daemon() {
    let Some(lab) = Lab::start() else { return };
    lab.run("api issue a a");
    let metrics = || lab.curl(&(certificate("a") + " --compressed"), "/metrics").1;
    let names = |text: String| text.lines().filter(|line| line.starts_with("# TYPE")).collect::<String>();
    assert_eq!(names(metrics()), names(lab.read("lab/box2/metrics")));
    lab.model("crash box2");
    until("the daemon is gone", || ask(&lab.http, "GET /metrics", "").0 == 503);
    assert_eq!(ask(&lab.http, "GET /v1/nodes", "").0, 503);
    lab.model("start box2");
    until("the daemon is back", || ask(&lab.http, "GET /health", "").0 == 200);
    assert!(metrics().contains("box1"));
}
