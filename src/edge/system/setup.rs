//! Looks at the system around holdfast: host name, memory, MTUs, speeds of links, the next kernel and DRBD module, LVM's filters.
//!
//! What must not go in: what is wrong with any of it (core/status/setup.rs).

pub(super) mod foreign;

use std::{
    collections::BTreeMap,
    fs, io,
    net::IpAddr,
    path::Path,
    sync::{
        Arc,
        mpsc::{RecvTimeoutError, Sender, channel},
    },
    thread,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use holdfast_model::drbd::DrbdVersion;
use holdfast_model::report::setup::{Kernel, LOOK_EVERY_S, Setup, has_thin_fault};
use holdfast_model::values::size::Size;

use crate::run::{Cmd, Programs, Tool, find, run};

const DEADLINE: Duration = Duration::from_secs(20);
/// What every Ethernet passes, in bytes.
const PLAIN_MTU: u32 = 1_500;
/// One of these is there where libvirt, Proxmox, Xen, Ganeti or Incus runs guests. The folder /etc/xen comes
/// with drbd-utils.
const HYPERVISORS: [&str; 5] =
    ["/etc/libvirt/qemu", "/var/lib/pve-cluster", "/etc/xen/xl.conf", "/var/lib/ganeti", "/var/lib/incus"];

/// Starts a thread that looks now, once a minute and at each message to the returned channel, until `tell` answers
/// false or the channel is dropped. Fails if no thread can be created.
pub fn follow(
    programs: Arc<Programs>,
    tell: impl Fn(Setup) -> bool + Send + 'static,
) -> io::Result<Sender<()>> {
    let (wake, woken) = channel();
    let again = move || {
        while tell(look(&programs))
            && woken.recv_timeout(Duration::from_secs(LOOK_EVERY_S)) != Err(RecvTimeoutError::Disconnected)
        {
        }
    };
    thread::Builder::new().name("setup".to_owned()).spawn(again).map(|_| wake)
}

fn look(programs: &Programs) -> Setup {
    let root = Path::new("/");
    // Never recorded: `drbdsetup show` prints secrets.
    let ask = |tool, words: &[&str]| {
        let said = run(&Cmd::new(programs.path(tool), DEADLINE).args(words.iter().copied()));
        said.inspect_err(|error| log::debug!("{error}")).ok().map(|output| output.stdout)
    };
    let filters =
        ["lvmconfig", "--type", "full", "devices/global_filter", "devices/filter", "devices/use_devicesfile"];
    let has_list = Path::new("/etc/lvm/devices/system.devices").exists();
    Setup {
        host_name: host_name(),
        large_mtus: by_address(|dir| number(&dir.join("mtu")).filter(|mtu| *mtu > PLAIN_MTU)),
        links_mbit: by_address(speed_mbit),
        memory: nix::sys::sysinfo::sysinfo().ok().map(|system| Size(system.ram_total())),
        has_thin_fault: nix::sys::utsname::uname()
            .is_ok_and(|it| has_thin_fault(&it.version().to_string_lossy())),
        next_kernel: next_kernel(root),
        unloaded_drbd: installed_drbd().and_then(|modinfo| unloaded_drbd(root, &modinfo)),
        lvm_sees_guests: HYPERVISORS.iter().any(|path| Path::new(path).exists())
            && ask(Tool::Lvm, &filters).is_some_and(|said| !hides_drbd(&said, has_list)),
        drbd_utils: drbd_utils(programs),
        lacks_block_size: ask(Tool::Drbdsetup, &["xml-help", "new-minor"])
            .is_some_and(|said| !said.contains("block-size")),
        foreign: foreign::look(root, || ask(Tool::Drbdsetup, &["show", "all"]).unwrap_or_default()),
        at_s: SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs()),
    }
}

/// The version of drbd-utils; None where it cannot be told.
pub fn drbd_utils(programs: &Programs) -> Option<DrbdVersion> {
    let said = run(&Cmd::new(programs.path(Tool::Drbdadm), DEADLINE).arg("--version"));
    DrbdVersion::parse_utils(&said.inspect_err(|error| log::debug!("{error}")).ok()?.stdout)
}

/// The kernel's host name; empty where it cannot be told.
pub fn host_name() -> String {
    nix::unistd::gethostname().unwrap_or_default().to_string_lossy().into_owned()
}

