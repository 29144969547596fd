//! Service addresses on the real kernel, with a neighbour in a second namespace.

use std::{
    io::{ErrorKind, Read},
    net::{IpAddr, SocketAddr, TcpListener, TcpStream, UdpSocket},
    process::{Command, Stdio},
    time::Duration,
};

use holdfast_daemon::serve::network::Network;
use holdfast_edge::system::address;
use holdfast_testkit::poll::until;

use super::isolated::{config, files, isolated, says, sh};

const BOTH: &str = "address=192.0.2.50/24,2001:db8::50/64";
const IPS: [&str; 2] = ["192.0.2.50", "2001:db8::50"];
const ISCSI: &str = "export=iscsi allow=iqn.2026-01.com.example:a";
const MAC: &str = "02:00:00:00:00:01";

/// This box is host 1 on eth0, and the namespace `client` is host 2.
pub fn wired(test: impl FnOnce()) {
    isolated(|| {
        sh(&format!(
            "ip netns add client; ip link add eth0 address {MAC} type veth peer name eth0 netns client"
        ));
        for (ip, host) in [("ip", 1), ("ip -n client", 2)] {
            sh(&format!("{ip} address add 192.0.2.{host}/24 dev eth0; {ip} link set eth0 up"));
            sh(&format!("{ip} address add 2001:db8::{host}/64 dev eth0 nodad"));
        }
        until("the link is up", || {
            sh("ip address show eth0 -tentative; ip -n client address show -tentative")
                .matches("fe80")
                .count()
                == 2
        });
        test();
    });
}

fn network(line: &str) -> Network {
    files().configure(&config(line)).unwrap();
    files().clear_marks().unwrap();
    Network::new(&config(line), &files())
}

/// How many service addresses the box has.
pub fn held() -> usize {
    sh("ip address").matches("metric 147001000").count()
}

#[test]
fn an_address_is_announced_but_never_the_boxs_own_or_its_source() {
    wired(|| {
        let (own, network) = (address::own().unwrap(), network(BOTH));
        for ip in IPS {
            sh(&format!("ip -n client neighbour add {ip} lladdr 02:00:00:00:00:09 dev eth0 nud stale"));
        }
        network.raise().and_then(|()| network.open()).unwrap();
        until("the client knows the new MAC", || {
            IPS.iter().all(|ip| sh(&format!("ip -n client neighbour show {ip}")).contains(MAC))
        });
        // Also when the box's address is the younger one.
        sh("ip address del 192.0.2.1/24 dev eth0; ip address add 192.0.2.1/24 dev eth0");
        assert_eq!((held(), own.len(), &own), (2, 2, &address::own().unwrap()));
        for (any, peer) in [("0.0.0.0:0", "192.0.2.51:9"), ("[::]:0", "[2001:db8::51]:9")] {
            let socket = UdpSocket::bind(any).unwrap();
            socket.connect(peer).unwrap();
            assert!(own.contains(&socket.local_addr().unwrap().ip()));
        }
    });
}

#[test]
fn an_address_that_is_in_use_or_off_the_subnet_is_refused_and_left_alone() {
    wired(|| {
        assert_eq!((network(BOTH).lacks(), network(BOTH).probe()), (None, Ok(())));
        says(network("address=192.0.2.2/24").probe().err(), "another host");
        says(network("address=2001:db8::2/64").probe().err(), "another host");
        says(network("address=198.51.100.5/24").lacks(), "subnet 198.51.100.0/24");
        let own = network("address=192.0.2.1/24");
        says(own.raise().err(), "has the address 192.0.2.1 already");
        own.cut_off().unwrap();
        assert_eq!(address::own().unwrap().len(), 2);
    });
}

#[test]
fn clients_get_no_answer_until_the_export_is_ready() {
    wired(|| {
        let network = network(&format!("{ISCSI} {BOTH}"));
        let refusal = |ip: &str, port| TcpStream::connect((ip, port)).unwrap_err().kind();
        assert_eq!(network.missing_module(), None);
        network.raise().unwrap();
        for ip in IPS {
            assert_eq!(refusal(ip, 3261), ErrorKind::ConnectionRefused);
            let portal = SocketAddr::new(ip.parse::<IpAddr>().unwrap(), 3260);
            let blocked = TcpStream::connect_timeout(&portal, Duration::from_millis(100));
            assert_eq!(blocked.unwrap_err().kind(), ErrorKind::TimedOut);
        }
        assert_eq!(refusal("192.0.2.1", 3260), ErrorKind::ConnectionRefused);
        network.open().unwrap();
        assert_eq!(IPS.map(|ip| refusal(ip, 3260)), [ErrorKind::ConnectionRefused; 2]);
    });
}

#[test]
fn cutting_off_resets_both_ends_of_the_services_connections_only() {
    wired(|| {
        let (network, listener) =
            (network(&format!("{ISCSI} {BOTH}")), TcpListener::bind("[::]:3260").unwrap());
        network.raise().and_then(|()| network.open()).unwrap();
        let [other, served @ ..] = ["192.0.2.1", IPS[0], IPS[1]].map(|ip| {
            let read = ["netns", "exec", "client", "bash", "-c", &format!("cat </dev/tcp/{ip}/3260")];
            (
                Command::new("ip").args(read).stderr(Stdio::null()).spawn().unwrap(),
                listener.accept().unwrap().0,
            )
        });
        network.cut_off().unwrap();
        for (mut client, mut server) in served {
            until("the client exits", || client.try_wait().unwrap().is_some());
            assert_eq!(server.read(&mut [0]).unwrap_err().kind(), ErrorKind::ConnectionAborted);
        }
        assert!(other.1.take_error().unwrap().is_none());
        network.raise().and_then(|()| network.open()).and_then(|()| network.withdraw(false)).unwrap();
        assert_eq!(held(), 0, "a start that was under way cannot bring them back");
    });
}

#[test]
fn a_withdrawn_or_removed_address_returns_and_a_lost_link_is_noticed() {
    wired(|| {
        let network = network(BOTH);
        network.raise().and_then(|()| network.withdraw(true)).and_then(|()| network.open()).unwrap();
        assert_eq!((network.check(), held()), (Ok(()), 0));
        network.withdraw(false).unwrap();
        sh("ip address del 192.0.2.50/32 dev eth0");
        assert_eq!((held(), network.check(), held()), (1, Ok(()), 2));
        sh("ip -n client link set eth0 down");
        until("the link is down", || network.check() == Err("the link on eth0 is down".to_owned()));
        says(network.lacks(), "lacks a link on eth0");
        sh("ip address del 192.0.2.50/32 dev eth0");
        says(network.check().err(), "removed the address 192.0.2.50");
    });
}
