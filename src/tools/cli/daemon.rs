//! `holdfast daemon`: checks what has to be there, starts every edge, and runs the loop.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
    path::Path,
    sync::{
        Arc,
        mpsc::{Sender, SyncSender, sync_channel},
    },
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use holdfast_core::{
    node::{
        Facts, Input, Node,
        priority::Priority::{Bulk, Cluster},
    },
    world::shown::Shown,
};
use holdfast_daemon::{
    event_loop::{
        Daemon, Edges, batches,
        cluster_store::ClusterStore,
        event::Event,
        monitor::{self, Notes},
        nice,
        observers::Observers,
        sink::Sink,
        vouches,
    },
    fuse::Mounted,
    host::{Host, RealHost},
    own_store::{self, Local},
    socket::{self, Socket},
};
use holdfast_edge::{
    disks::udev::{Heard, Monitor},
    drbd::{
        self,
        events::{EventStream, StreamEvent},
        fence_socket::{self, FenceSocket},
        meta::Meta,
        sampler::Sampler,
    },
    log::Seldom,
    peer::{
        Links,
        connection::Connection,
        types::{LinkKeys, PeerEvent},
    },
    run::{Programs, Recording, Tool, wait_for_commands},
    store::{StoreEvent, StoreThread},
    system::{mounts, setup, systemd::Systemd},
    transfer::Transfers,
};
use holdfast_model::{
    drbd::{
        DrbdVersion,
        numbers::PEER_PORT,
        versions::{SILENT_CLIENTS, UTILS_WITH_SILENT_CLIENTS},
    },
    report::{Known, Report, setup::Setup},
    step::StepError,
    util::hex,
};
use signal_hook::{
    consts::{SIGINT, SIGTERM, SIGUSR1},
    iterator::Signals,
};

use super::{Failure, Global, Outcome, fail, grammar, network};

/// Events that may wait for the loop: who posts more waits.
const EVENTS: usize = 1_024;

/// Held open by every command: see `edge::run::wait_for_commands`.
const COMMANDS: &str = "/run/holdfast/commands";
/// LVM and DRBD take seconds. Who takes longer may be wedged, and the box must not stay without a daemon for
/// that.
const COMMANDS_WITHIN: Duration = Duration::from_secs(20);

/// Runs until SIGTERM or SIGINT.
pub(super) fn run(args: &Global, options: &grammar::Daemon) -> Outcome {
    holdfast_edge::log::start(options.debug);
    network::check_root()?;
    network::check_kernel("/dev/fuse", "fuse", "it is in Debian's kernel")?;
    let programs = Programs::resolve()?;
    let version = network::check_drbd()?;
    let recording = options.record.as_deref().map(Recording::open).transpose()?;
    if options.detach {
        // Before any thread exists. Without its user and group options: see Cargo.toml.
        daemonize::Daemonize::new().working_directory("/").umask(0o022).start()?;
    }
    // Debian's kernel gives huge pages to every heap. Of the daemon's and of its store's, which inherits
    // this, three quarters would hold nothing.
    if let Err(error) = nix::sys::prctl::set_thp_disable(true) {
        log::warn!("it may use 30 MiB of extra memory, because huge pages cannot be disabled: {error}");
    }
    let programs = match recording {
        Some(recording) => programs.recorded_by(recording.start()?),
        None => programs,
    };
    let (events, queue) = sync_channel(EVENTS);
    // Its lock comes first: of two daemons the second ends here.
    let (store, local, note) = nice::run(Cluster, || open_local(args, &events))?;
    let (held, ended) = wait_for_commands(Path::new(COMMANDS), COMMANDS_WITHIN)?;
    if !ended {
        log::warn!("commands of the previous daemon are still running after {} s", COMMANDS_WITHIN.as_secs());
    }
    let programs = Arc::new(programs.holding(Some(held)));
    let report = first_report(version, setup::drbd_utils(&programs));
    let mut node = Node::new(local.identity.name.clone(), local.intent.clone(), local.founding, report, 0);
    node.remember_votes(local.votes.clone());
    node.remember_missed_writes(local.missed_writes.clone());
    node.remember_alone(local.alone.clone());
    node.remember_vouches(vouches::path().as_deref().map(vouches::read).unwrap_or_default());
    note.into_iter().for_each(|line| node.note(line));
    let (edges, _kept) = start_edges(args, &programs, version, store, &local, &node, &events)?;
    let to_loop = events.clone();
    let look_again = setup::follow(programs, move |setup| {
        to_loop.send(Event::Node(Input::Facts(Facts::Setup(setup)))).is_ok()
    })?;
    let to_loop = events.clone();
    mounts::follow(move || to_loop.send(Event::MountsChanged).is_ok())?;
    follow_signals(events, look_again)?;
    log::info!("holdfast {} runs as {}", env!("CARGO_PKG_VERSION"), local.identity.name);
    let mut systemd = Systemd::at(std::env::var_os("NOTIFY_SOCKET").as_deref());
    nice::run(Cluster, || Daemon::new(node, edges, &local, args.state_dir()).run(&queue, || systemd.alive()));
    log::info!("holdfast ends; volumes stay available");
    Ok(())
}

