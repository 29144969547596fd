//! `holdfast fence-peer` over a real socket, as DRBD 8.4's kernel calls it.

use std::{
    fs,
    io::{ErrorKind, Read, Write},
    os::unix::{
        fs::PermissionsExt,
        net::{UnixListener, UnixStream},
    },
    path::{Path, PathBuf},
    process::{Command, Output},
    sync::{Arc, Mutex},
};

use holdfast_edge::drbd::fence_socket::{FenceRequest, FenceSocket};
use holdfast_model::drbd::fence::FenceCode;

fn socket_in(place: &tempfile::TempDir) -> PathBuf {
    place.path().join("run/fence")
}

/// What the kernel runs, with nothing else in its environment.
fn fence_peer(socket: &Path, resource: Option<&str>) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_holdfast"));
    command.env_clear().arg("fence-peer").arg("--socket").arg(socket);
    command.env("DRBD_PEER", "not looked at");
    if let Some(resource) = resource {
        command.env("DRBD_RESOURCE", resource);
    }
    command.output().unwrap()
}

/// Exit code 1, one sentence.
fn fails(output: &Output, sentence: &str) {
    let said = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{said}");
    assert!(said.starts_with("holdfast: ") && said.contains(sentence), "{said}");
    assert_eq!((said.lines().count(), output.stdout.len()), (1, 0), "{said}");
}

/// What is written as it is, and what comes back.
fn raw(socket: &Path, bytes: &[u8]) -> String {
    let mut stream = UnixStream::connect(socket).unwrap();
    stream.write_all(bytes).unwrap();
    stream.shutdown(std::net::Shutdown::Write).unwrap();
    heard(stream)
}

/// The answer. A socket that was closed before all of the question was read is reset: that is no answer, so
/// exit code 1.
fn heard(mut stream: UnixStream) -> String {
    let mut said = String::new();
    match stream.read_to_string(&mut said) {
        Err(error) if error.kind() == ErrorKind::ConnectionReset => "1\n".to_owned(),
        read => read.map(|_| said).unwrap(),
    }
}

#[test]
fn the_kernel_gets_the_code_that_the_daemon_says_for_the_resource_it_names() {
    let place = tempfile::tempdir().unwrap();
    let heard = Arc::new(Mutex::new(Vec::new()));
    let asked = Arc::clone(&heard);
    let _listening = FenceSocket::listen(&socket_in(&place), move |request: FenceRequest| {
        assert!(request.is_waited_for());
        asked.lock().unwrap().push(request.resource.clone());
        let code = match request.resource.as_str() {
            "db" => FenceCode::PeerOutdated,
            "web-2.a_b+c" => FenceCode::PeerActive,
            _ => FenceCode::NotKnown,
        };
        request.answer(code);
        true
    })
    .unwrap();
    let code = |resource| fence_peer(&socket_in(&place), Some(resource)).status.code();
    assert_eq!((code("db"), code("web-2.a_b+c")), (Some(4), Some(6)));
    fails(
        &fence_peer(&socket_in(&place), Some("other")),
        "other: nothing is known about its peer, so DRBD's state is unchanged",
    );
    assert_eq!(*heard.lock().unwrap(), ["db", "web-2.a_b+c", "other"]);
}

#[test]
fn an_answer_from_another_thread_and_later_is_as_good() {
    let place = tempfile::tempdir().unwrap();
    let (sender, requests) = std::sync::mpsc::channel::<FenceRequest>();
    let _listening =
        FenceSocket::listen(&socket_in(&place), move |request| sender.send(request).is_ok()).unwrap();
    let loop_thread = std::thread::spawn(move || {
        // Two that ask at once are told apart, and the second is answered first.
        let mut both: Vec<FenceRequest> = (0..2).map(|_| requests.recv().unwrap()).collect();
        both.sort_by(|a, b| b.resource.cmp(&a.resource));
        for request in both {
            let first = request.resource == "first";
            request.answer(if first { FenceCode::PeerOutdated } else { FenceCode::PeerActive });
        }
    });
    let socket = socket_in(&place);
    let first = std::thread::spawn(move || fence_peer(&socket, Some("first")).status.code());
    let second = fence_peer(&socket_in(&place), Some("second")).status.code();
    assert_eq!((first.join().unwrap(), second), (Some(4), Some(6)));
    loop_thread.join().unwrap();
}

#[test]
fn without_a_daemon_nothing_is_known() {
    let place = tempfile::tempdir().unwrap();
    fails(&fence_peer(&socket_in(&place), Some("db")), "No such file or directory");
    // A daemon was killed and left its socket.
    fs::create_dir_all(socket_in(&place).parent().unwrap()).unwrap();
    drop(UnixListener::bind(socket_in(&place)).unwrap());
    fails(&fence_peer(&socket_in(&place), Some("db")), "Connection refused");
}

