//! Who is served.

use std::{
    fs::{self, File, Permissions},
    io::{Read, Write},
    os::unix::{fs::PermissionsExt, process::CommandExt},
    process::Command,
    thread,
};

use holdfast_testkit::{poll::until, skip::skip};
use tokio_rustls::rustls::{
    ClientConfig, ClientConnection, RootCertStore, StreamOwned, crypto,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
};

use super::lab::{Lab, ask, connect, curl, exchange, request};

/// Debian's nobody, of the group nogroup.
const NOBODY: u32 = 65534;

fn lab_as_root() -> Option<Lab> {
    if !nix::unistd::geteuid().is_root() {
        skip("only root can act as another user");
        return None;
    }
    Lab::start()
}

pub fn certificate(name: &str) -> String {
    format!("--cacert {name}/ca.crt --cert {name}/client.crt --key {name}/client.key")
}

fn token(lab: &Lab, name: &str) -> String {
    format!("--cacert {name}/ca.crt --oauth2-bearer {}", lab.read(&format!("{name}/token")))
}

#[test]
fn loopback_serves_only_root_and_the_operators() {
    let Some(lab) = lab_as_root() else { return };
    for address in [&lab.http, &lab.http6] {
        for (operators, status) in [("nogroup", 200), ("daemon", 403), ("none", 403)] {
            fs::write(lab.path("lab/box2/operators"), operators).unwrap();
            for path in ["/", "/metrics", "/v1/controller/version"] {
                let answer =
                    curl(Command::new("curl").uid(NOBODY).gid(NOBODY), &format!("http://{address}{path}"));
                assert_eq!(answer.0, status, "{operators} {address}{path}");
            }
            assert_eq!(ask(address, "GET /metrics", "").0, 200);
        }
    }
    if !lab.http6.starts_with('[') {
        skip("there is no IPv6");
    }
}

#[test]
fn an_operator_has_no_more_rights_on_loopback_than_in_the_tree() {
    let Some(lab) = lab_as_root() else { return };
    fs::write(lab.path("lab/box2/operators"), "nogroup").unwrap();
    fs::create_dir(lab.path("lab/box2/volumes/payroll")).unwrap();
    for (operators, status) in [("daemon", 403), ("nogroup", 200)] {
        fs::write(lab.path("lab/box2/groups/default/operators"), operators).unwrap();
        let request = format!("-X DELETE http://{}/v1/resource-definitions/payroll", lab.http);
        assert_eq!(curl(Command::new("curl").uid(NOBODY).gid(NOBODY), &request).0, status);
        assert_eq!(lab.path("lab/box2/volumes/payroll").exists(), status == 403);
    }
}

#[test]
fn the_daemons_socket_refuses_other_users() {
    let Some(lab) = lab_as_root() else { return };
    for dir in ["", "lab", "lab/sockets"] {
        fs::set_permissions(lab.path(dir), Permissions::from_mode(0o755)).unwrap();
    }
    let script = r#"$s = IO::Socket::UNIX->new(shift) or die; $| = 1; print "connected "; print $s qq("Access"\n); print scalar <$s>"#;
    let heard = |uid| {
        let mut perl = Command::new("perl");
        perl.uid(uid).args(["-MIO::Socket::UNIX", "-e", script]).arg(lab.path("lab/sockets/box2"));
        String::from_utf8(perl.output().unwrap().stdout).unwrap()
    };
    assert!(heard(0).contains("credentials"));
    assert_eq!(heard(NOBODY), "connected ");
}

#[test]
fn credentials_that_a_release_issued_stay_valid() {
    ["7107538", "57e2fa4d", "b02d74eb"].into_iter().for_each(check_credentials_of);
}

fn check_credentials_of(release: &str) {
    let Some(lab) = Lab::start() else { return };
    let clients = format!("{}/tests/released/{release}/clients", env!("CARGO_MANIFEST_DIR"));
    std::os::unix::fs::symlink(clients, lab.path("old")).unwrap();
    fs::write(lab.path("lab/box2/credentials"), lab.read("old/credentials")).unwrap();
    for (name, write_status) in [("old/platform", 200), ("old/monitoring", 403)] {
        for options in [token(&lab, name), certificate(name)] {
            assert_eq!(lab.curl(&options, "/metrics").0, 200, "{options}");
            let write = format!("{options} -X PUT --json {{}}");
            assert_eq!(lab.curl(&write, "/v1/nodes/box1").0, write_status, "{options}");
        }
    }
}