/// Opens the box's store and reads it; its thread then belongs to the loop. If it had to be rebuilt, a line
/// says so.
fn open_local(
    args: &Global,
    events: &SyncSender<Event>,
) -> Result<(StoreThread, Local, Option<String>), Failure> {
    let dir = own_store::store_dir(args.state_dir());
    if !dir.exists() && !own_store::identity_dir(args.state_dir()).exists() {
        return Err(own_store::LocalError::NoCluster.into());
    }
    let (opened, wait) = sync_channel(1);
    let events = events.clone();
    let store = StoreThread::start(dir, own_store::OWN_CARE, move |event| match event {
        StoreEvent::Opened(result) => drop(opened.send(result)),
        other @ (StoreEvent::Committed { .. } | StoreEvent::Exported(_)) => {
            drop(events.send(Event::Local(other)))
        }
    })?;
    let (records, rebuilt) = wait.recv()?.map_err(|error| own_store::lost(args.state_dir(), error))?;
    let note = rebuilt.as_ref().map(own_store::rebuilt_line);
    note.iter().for_each(|line| log::warn!("{line}"));
    Ok((store, own_store::read_own(args.state_dir(), &records)?, note))
}

fn first_report(version: DrbdVersion, drbd_utils: Option<DrbdVersion>) -> Report {
    let kernel = nix::sys::utsname::uname();
    Report {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        level: holdfast_model::level::CURRENT,
        kernel: kernel.map_or_else(|_| String::new(), |u| u.release().to_string_lossy().into_owned()),
        drbd_version: Some(version),
        silent_clients: version.has(&SILENT_CLIENTS) && drbd_utils >= Some(UTILS_WITH_SILENT_CLIENTS),
        setup: Some(Setup { host_name: setup::host_name(), drbd_utils, ..Setup::default() }.into()),
        since_s: SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |d| d.as_secs()),
        ..Report::default()
    }
}