/// What `read` finds in the folder that sysfs has for the interface of each address.
fn by_address(read: impl Fn(&Path) -> Option<u32>) -> BTreeMap<IpAddr, u32> {
    let all = nix::ifaddrs::getifaddrs().into_iter().flatten().filter_map(|interface| {
        let address = interface.address?;
        let v4 = address.as_sockaddr_in().map(|a| IpAddr::from(a.ip()));
        let ip = v4.or_else(|| address.as_sockaddr_in6().map(|a| IpAddr::from(a.ip())))?;
        Some((ip, read(&Path::new("/sys/class/net").join(interface.interface_name))?))
    });
    let assigned = super::address::all().unwrap_or_default();
    let is_served = |ip: &IpAddr| assigned.iter().any(|one| one.ip == *ip && one.service.is_some());
    all.filter(|(ip, _)| !ip.is_loopback() && !is_served(ip)).collect()
}

fn number(file: &Path) -> Option<u32> {
    fs::read_to_string(file).ok()?.trim().parse().ok()
}

/// Of the slowest card below it that has a link. A bond would tell the sum, which no connection gets, and a
/// bridge what its guests' ports make up.
fn speed_mbit(dir: &Path) -> Option<u32> {
    if dir.join("device").exists() {
        return number(&dir.join("speed"));
    }
    let entries = fs::read_dir(dir).ok()?.flatten();
    let below = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with("lower_"));
    below.filter_map(|entry| speed_mbit(&entry.path())).min()
}

/// The one with the highest version in /boot. Only DRBD 9 has its transport in a module of its own.
fn next_kernel(root: &Path) -> Option<Kernel> {
    let files = fs::read_dir(root.join("boot")).ok()?.flatten();
    let releases =
        files.filter_map(|file| Some(file.file_name().to_str()?.strip_prefix("vmlinuz-")?.to_owned()));
    let numbers = |release: &String| -> Vec<u64> {
        release.split(|c: char| !c.is_ascii_digit()).filter_map(|digits| digits.parse().ok()).collect()
    };
    let release = releases.max_by_key(numbers)?;
    let dir = root.join("lib/modules").join(&release);
    let loadable = fs::read_to_string(dir.join("modules.dep")).ok()?;
    let built_in = fs::read_to_string(dir.join("modules.builtin")).unwrap_or_default();
    let has = |module: &str| {
        let mut files = loadable.lines().filter_map(|line| Some(line.split_once(':')?.0));
        built_in.contains(module) || files.any(|file| file.contains(module) && dir.join(file).exists())
    };
    let drbd = has("/drbd.ko").then(|| if has("/drbd_transport_tcp.ko") { 9 } else { 8 });
    Some(Kernel { release, drbd })
}

/// What modinfo(8) says of the module that the running kernel would load now.
fn installed_drbd() -> Option<String> {
    Some(run(&Cmd::new(find("modinfo")?, DEADLINE).arg("drbd")).ok()?.stdout)
}

/// See [`Setup::unloaded_drbd`]. `srcversion` is a checksum of a module's source.
fn unloaded_drbd(root: &Path, modinfo: &str) -> Option<String> {
    let installed = |field: &str| {
        modinfo.lines().find_map(|line| Some(line.strip_prefix(field)?.strip_prefix(':')?.trim()))
    };
    let differs = |field: &str| {
        let loaded = fs::read_to_string(root.join("sys/module/drbd").join(field)).ok();
        loaded.zip(installed(field)).is_some_and(|(loaded, installed)| loaded.trim() != installed)
    };
    installed("version").filter(|_| differs("version") || differs("srcversion")).map(str::to_owned)
}

/// By what lvmconfig says: a filter rejects DRBD's devices, or all that it does not name, before it accepts
/// everything; or LVM goes by its list of devices.
fn hides_drbd(said: &str, has_list: bool) -> bool {
    let rejects = |line: &str| {
        let mut patterns = line.split('"').skip(1).step_by(2);
        let is_all = |pattern: &str| {
            matches!(pattern.get(2..pattern.len().saturating_sub(1)), Some(".*" | ".*/" | "/dev/.*"))
        };
        patterns
            .find(|pattern| pattern.contains("drbd") || is_all(pattern))
            .is_some_and(|first| first.starts_with('r'))
    };
    said.lines().any(|line| rejects(line) || has_list && line.trim() == "use_devicesfile=1")
}

#[cfg(test)]
mod tests {
    use holdfast_model::drbd::foreign::Foreign;

    use super::*;

    /// What `look` finds in a root directory with these files.
    fn within<T>(files: &[(&str, &str)], look: impl Fn(&Path) -> T) -> T {
        let temp = tempfile::tempdir().unwrap();
        let root = temp.path();
        for (path, text) in files {
            fs::create_dir_all(root.join(path).parent().unwrap()).unwrap();
            fs::write(root.join(path), text).unwrap();
        }
        look(root)
    }