#[test]
fn other_web_sites_are_refused() {
    let Some(lab) = Lab::start() else { return };
    for (call, headers, status) in [
        ("GET /metrics", "Host: LOCALHOST:8080\r\nOrigin: http://localhost:8080", 200),
        ("GET /metrics", "Host: [::1]:3370\r\nSec-Fetch-Site: same-origin", 200),
        ("GET /", "Host: 127.0.0.1\r\nSec-Fetch-Site: cross-site", 200),
        ("GET /metrics", "Host: 127.0.0.1\r\nSec-Fetch-Site: same-site", 403),
        ("GET /metrics", "Host: localhost.example.org:3370", 403),
        ("GET /metrics", "Host: 127.0.0.1.example.org", 403),
        ("GET /metrics", "Accept: */*", 403),
        ("POST /v1/resource-groups", "Host: localhost\r\nOrigin: http://example.org", 403),
        ("POST /v1/resource-groups", "Host: localhost:3370\r\nOrigin: http://localhost:8080", 403),
        ("POST /v1/resource-groups", "Host: localhost\r\nOrigin: null", 403),
        ("POST /v1/resource-groups", "Host: localhost\r\nOrigin: http://\u{e4}", 403),
    ] {
        assert_eq!(
            exchange(connect(&lab.http), &format!("{call} HTTP/1.1\r\n{headers}\r\n\r\n")).0,
            status,
            "{headers}"
        );
    }
    lab.run("api issue a a");
    let from =
        |credentials, origin| lab.curl(&format!("{credentials} -H Origin:https://{origin}"), "/metrics").0;
    assert_eq!(from(token(&lab, "a"), lab.https.as_str()), 200);
    assert_eq!(from(token(&lab, "a"), "example.org"), 403);
    assert_eq!(from(certificate("a"), &lab.https), 401);
}

#[test]
fn the_network_needs_a_token_or_certificate_and_strangers_learn_nothing() {
    let Some(lab) = Lab::start() else { return };
    assert_eq!(lab.curl("-k", "/").0, 0, "no handshake before the first credentials");
    lab.run("api issue a a");
    lab.run("api issue b b --read-only");
    assert_eq!(lab.run("api list"), "a read-write\nb read-only\n");
    let password = format!("--cacert a/ca.crt -u anna:{}", lab.read("a/token"));
    for options in
        [token(&lab, "a"), token(&lab, "b"), password, certificate("a"), certificate("b") + " --tls-max 1.2"]
    {
        assert!(lab.curl(&options, "/metrics").1.contains("box1"), "{options}");
    }
    for options in [token(&lab, "b"), certificate("b")] {
        assert_eq!(lab.curl(&format!("{options} -X DELETE"), "/v1/resource-definitions/db").0, 403);
        for (path, status) in [
            ("/v1/resource-groups/DfltRscGrp/query-size-info", 200),
            ("/v1/queries/resource-groups/query-all-size-info", 200),
            ("/v1/resource-definitions/db/resources/query-size-info", 403),
        ] {
            assert_eq!(lab.curl(&format!("{options} -d {{}}"), path).0, status, "{path}");
        }
    }
    let refusal = lab.curl("-k", "/");
    assert!(
        refusal.0 == 401 && !["holdfast", "box"].iter().any(|word| refusal.1.contains(word)),
        "{refusal:?}"
    );
    let stored = lab.read("lab/box2/credentials");
    let digest = format!("-k --oauth2-bearer {}", stored.rsplit(':').nth(1).unwrap());
    for options in ["-k -d {}", "-k -u a:", &digest] {
        for path in ["/health", "/metrics", "/page.js", "/v1/nodes/box1", "/nothing"] {
            assert_eq!(lab.curl(options, path), refusal, "{options} {path}");
        }
    }
}

/// A connection under a DNS alias, with the certificate of `name` or without one.
fn connect_tls(lab: &Lab, name: Option<&str>) -> impl Read + Write {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(lab.path("a/ca.crt")).unwrap()).unwrap();
    #[allow(deprecated)] // as in src/api/tls.rs
    let config = ClientConfig::builder_with_provider(crypto::ring::default_provider().into());
    let config = config.with_safe_default_protocol_versions().unwrap().with_root_certificates(roots);
    let config = match name.map(|name| lab.path(name)) {
        Some(dir) => {
            let chain = vec![CertificateDer::from_pem_file(dir.join("client.crt")).unwrap()];
            config
                .with_client_auth_cert(chain, PrivateKeyDer::from_pem_file(dir.join("client.key")).unwrap())
                .unwrap()
        }
        None => config.with_no_client_auth(),
    };
    StreamOwned::new(
        ClientConnection::new(config.into(), "storage.test".try_into().unwrap()).unwrap(),
        connect(&lab.https),
    )
}

