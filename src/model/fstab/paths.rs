//! Paths as text: without their symbolic links, and as names of units.

/// The tree. Links in it are never followed: its own daemon would have to answer.
pub const TREE: &str = "/cluster";

/// So many links are followed at most, as by the kernel.
const LINKS_MAX: usize = 40;

const UNIT_TYPES: [&str; 11] = [
    "service",
    "socket",
    "target",
    "device",
    "mount",
    "automount",
    "swap",
    "timer",
    "path",
    "slice",
    "scope",
];

/// Gives the target of a symbolic link, and None for any other path.
pub type Links<'a> = &'a dyn Fn(&str) -> Option<String>;

/// The absolute path without symbolic links, `.`, `..` and spare slashes; and the links that were followed.
pub fn resolve(path: &str, links: Links<'_>) -> (String, Vec<String>) {
    let parts = |path: &str| -> Vec<String> { path.rsplit('/').map(str::to_owned).collect() };
    let (mut done, mut rest, mut passed) = (String::new(), parts(path), Vec::new());
    while let Some(part) = rest.pop() {
        if part == ".." {
            done.truncate(done.rfind('/').unwrap_or_default());
        }
        if ["", ".", ".."].contains(&part.as_str()) {
            continue;
        }

        let next = format!("{done}/{part}");
        let may_follow = !is_within(&next, TREE) && passed.len() < LINKS_MAX;
        match may_follow.then(|| links(&next)).flatten() {
            Some(target) => {
                if target.starts_with('/') {
                    done.clear();
                }
                rest.extend(parts(&target));
                passed.push(next);
            }
            None => done = next,
        }
    }
    (if done.is_empty() { "/".to_owned() } else { done }, passed)
}

/// The path is `dir`, or lies below it. Both are resolved.
pub fn is_within(path: &str, dir: &str) -> bool {
    path.strip_prefix(dir).is_some_and(|rest| rest.is_empty() || rest.starts_with('/') || dir == "/")
}

/// A resolved path and the directories above it, without the root.
pub fn ancestors(path: &str) -> impl Iterator<Item = &str> {
    let all = std::iter::successors(Some(path), |path| Some(path.rsplit_once('/')?.0));
    all.filter(|path| path.len() > 1)
}

/// A path as a part of a unit's name: systemd.unit(5), "String escaping for inclusion in unit names".
pub fn escape(path: &str) -> String {
    let parts: Vec<_> = path.split('/').filter(|part| !part.is_empty() && *part != ".").collect();
    if parts.is_empty() {
        return "-".to_owned();
    }
    let escaped = |(at, byte): (usize, u8)| match byte {
        b'/' => "-".to_owned(),
        b'.' if at == 0 => "\\x2e".to_owned(),
        _ if byte.is_ascii_alphanumeric() || b".:_".contains(&byte) => char::from(byte).to_string(),
        _ => format!("\\x{byte:02x}"),
    };
    parts.join("/").bytes().enumerate().map(escaped).collect()
}

/// The unit of this type for a path, like `srv-db.mount`.
pub fn unit_name(path: &str, kind: &str) -> String {
    format!("{}.{kind}", escape(path))
}

/// The unit that the value of an option like `x-systemd.requires` stands for.
pub fn unit_for(value: &str) -> String {
    if value.starts_with('/') {
        unit_name(value, if is_device_path(value) { "device" } else { "mount" })
    } else if value.rsplit_once('.').is_some_and(|(_, kind)| UNIT_TYPES.contains(&kind)) {
        value.to_owned()
    } else {
        format!("{value}.mount")
    }
}

/// systemd waits for a device unit before it uses this path.
pub fn is_device_path(path: &str) -> bool {
    path.starts_with("/dev/") || path.starts_with("/sys/")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// As `systemd-escape --path` of 252 and 257 says.
    #[test]
    fn paths_are_escaped_as_systemd_does() {
        for (path, name) in [
            ("/", "-"),
            ("//srv//db/", "srv-db"),
            ("/srv/my-web", "srv-my\\x2dweb"),
            ("/.hidden/a.b", "\\x2ehidden-a.b"),
            ("/srv/\u{e9}", "srv-\\xc3\\xa9"),
        ] {
            assert_eq!(escape(path), name);
        }
    }

    #[test]
    fn links_are_followed_as_far_as_the_tree() {
        let links = |path: &str| {
            let target = match path {
                "/dev/holdfast/db" => "../drbd1000",
                "/vols" => "/cluster/volumes",
                "/srv/dev" => "/dev/holdfast/db",
                "/loop" => "loop",
                "/cluster/volumes/db/device" => panic!("the tree was asked"),
                _ => return None,
            };
            Some(target.to_owned())
        };
        for (path, real) in [
            ("/srv/dev", "/dev/drbd1000"),
            ("/vols/db/device", "/cluster/volumes/db/device"),
            ("//srv/./x/../web/", "/srv/web"),
            ("/..", "/"),
            ("/loop", "/loop"),
        ] {
            assert_eq!(resolve(path, &links).0, real);
        }
        assert_eq!(resolve("/srv/dev", &links).1, ["/srv/dev", "/dev/holdfast/db"]);
    }
}
