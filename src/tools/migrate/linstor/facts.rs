//! What a box has of LINSTOR now. The controller is stopped during the import, so its view of states is not used.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_model::{drbd::foreign::RESERVED, values::size::Size};

use super::boxes::word;

/// Where satellites write their `.res` files.
const FILES: &str = "/var/lib/linstor.d";
/// With token authentication, each satellite keeps a token here. LINSTOR's clients then send it, and Proxmox's plugin uses only HTTPS.
pub const TOKEN: &str = "/var/lib/linstor.d/auth.json";
pub const SATELLITE: &str = "linstor-satellite";
pub const CONTROLLER: &str = "linstor-controller";

/// Prints DRBD's state, for [`Facts::parse`].
pub const DRBD: &str = "drbdsetup events2 --now --statistics
    grep -sH . /sys/block/drbd*/queue/logical_block_size || true";

/// Prints all facts, for [`Facts::parse`].
pub fn script() -> String {
    format!(
        r#"for unit in drbd-reactor {CONTROLLER} {SATELLITE}; do
            echo unit $unit $(systemctl show -P LoadState $unit) $(systemctl show -P ActiveState $unit)
        done
        printf 'file %s\n' {FILES}/*
        lvm lvs --noheadings --units b --nosuffix -o lv_size,lv_full_name,pool_lv
        [ ! -e /sys/module/zfs ] || zfs list -Hp -t volume,snapshot -o volsize,name
        {DRBD}"#
    )
}

/// The shell words for a resource's file, and for the same file while it is set aside.
pub fn files_of(name: &str) -> [String; 2] {
    ["", RESERVED].map(|suffix| word(&format!("{FILES}/{name}.res{suffix}")))
}

/// A line of `drbdsetup events2`: its fields, with the object's kind under the empty key.
pub struct Object(BTreeMap<String, String>);

impl Object {
    pub fn get(&self, key: &str) -> &str {
        self.0.get(key).map_or("", String::as_str)
    }
}

#[derive(Default)]
pub struct Facts {
    /// The installed units that could restart a resource, and whether each runs.
    pub units: BTreeMap<String, bool>,
    /// `VG/LV`, zvols and their snapshots. A thin LV also has its pool's name.
    pub devices: BTreeMap<String, (Size, Option<String>)>,
    files: BTreeSet<String>,
    /// By resource.
    drbd: BTreeMap<String, Vec<Object>>,
    /// By minor.
    sector_bytes: BTreeMap<String, u32>,
}

impl Facts {
    pub fn parse(text: &str) -> Self {
        let mut facts = Self::default();
        for line in text.lines() {
            match Vec::from_iter(line.split_whitespace())[..] {
                ["unit", name, "loaded" | "masked", state] => {
                    facts.units.insert(name.to_owned(), !["inactive", "failed"].contains(&state));
                }
                ["file", path] => drop(facts.files.insert(path.to_owned())),
                ["exists", kind, ref fields @ ..] => {
                    let fields = fields.iter().filter_map(|field| field.split_once(':')).chain([("", kind)]);
                    let object =
                        Object(fields.map(|(key, value)| (key.to_owned(), value.to_owned())).collect());
                    facts.drbd.entry(object.get("name").to_owned()).or_default().push(object);
                }
                [bytes, path, ref pool @ ..] => {
                    let pool = pool.first().map(ToString::to_string);
                    facts.devices.extend(bytes.parse().map(|bytes| (path.to_owned(), (Size(bytes), pool))));
                }
                _ => facts.sector_bytes.extend(sector_line(line)),
            }
        }
        facts
    }

    pub fn has_file(&self, name: &str) -> bool {
        self.files.contains(&format!("{FILES}/{name}.res"))
    }

    pub fn has_token(&self) -> bool {
        self.files.contains(TOKEN)
    }

    pub fn is_set_aside(&self, name: &str) -> bool {
        self.files.contains(&format!("{FILES}/{name}.res{RESERVED}"))
    }

    pub fn objects(&self, name: &str, kind: &str) -> impl Iterator<Item = &Object> {
        self.drbd.get(name).into_iter().flatten().filter(move |object| object.get("") == kind)
    }

    pub fn is_up(&self, name: &str) -> bool {
        self.drbd.contains_key(name)
    }

    /// drbd-utils 9.22 does not report a reader. DRBD then refuses to stop the resource.
    pub fn is_in_use(&self, name: &str) -> bool {
        self.objects(name, "resource").any(|it| it.get("role") != "Secondary")
            || self.objects(name, "device").any(|it| it.get("open") == "yes")
    }

    /// The sector size of each device of a running resource.
    pub fn sectors(&self, name: &str) -> Vec<u32> {
        self.objects(name, "device")
            .filter_map(|it| self.sector_bytes.get(it.get("minor")).copied())
            .collect()
    }
}

fn sector_line(line: &str) -> Option<(String, u32)> {
    let (minor, bytes) = line.strip_prefix("/sys/block/drbd")?.split_once("/queue/logical_block_size:")?;
    Some((minor.to_owned(), bytes.parse().ok()?))
}