fn start_edges(
    args: &Global,
    programs: &Arc<Programs>,
    version: DrbdVersion,
    store: StoreThread,
    local: &Local,
    node: &Node,
    events: &SyncSender<Event>,
) -> Result<(Edges, (EventStream, Monitor, FenceSocket)), Failure> {
    let drbd = nice::run(Cluster, || follow_drbd(programs, version, events))?;
    let to_loop = events.clone();
    let udev = Monitor::start(move |heard| drop(to_loop.send(Event::DisksChanged(heard))))?;
    let meta = nice::run(Cluster, || {
        ClusterStore::start(Meta::new(Arc::clone(programs)), local.rebuilt.clone(), events.clone())
    })?;
    let to_loop = events.clone();
    let tell = move |progress| drop(to_loop.send(Event::Node(Input::Fetching(progress))));
    let transfers = Arc::new(Transfers::new(Arc::clone(programs), tell));
    let links = nice::run(Cluster, || start_links(local, events, Arc::clone(&transfers)))?;
    transfers.call_with(links.dialer());
    let to_loop = events.clone();
    links.probe(move |found| drop(to_loop.send(Event::Node(Input::Facts(Facts::OnlySmall(found))))))?;
    let (monitor, notes) = Notes::channel();
    let sink = Sink(events.clone(), monitor.clone());
    let view = Arc::new(Shown::default().of(node.view()));
    let socket = Socket::listen(Path::new(socket::PATH), Arc::clone(&view), sink.clone())?;
    let tree = Mounted::mount(args.own_mount(), view, sink)?;
    let sampler = Sampler::new(drbd::Drbd::new(Arc::clone(programs)));
    monitor::start(args.state_dir().to_owned(), tree.viewer(), sampler, notes, events.clone())?;
    let (to_loop, of_services) = (events.clone(), events.clone());
    let host = RealHost::new(Arc::clone(programs))
        .transferring(transfers)
        .watching_services(move || drop(of_services.send(Event::ServicesChanged)))
        .telling(move || drop(to_loop.send(Event::DisksChanged(Heard::OtherDisks))));
    host.recover();
    let host: Arc<dyn Host> = Arc::new(host);
    let observers = Observers::start(&host, events)?;
    let fence = nice::run(Cluster, || listen_to_kernel(events))?;
    let edges = Edges {
        recounts: batches::recounts(Arc::clone(&host))?,
        link_checks: batches::link_checks(Arc::clone(&host))?,
        host,
        observers,
        vouches: nice::run(Cluster, || vouches::start(vouches::path()))?,
        links,
        tree,
        socket,
        meta,
        local: store,
        monitor,
        events: events.clone(),
    };
    Ok((edges, (drbd, udev, fence)))
}

/// A loop whose channel is full does not answer in time anyway: a question is never waited with.
fn listen_to_kernel(events: &SyncSender<Event>) -> Result<FenceSocket, Failure> {
    let events = events.clone();
    let posted = move |request| events.try_send(Event::FencePeer(request)).is_ok();
    FenceSocket::listen(Path::new(fence_socket::SOCKET), posted)
        .map_err(|error| Failure::new(format!("{}: {error}", fence_socket::SOCKET)))
}

fn follow_drbd(
    programs: &Programs,
    version: DrbdVersion,
    events: &SyncSender<Event>,
) -> Result<EventStream, Failure> {
    let events = events.clone();
    let (recorder, drbdsetup) = (programs.recorder().cloned(), programs.path(Tool::Drbdsetup));
    let stream = EventStream::recorded_by(recorder, drbdsetup, version, move |event| {
        let facts = match event {
            StreamEvent::Facts(all) => Facts::Drbd(Known::Known(all)),
            StreamEvent::Changed(name, resource) => Facts::Resource(name, resource),
            StreamEvent::Lost(why) => {
                log::warn!("DRBD's events are no longer being received: {why}");
                Facts::Drbd(Known::Unknown(why))
            }
        };
        drop(events.send(Event::Node(Input::Facts(facts))));
    })?;
    Ok(stream)
}

