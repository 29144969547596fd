//! Large, slow and silent clients.

use std::{
    io::{Read, Write},
    os::unix::net::UnixStream,
};

use holdfast_daemon::socket::CONNECTIONS;
use nix::sys::resource::{Resource::RLIMIT_NOFILE, getrlimit, setrlimit};

use super::{
    access::certificate,
    lab::{Lab, ask, connect, exchange, request},
};

const POST: &str = "POST /v1/resource-groups";

pub fn raise_file_limit() {
    getrlimit(RLIMIT_NOFILE).and_then(|(_, most)| setrlimit(RLIMIT_NOFILE, most, most)).unwrap();
}

#[test]
fn large_and_deep_bodies_are_refused_before_their_end() {
    let Some(lab) = Lab::start() else { return };
    let unfinished =
        |rest: &str| exchange(connect(&lab.http), &format!("{POST} HTTP/1.1\r\nHost: localhost\r\n{rest}")).0;
    assert_eq!(unfinished("Content-Length: 1000000000000\r\n\r\n"), 413);
    assert_eq!(
        unfinished(&format!("Transfer-Encoding: chunked\r\n\r\nffffff\r\n{}", " ".repeat(2 << 20))),
        413
    );
    let (status, body) = ask(&lab.http, POST, &" ".repeat(30 << 20));
    assert!(
        status == 413 && body.starts_with("[{"),
        "a client that writes first gets the refusal too: {body}"
    );
    let (status, body) = ask(&lab.http, POST, &format!("{{\"unknown\":{}", "[".repeat(500_000)));
    assert!(status == 400 && body.contains("nested"), "{body}");
    assert_eq!(ask(&lab.http, "GET /metrics", &" ".repeat(1 << 20)).0, 200);
}

#[test]
fn urls_may_have_64_kib() {
    let Some(lab) = Lab::start() else { return };
    let status = |bytes| ask(&lab.http, &format!("GET /v1/controller/version?a={}", "b".repeat(bytes)), "").0;
    assert_eq!([65_000, 66_000].map(status), [200, 414]);
}

#[test]
fn slow_and_silent_clients_hold_up_nobody() {
    let Some(lab) = Lab::start() else { return };
    raise_file_limit();
    lab.run("api issue a a");
    let begin = |text: &str| {
        let mut stream = connect(&lab.http);
        stream.write_all(text.as_bytes()).unwrap();
        stream
    };
    let whole = request("GET /metrics", "", "{}");
    let _deaf = [(); 10].map(|()| begin(&request("GET /parts.js", "", "").repeat(800)));
    let slow = [5, whole.len() - 1].repeat(20).into_iter().map(|at| (begin(&whole[..at]), &whole[at..]));
    let slow: Vec<_> = slow.collect();
    let mut silent = [(); 600].map(|()| connect(&lab.https));
    assert_eq!(silent[0].read(&mut [0]).unwrap(), 0, "the oldest is closed to make room");
    assert_eq!(lab.curl(&certificate("a"), "/metrics").0, 200);
    for (stream, rest) in slow {
        assert_eq!(exchange(stream, rest).0, 200);
    }
}

#[test]
fn the_daemon_limits_connections_and_survives_nonsense() {
    let Some(lab) = Lab::start() else { return };
    raise_file_limit();
    let mut open = [(); CONNECTIONS].map(|()| UnixStream::connect(lab.path("lab/sockets/box2")).unwrap());
    assert_eq!(ask(&lab.http, "GET /metrics", "").0, 503);
    std::fs::create_dir(lab.path("lab/box2/volumes/db")).unwrap();
    assert!(open[0].write_all(&vec![b' '; 32 << 20]).is_err(), "an endless query is cut off");
    open[1].write_all(b"nonsense\n").unwrap();
    assert_eq!(open[1].read(&mut [0]).unwrap(), 0);
    assert_eq!(ask(&lab.http, "GET /metrics", "").0, 200);
}