#[test]
fn revocation_reaches_open_connections_on_other_boxes() {
    let Some(lab) = Lab::start() else { return };
    lab.run("api issue a a");
    lab.run("api issue b b");
    let bearer = format!("Authorization: Bearer {}\r\n", lab.read("a/token"));
    let mut open = [(Some("a"), ""), (None, &bearer), (Some("b"), "")]
        .map(|(name, header)| (connect_tls(&lab, name), request("GET /", header, "")));
    let mut statuses = || open.each_mut().map(|(stream, request)| exchange(stream, request).0);
    assert_eq!(statuses(), [200; 3]);
    assert!(lab.try_on("box3", "api revoke a").status.success());
    until("box2 has the commit", || lab.run("api list") == "b read-write\n");
    lab.run("api issue a same-name");
    assert_eq!(statuses(), [401, 401, 200]);

    lab.run("api revoke --all");
    lab.run("api issue b new");
    assert_ne!(lab.read("b/ca.crt"), lab.read("new/ca.crt"));
    assert_eq!([certificate("b") + " -k", certificate("new")].map(|it| lab.curl(&it, "/").0), [0, 200]);
}

#[test]
fn the_first_credentials_can_be_issued_on_all_boxes_at_once() {
    let Some(lab) = &Lab::start() else { return };
    let boxes = ["box1", "box2", "box3"];
    thread::scope(|scope| {
        for name in boxes {
            scope.spawn(move || {
                assert_eq!(
                    lab.try_on(name, &format!("api issue {name} {name}")).stderr.escape_ascii().to_string(),
                    ""
                )
            });
        }
    });
    until("box2 has the commits", || lab.run("api list").lines().count() == 3);
    assert_eq!(boxes.map(|name| lab.curl(&certificate(name), "/").0), [200; 3]);
}

#[test]
fn a_refused_command_changes_nothing() {
    let Some(lab) = Lab::start() else { return };
    lab.run("api issue a a");
    let state = || (lab.read("lab/box2/credentials"), lab.read("a/token"), lab.path("b").exists());
    let before = state();
    lab.model("power-off box1; power-off box3; run 1m");
    until("no leader", || lab.read("lab/box2/leader") == "-\n");
    for (line, cause) in [
        ("api issue a b", "\"a\" exist"),
        ("api issue b a", "\"a\" cannot be created"),
        ("api issue b=c b", "\"b=c\" is not a name"),
        ("api issue b b", "cannot be changed"),
        ("api revoke b", "no credentials \"b\""),
        ("api revoke a", "cannot be changed"),
    ] {
        let output = lab.try_on("box2", line);
        assert!(
            !output.status.success() && String::from_utf8_lossy(&output.stderr).contains(cause),
            "{output:?}"
        );
        assert_eq!(state(), before);
    }
}

#[test]
fn secrets_stay_out_of_everything_else() {
    let Some(lab) = Lab::start() else { return };
    lab.run("api issue a a");
    let (stored, secret) = (lab.read("lab/box2/credentials"), lab.read("a/token"));
    assert!(!stored.contains(&secret));
    for name in ["a", "a/token", "a/client.key", "lab/box2/credentials"] {
        assert_eq!(lab.path(name).metadata().unwrap().permissions().mode() & 0o077, 0, "{name}");
    }
    for mistake in
        [secret.clone(), format!("a={secret}%"), format!("a={secret}\nb=c"), format!("authority={secret}")]
    {
        assert!(fs::write(lab.path("lab/box2/credentials"), mistake).is_err());
    }
    lab.curl(&(token(&lab, "a") + "0"), "/");
    until("the event", || lab.read("lab/box2/events").contains("> credentials"));
    lab.run("report report.tar.gz");
    let report = flate2::read::GzDecoder::new(File::open(lab.path("report.tar.gz")).unwrap());
    let mut public = vec![lab.run("backup"), std::io::read_to_string(report).unwrap()];
    public.extend(
        ["log", "lab/box2/events", "lab/box2/errors", "lab/box2/properties"].map(|name| lab.read(name)),
    );
    public.extend(
        ["/status.json", "/metrics", "/v1/controller/properties"].map(|it| lab.curl(&token(&lab, "a"), it).1),
    );
    let secrets: Vec<_> =
        stored.split([' ', '=', ':']).chain([&*secret]).filter_map(|word| word.get(..32)).collect();
    assert_eq!(secrets.len(), 5);
    for text in public {
        assert!(secrets.iter().all(|secret| !text.contains(secret)), "{text}");
    }
}
