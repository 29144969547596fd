//! Many large requests at once, against a server that cannot allocate more than 256 MiB.

use std::{
    fs,
    io::{Read, Write},
    net::TcpStream,
    thread,
};

use holdfast_testkit::poll::until;
use nix::sys::signal::{SIGCONT, SIGSTOP};

use super::{
    lab::{Answer, Lab, ask, connect, exchange, request},
    limits::raise_file_limit,
};

const CAP_MIB: usize = 256;
const CALLS: usize = 256;
const GROUPS: &str = "POST /v1/resource-groups";

/// Unlike a cgroup, `RLIMIT_DATA` needs no privileges. It also counts the untouched part of each stack, so those are small.
fn capped() -> Option<Lab> {
    raise_file_limit();
    let unit = include_str!("../../systemd/holdfast-api.service");
    let tunables = unit.lines().find_map(|line| line.strip_prefix("Environment=")).unwrap();
    Lab::start_under(&[tunables, "RUST_MIN_STACK=262144", "prlimit", &format!("--data={}", CAP_MIB << 20)])
}

fn status_number(lab: &Lab, key: &str) -> usize {
    let status = fs::read_to_string(format!("/proc/{}/status", lab.server.0.id())).unwrap();
    let value = status.lines().find_map(|line| line.strip_prefix(key)).expect("the server lives");
    value.trim_end_matches("kB").trim().parse().unwrap()
}

fn assert_survived(lab: &Lab) {
    assert_eq!(ask(&lab.http, "GET /health", "").0, 200);
    let peak_mib = status_number(lab, "VmHWM:") >> 10;
    println!("peak RSS: {peak_mib} MiB");
    assert!(peak_mib < CAP_MIB * 3 / 4);
}

/// The JSON that takes the most memory for its length.
fn objects(count: usize) -> String {
    format!("[{}]", vec![r#"{"a":0}"#; count].join(","))
}

fn properties(count: usize, value: &str) -> String {
    format!("{{{}}}", Vec::from_iter((0..count).map(|nr| format!(r#""Aux/{nr}":"{value}""#))).join(","))
}

/// Sends a request for a group. `ballast` is parsed, and kept for as long as the call runs.
fn begin_group(lab: &Lab, name: &str, ballast: &str) -> TcpStream {
    let (mut stream, start) = (connect(&lab.http), format!(r#"{{"name":"{name}","uuid":"#));
    let length = start.len() + ballast.len() + 1;
    let head = format!("{GROUPS} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {length}\r\n\r\n{start}");
    [head.as_str(), ballast, "}"].iter().for_each(|part| stream.write_all(part.as_bytes()).unwrap());
    stream
}

fn begin(lab: &Lab, call: &str) -> TcpStream {
    let mut stream = connect(&lab.http);
    stream.write_all(request(call, "", "").as_bytes()).unwrap();
    stream
}

fn finish(stream: TcpStream) -> Answer {
    exchange(stream, "")
}

#[test]
fn worst_case_bodies_are_served_or_refused_while_calls_wait() {
    let Some(lab) = &capped() else { return };
    let text = |bytes| format!("{:?}", "x".repeat(bytes));
    let shapes = &[objects(131_000), format!("[{},{}]", objects(9_000), text(970_000)), text(1_048_000)];
    // No call can end, or free its memory, while the daemon is stopped.
    lab.sandbox.signal(SIGSTOP);
    thread::scope(|scope| {
        let call =
            |nr: usize| scope.spawn(move || finish(begin_group(lab, &format!("large{nr}"), &shapes[nr % 3])));
        let large: Vec<_> = (0..CALLS).map(call).collect();
        until("all but a few are refused", || large.iter().filter(|it| !it.is_finished()).count() <= 6);
        let small: Vec<_> =
            (0..240).map(|nr| begin_group(lab, &format!("small{nr}"), &objects(50))).collect();
        until("the small calls run", || status_number(lab, "Threads:") > small.len());
        lab.sandbox.signal(SIGCONT);
        for (status, body) in small.into_iter().map(finish) {
            assert_eq!(status, 201, "{body}");
        }
        for (nr, (status, body)) in large.into_iter().map(|it| it.join().unwrap()).enumerate() {
            assert!([503, if nr % 3 == 0 { 413 } else { 201 }].contains(&status), "{nr}: {status} {body}");
            assert_eq!(lab.path(&format!("lab/box2/groups/large{nr}")).exists(), status == 201, "{body}");
        }
    });
    let alone = [0, 1, 2].map(|nr| finish(begin_group(lab, &format!("alone{nr}"), &shapes[nr])).0);
    assert_eq!(alone, [413, 201, 201], "all memory is free again");
    assert_survived(lab);
}

#[test]
fn urls_count_and_the_bodies_of_reads_are_ignored() {
    let Some(lab) = &capped() else { return };
    for body in [objects(131_000), "no JSON".to_owned()] {
        assert_eq!(ask(&lab.http, "GET /v1/nodes", &body).0, 200);
    }
    let edit = format!(r#"{{"override_props":{}}}"#, properties(6_000, "x"));
    assert_eq!(ask(&lab.http, &format!("PUT /v1/key-value-store/{}", "n".repeat(60_000)), &edit).0, 413);
    assert_eq!(ask(&lab.http, "PUT /v1/resource-groups/DfltRscGrp", &edit).0, 200);

    let query = Vec::from_iter((0..10_000).map(|nr| format!("{nr}="))).join("&");
    lab.sandbox.signal(SIGSTOP);
    let mut open =
        Vec::from_iter((0..CALLS).map(|_| begin(lab, &format!("DELETE /v1/resource-groups/gone?{query}"))));
    assert_eq!(finish(open.pop().unwrap()).0, 503);
    lab.sandbox.signal(SIGCONT);
    assert!(open.into_iter().all(|stream| [200, 503].contains(&finish(stream).0)));
    assert_survived(lab);
}

#[test]
fn unread_answers_are_limited_and_small_ones_still_pass() {
    let Some(lab) = &capped() else { return };
    const LIST: &str = "GET /v1/resource-definitions";
    // The list has to exceed the 4 MiB that the kernel buffers for a connection.
    let props = properties(16, &"x".repeat(3_900));
    for nr in 0..110 {
        let body = format!(r#"{{"resource_definition":{{"name":"v{nr}","props":{props}}}}}"#);
        assert_eq!(ask(&lab.http, "POST /v1/resource-definitions", &body).0, 201);
    }
    let mut deaf = [(); 12].map(|()| begin(lab, LIST));
    let lines = deaf.each_mut().map(|stream| std::io::read_to_string(stream.take(12)).unwrap());
    assert!(["200", "503"].iter().all(|status| lines.iter().any(|it| it.ends_with(status))), "{lines:?}");
    assert_eq!(ask(&lab.http, "GET /v1/nodes", "").0, 200);
    drop(deaf);
    until("the list is served again", || ask(&lab.http, LIST, "").0 == 200);
    assert_survived(lab);
}

#[test]
fn the_longest_unused_of_too_many_connections_is_closed() {
    let Some(lab) = &capped() else { return };
    let get = |stream: &TcpStream| assert_eq!(exchange(stream, &request("GET /icon.svg", "", "")).0, 200);
    let mut open: Vec<_> = (0..1_024).map(|_| connect(&lab.http)).inspect(get).collect();
    get(&open[0]);
    get(&connect(&lab.http));
    assert_eq!(open[1].read(&mut [0]).unwrap(), 0);
    get(&open[0]);
    assert_survived(lab);
}