#[test]
fn a_daemon_that_does_not_answer_is_not_waited_for_without_end() {
    let place = tempfile::tempdir().unwrap();
    fs::create_dir_all(socket_in(&place).parent().unwrap()).unwrap();
    let _never_accepts = UnixListener::bind(socket_in(&place)).unwrap();
    fails(&fence_peer(&socket_in(&place), Some("db")), "db: nothing is known about its peer: ");
}

#[test]
fn a_daemon_that_dies_or_says_nonsense_has_not_answered() {
    let place = tempfile::tempdir().unwrap();
    fs::create_dir_all(socket_in(&place).parent().unwrap()).unwrap();
    let listener = UnixListener::bind(socket_in(&place)).unwrap();
    for said in ["", "4", "5\n", "0\n", "-4\n", "260\n", "yes\n", "\n", "4 \n"] {
        let answering = listener.try_clone().unwrap();
        let daemon = std::thread::spawn(move || {
            let (mut stream, _) = answering.accept().unwrap();
            let mut line = [0; 3];
            stream.read_exact(&mut line).unwrap();
            stream.write_all(said.as_bytes()).unwrap();
        });
        fails(&fence_peer(&socket_in(&place), Some("db")), "which is invalid");
        daemon.join().unwrap();
    }
}

#[test]
fn used_wrongly_it_asks_nobody() {
    let place = tempfile::tempdir().unwrap();
    let _listening = FenceSocket::listen(&socket_in(&place), |_| panic!("asked")).unwrap();
    fails(&fence_peer(&socket_in(&place), None), "DRBD_RESOURCE is not set");
    fails(&fence_peer(&socket_in(&place), Some("")), "DRBD_RESOURCE is not set");
    for name in ["two words", "line\nbreak", "tab\t"] {
        fails(&fence_peer(&socket_in(&place), Some(name)), "is not a resource name");
    }
    let output = Command::new(env!("CARGO_BIN_EXE_holdfast")).args(["fence-peer", "db"]).output().unwrap();
    assert_eq!(output.status.code(), Some(2));
}

#[test]
fn nonsense_on_the_socket_is_answered_1_and_asks_nobody() {
    let place = tempfile::tempdir().unwrap();
    let _listening = FenceSocket::listen(&socket_in(&place), |_| panic!("asked")).unwrap();
    let long = vec![b'a'; 5000];
    let cases: [&[u8]; 8] = [b"", b"\n", b"db", b"d b\n", b"../db\n", b"\xff\xfe\n", b"db\0\n", &long];
    for bytes in cases {
        assert_eq!(raw(&socket_in(&place), bytes), "1\n", "{bytes:?}");
    }
}

#[test]
fn what_is_not_taken_or_dropped_is_answered_1() {
    let place = tempfile::tempdir().unwrap();
    let _listening = FenceSocket::listen(&socket_in(&place), |request| request.resource != "full").unwrap();
    assert_eq!(raw(&socket_in(&place), b"full\n"), "1\n");
    assert_eq!(raw(&socket_in(&place), b"dropped\n"), "1\n");
}

#[test]
fn so_many_askers_and_no_more() {
    let place = tempfile::tempdir().unwrap();
    let kept = Arc::new(Mutex::new(Vec::new()));
    let keeper = Arc::clone(&kept);
    let _listening = FenceSocket::listen(&socket_in(&place), move |request| {
        keeper.lock().unwrap().push(request);
        true
    })
    .unwrap();
    let connect = || {
        let mut stream = UnixStream::connect(socket_in(&place)).unwrap();
        stream.write_all(b"db\n").unwrap();
        stream
    };
    let mut streams: Vec<UnixStream> = (0..65).map(|_| connect()).collect();
    assert_eq!(heard(streams.pop().unwrap()), "1\n");
    while kept.lock().unwrap().len() < 64 {
        std::thread::yield_now();
    }
    kept.lock().unwrap().drain(..).for_each(|request| request.answer(FenceCode::PeerOutdated));
    for stream in streams {
        assert_eq!(heard(stream), "4\n", "those before it were heard");
    }
}

#[test]
fn the_socket_is_roots_alone_and_takes_the_place_of_a_dead_daemons() {
    let place = tempfile::tempdir().unwrap();
    for _ in 0..2 {
        let listening = FenceSocket::listen(&socket_in(&place), |request| {
            request.answer(FenceCode::PeerOutdated);
            true
        })
        .unwrap();
        let mode = fs::metadata(socket_in(&place)).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        assert_eq!(fence_peer(&socket_in(&place), Some("db")).status.code(), Some(4));
        drop(listening);
    }
    assert_eq!(fs::read_dir(socket_in(&place).parent().unwrap()).unwrap().count(), 1, "nothing beside it");
}