fn start_links(
    local: &Local,
    events: &SyncSender<Event>,
    transfers: Arc<Transfers>,
) -> Result<Links, Failure> {
    let known = local.intent.members.get(&local.identity.name).map(|me| me.public_key.as_str());
    let me = local.identity.keys(known).into_iter().next();
    let (Some(cluster), Some(me)) = (&local.intent.cluster, me) else {
        return fail("this box's local store holds no keys; join the cluster again");
    };
    let Some(psk) = hex::key(&cluster.link_key) else {
        return fail("this box's local store holds no cluster key; join the cluster again");
    };
    let keys = LinkKeys { me, psk, cluster: cluster.id.clone() };
    // Where IPv6 is switched off, there is no address for both.
    let any: IpAddr = match UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0)) {
        Ok(_) => Ipv6Addr::UNSPECIFIED.into(),
        Err(_) => Ipv4Addr::UNSPECIFIED.into(),
    };
    let listen = SocketAddr::new(any, PEER_PORT);
    let events = events.clone();
    let refused = Seldom::default();
    let on_event = move |event| {
        let serve = |name: &str, connection| nice::run(Bulk, || transfers.serve(name, connection));
        if let Some(event) = peer_event(event, &refused, serve) {
            drop(events.send(event));
        }
    };
    Ok(Links::start(listen, keys, local.identity.name.to_string(), on_event)?)
}

/// What a link says, as an event; nonsense is logged and dropped. It is read here, in the thread of its
/// connection, and the loop has nothing to do with it. That thread also stays to `serve` a transfer.
fn peer_event(
    event: PeerEvent,
    refused: &Seldom,
    serve: impl FnOnce(&str, Connection) -> Result<(), StepError>,
) -> Option<Event> {
    let named = |name: String| holdfast_model::values::names::BoxName::new(name).ok();
    Some(Event::Node(match event {
        PeerEvent::Up(name, address) => {
            log::info!("link to {name} at {address} is up");
            Input::LinkUp(named(name)?)
        }
        PeerEvent::Down(name, why) => {
            log::warn!("link to {name} is down: {why}");
            Input::LinkDown(named(name)?)
        }
        PeerEvent::Unwelcome(name, why) => Input::Unwelcome(named(name)?, why),
        PeerEvent::Message(name, bytes) => match serde_json::from_slice(&bytes) {
            Ok(message) => Input::Message(named(name)?, message),
            Err(error) => {
                if let Ok(news) = serde_json::from_slice(&bytes) {
                    return Some(Event::News(news));
                }
                refused.warn(&format!("{name} sent an invalid message: {error}"));
                return None;
            }
        },
        PeerEvent::Transfer(name, connection) => {
            if let Err(error) = serve(&name, *connection) {
                refused.warn(&format!("a transfer to {name} has failed: {error}"));
            }
            return None;
        }
        PeerEvent::Join(request) => match serde_json::from_slice(&request.message) {
            Ok(ask) => return Some(Event::Join(request, ask)),
            Err(error) => {
                refused.warn(&format!(
                    "a newcomer at {} sent an invalid join request: {error}",
                    request.address
                ));
                return None;
            }
        },
        PeerEvent::Refused(line) => {
            refused.warn(&line);
            return None;
        }
    }))
}

/// SIGUSR1 says that another program has changed storage or DRBD's configuration.
fn follow_signals(events: SyncSender<Event>, setup: Sender<()>) -> Outcome {
    let mut signals = Signals::new([SIGTERM, SIGINT, SIGUSR1])?;
    std::thread::Builder::new().name("signals".to_owned()).spawn(move || {
        for signal in signals.forever() {
            if signal == SIGUSR1 {
                let _ = setup.send(());
                drop(events.send(Event::DisksChanged(Heard::OtherDisks)));
            } else {
                drop(events.send(Event::Stop));
            }
        }
    })?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use holdfast_edge::peer::types::JoinRequest;

    use super::*;

    #[test]
    fn a_newcomers_nonsense_never_reaches_the_loop() {
        let (answer, answered) = sync_channel(1);
        let (message, address) =
            (vec![b' '; 1 << 20], SocketAddr::new(Ipv4Addr::LOCALHOST.into(), PEER_PORT));
        let request = JoinRequest { message, public_key: [1; 32], secret: [2; 32], address, answer };
        assert!(peer_event(PeerEvent::Join(request), &Seldom::default(), |_, _| Ok(())).is_none());
        assert!(answered.recv().is_err(), "it is sent away");
    }
}