    #[test]
    fn the_newest_kernel_tells_its_drbd() {
        for (listed, drbd) in [
            ("a/drbd.ko.xz: a/lru_cache.ko\n", Some(8)),
            ("a/drbd.ko.xz:\na/drbd_transport_tcp.ko: a/drbd.ko.xz\n", Some(9)),
            ("moved/drbd.ko:\n", None),
        ] {
            let files = [
                ("boot/vmlinuz-6.1.0-9", ""),
                ("boot/vmlinuz-6.1.0-10", ""),
                ("lib/modules/6.1.0-10/modules.dep", listed),
                ("lib/modules/6.1.0-10/a/drbd.ko.xz", ""),
                ("lib/modules/6.1.0-10/a/drbd_transport_tcp.ko", ""),
            ];
            assert_eq!(within(&files, next_kernel), Some(Kernel { release: "6.1.0-10".to_owned(), drbd }));
        }
    }

    #[test]
    fn an_installed_module_is_reported_if_its_version_or_source_differs() {
        let loaded = [("sys/module/drbd/version", "9.3.2\n"), ("sys/module/drbd/srcversion", "AB12\n")];
        for (version, source, reported) in
            [("9.3.2", "AB12", None), ("9.3.3", "CD34", Some("9.3.3")), ("9.3.2", "CD34", Some("9.3.2"))]
        {
            let modinfo =
                format!("srcversion:     {source}\nversion:        {version}\nvermagic:       6.1.0\n");
            assert_eq!(within(&loaded, |root| unloaded_drbd(root, &modinfo)).as_deref(), reported);
            assert_eq!(within(&[], |root| unloaded_drbd(root, &modinfo)), None, "none is loaded");
        }
    }

    #[test]
    fn a_link_is_as_fast_as_the_slowest_card_below_it() {
        let files = [
            ("br0/speed", "10000\n"),
            ("br0/lower_tap0/speed", "10\n"),
            ("br0/lower_bond0/speed", "3500\n"),
            ("br0/lower_bond0/lower_eth0/device", ""),
            ("br0/lower_bond0/lower_eth0/speed", "1000\n"),
            ("br0/lower_bond0/lower_eth1/device", ""),
            ("br0/lower_bond0/lower_eth1/speed", "2500\n"),
            ("virtio/device", ""),
            ("virtio/speed", "-1\n"),
            ("wg0/mtu", "1420\n"),
        ];
        let speeds = |root: &Path| ["br0", "virtio", "wg0"].map(|name| speed_mbit(&root.join(name)));
        assert_eq!(within(&files, speeds), [Some(1_000), None, None]);
    }

    #[test]
    fn a_filter_counts_if_it_rejects_drbd_first() {
        for (said, hides) in [
            (r#"global_filter=["a|.*|"]"#, false),
            (r#"global_filter=["r|/dev/zd.*|"]"#, false),
            (r#"global_filter=["a|.*|","r|^/dev/drbd|"]"#, false),
            (r#"global_filter="r|^/dev/drbd|""#, true),
            (r#"filter=["a|^/dev/sd|","r|.*|"]"#, true),
            ("use_devicesfile=1", true),
        ] {
            assert_eq!(hides_drbd(said, true), hides, "{said}");
        }
        assert!(!hides_drbd("use_devicesfile=1", false));
    }

    #[test]
    fn what_others_have_is_found_in_included_files_in_the_kernel_and_at_ports() {
        let ours = "# Made by holdfast\nresource \"db\" { device minor 1000; address 10.0.0.1:7000; }\n";
        let files = [
            ("etc/drbd.conf", "include \"drbd.d/*.res\";"),
            ("etc/drbd.d/db.res", ours),
            ("etc/drbd.d/more.res", "include \"/var/lib/linstor.d/*.res\"; include \"../drbd.conf\";"),
            ("var/lib/linstor.d/v1.res", include_str!("../../../tests/fixtures/linstor/v1.res")),
            ("var/lib/linstor.d/v9.old", "resource v9 { device minor 1009; }"),
            ("var/lib/linstor.d/v8.res.reserved", "resource v8 { device minor 1008; }"),
            ("sys/block/drbd1000/size", ""),
            ("sys/block/drbd1002/size", ""),
            (
                "proc/net/tcp",
                "0: 00000000:1B58 00000000:0000 0A 0:0 0:0 0 0 0 1\n1: 00000000:1B5B 00000000:0000 0A 0:0 0:0 0 0 0 2\n\
                 2: 00000000:1B5C 0100007F:0016 01 0:0 0:0 0 0 0 3",
            ),
        ];
        let kernel = || format!("{ours}resource r2 {{ device minor 1002; address 10.0.0.1:7002; }}");
        let names = ["more", "r2", "v1"].map(str::to_owned).into();
        let all = Foreign { names, minors: [1001, 1002, 1008].into(), ports: [7001, 7002, 7003].into() };
        assert_eq!(within(&files, |root| foreign::look(root, kernel)), all);
    }
}
