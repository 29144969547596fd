//! What a write into each file asks for. Names and values are checked for what they are, not for what there
//! is.

use std::collections::BTreeMap;

use holdfast_core::{status, world::view::View};
use holdfast_model::{
    drbd::{bitmaps::Peers, numbers::DEVICES_MAX, options::Options},
    intent::{Checking, FencedBy, Place},
    refusal::{Errno, Refusal, quote},
    storage::{claim_policy::Policy, disk::Disk, wipe::Wipe},
    util::hex,
    values::{
        addresses::{self, ip},
        filesystem::Filesystem,
        labels::{Labels, Spread, Zones},
        names::{BoxName, ClusterName, DiskName, GroupName, PoolName, UnixGroup, VolumeName},
        properties::{Owner, Properties},
        sector_size::SectorSize,
        size::Size,
        token::Token,
        typed::{flag, pairs, words},
    },
    wish::{DeviceChange, KEY_LOST, Or, VolumeChange, WipeOrder, Wish},
};

use super::{
    args::Args,
    read_volume::promotes_by_opening,
    value::{
        invalid, is_off, keyword, or_default, place as parse_place, replicas as parse_replicas, span_or_off,
        with_consent,
    },
};

type Wished = Result<Wish, Refusal>;

const KEYS: &str = "size, devices, peers, replicas, place, pool, group, spread, filesystem and sector-size";
/// A smaller size needs its unit.
const BYTES_LEAST: u64 = 4 << 20;
/// Two boxes that write at once are an exception: a day is enough for any migration.
const TWO_PRIMARIES_MAX_S: u64 = 86_400;

pub fn name(_: &View, _: &Args<'_>, value: &str) -> Wished {
    Ok(Wish::SetClusterName(ClusterName::new(value)?.into()))
}

pub fn preferred_leader(_: &View, _: &Args<'_>, value: &str) -> Wished {
    let name = if value == "auto" { None } else { Some(BoxName::new(value)?) };
    Ok(Wish::SetPreferredLeader(name))
}

pub fn heal_after(_: &View, _: &Args<'_>, value: &str) -> Wished {
    if value == "0" {
        return Err(invalid(
            "\"0\" is not a duration: write never, or 0s to replace an unreachable box's copies immediately"
                .to_owned(),
        ));
    }
    Ok(Wish::SetHealAfter(span_or_off(value, "never")?))
}

pub fn trash_keep(_: &View, _: &Args<'_>, value: &str) -> Wished {
    // Never to keep, or never to delete? A wrong guess would empty the trash.
    let seconds = span_or_off(value, "0s")?.ok_or_else(|| {
        invalid(format!(
            "{} is not a duration: write one like 365d to keep removed volumes, or 0s to empty and disable \
             the trash",
            quote(value)
        ))
    })?;
    Ok(Wish::SetTrashKeep(seconds))
}

pub fn takeover(_: &View, _: &Args<'_>, value: &str) -> Wished {
    Ok(Wish::TakeOver(BoxName::new(value)?))
}

pub fn continue_without(view: &View, _: &Args<'_>, value: &str) -> Wished {
    if value == "none" && !view.intent.members.contains_key(value) {
        return Ok(Wish::SetProperties(Owner::Cluster, Properties::default()));
    }
    Ok(Wish::ContinueWithout(BoxName::new(value)?))
}

pub fn fencing(_: &View, _: &Args<'_>, value: &str) -> Wished {
    let by = FencedBy::ALL.into_iter().find(|by| by.as_str() == value);
    let refusal =
        || invalid(format!("{} is not a kind of fencing: write internal, external or none", quote(value)));
    by.map(Wish::SetFencing).ok_or_else(refusal)
}

pub fn token(_: &View, _: &Args<'_>, value: &str) -> Wished {
    if value == "new" {
        return Ok(Wish::SetToken(None));
    }
    let token = Token::parse(value).map_err(|error| {
        // Not quoted: everyone may read the errors, and most of a token may be in it.
        Refusal::new(Errno::Invalid, format!("what was written is neither \"new\" nor a token: {error}"))
    })?;
    Ok(Wish::SetToken(Some(hex::encode(token.secret))))
}

fn change(view: &View, args: &Args<'_>, changes: &[(&str, &str)]) -> Wished {
    let mut change = VolumeChange::default();
    for (key, value) in changes {
        set(view, args, &mut change, key, value)?;
    }
    Ok(Wish::ChangeVolume(VolumeName::new(args.volume)?, change))
}

fn set(
    view: &View,
    args: &Args<'_>,
    change: &mut VolumeChange,
    key: &str,
    value: &str,
) -> Result<(), Refusal> {
    // `size=20G`, written into size.
    let value =
        keyword(view, value.strip_prefix(key).and_then(|rest| rest.strip_prefix('=')).unwrap_or(value));
    match key.to_ascii_lowercase().as_str() {
        "size" if value == "none" && args.volume(view).is_some_and(|it| view.intent.is_undeployed(it)) => {
            change.no_size = true
        }
        "size" => change.size = wished_size(view, args, value)?,
        "devices" => change.devices = devices(value)?,
        "sector-size" => change.sector_size = Some(SectorSize::parse(value)?),
        "peers" => change.peers = Some(Peers::parse(value)?),
        "replicas" => change.replicas = Some(or_default(value, parse_replicas)?),
        "place" if value.contains([':', '=']) => {
            let zones = Zones::parse(&words(value).collect::<Vec<_>>())?;
            change.replicas = change.replicas.take().or(zones.copies().map(Or::Set));
            (change.place, change.zones) = (Some(Place::Auto), Some(zones.into()));
        }
        "place" => change.place = Some(parse_place(view, value)?),
        "pool" => change.pool = Some(or_default(value, PoolName::new)?),
        "group" => change.group = Some(GroupName::new(value)?),
        "spread" => change.spread = Some(or_default(value, Spread::parse)?),
        "filesystem" => {
            // `spec` shows no options, and keeps them when it is written back.
            let same =
                args.volume(view).and_then(|it| it.filesystem.clone()).filter(|it| it.kind().name == value);
            change.filesystem = Some(same.map_or_else(|| parse_filesystem(value), |it| Ok(Or::Set(it)))?);
        }
        _ => return Err(invalid(format!("{} is not a key of spec: the keys are {KEYS}", quote(key)))),
    }
    Ok(())
}

/// Further devices in `spec`, like `1:4G,2:512M`; `none` for one that has no size yet.
fn devices(value: &str) -> Result<BTreeMap<u16, DeviceChange>, Refusal> {
    let wrong =
        || invalid(format!("{} is not a list of device numbers and sizes like 1:4G,2:512M", quote(value)));
    let device = |word: &str| {
        let (nr, size) = word.split_once(':').ok_or_else(wrong)?;
        let change = if size == "none" { DeviceChange::Make } else { DeviceChange::Size(Size::parse(size)?) };
        Ok((nr.parse().map_err(|_| wrong())?, change))
    };
    value.split([',', ';']).map(str::trim).map(device).collect()
}

/// `none` is what a volume without a size reads: there it changes nothing, elsewhere it cannot be meant.
fn wished_size(view: &View, args: &Args<'_>, value: &str) -> Result<Option<Size>, Refusal> {
    let now = args.volume(view).and_then(|volume| volume.size);
    match (value, now) {
        ("none", None) => Ok(None),
        ("none", Some(size)) => Err(invalid(format!(
            "\"none\" would unset the size {size} of {}, and volumes cannot shrink; to remove the volume \
             with its data, use rmdir",
            args.volume
        ))),
        _ => match whole_size(value, now)? {
            Size(0) => Err(invalid(format!("{} is not a size: write one like 20G or 512M", quote(value)))),
            size => Ok(Some(size)),
        },
    }
}

/// LVM's `+5G` and `100%FREE` are not taken: written twice, they would grow a volume twice.
fn whole_size(value: &str, now: Option<Size>) -> Result<Size, Refusal> {
    let refuse = |why: &str| Err(invalid(format!("{} is not a size: {why}", quote(value))));
    if let Some(more) = value.strip_prefix('+').and_then(|more| Size::parse(more.trim()).ok()) {
        let sum = Size(now.unwrap_or_default().bytes().saturating_add(more.bytes()));
        return refuse(&format!("this file takes the total size, not an increment; write {sum}"));
    }
    if value.contains('%') || value.eq_ignore_ascii_case("max") {
        return refuse(
            "percentages are not supported; see nodes/*/pools/*/free for the free space, and write it like \
             20G",
        );
    }
    match Size::parse(value)? {
        // The leader would accept it, as it does a VM's firmware variables.
        size @ Size(1..BYTES_LEAST)
            if size == size.in_pages() && value.ends_with(|c: char| c.is_ascii_digit()) =>
        {
            Err(invalid(format!(
                "\"{size}\" is too small, since {} was read as bytes: write it with a unit, like {value}M",
                quote(value)
            )))
        }
        size => Ok(size),
    }
}

pub fn size(view: &View, args: &Args<'_>, value: &str) -> Wished {
    change(view, args, &[("size", value)])
}

/// Of the first device it is the volume's.
pub fn device_size(view: &View, args: &Args<'_>, value: &str) -> Wished {
    let Some(nr) = args.device_nr().filter(|nr| *nr > 0) else { return size(view, args, value) };
    let now = args.volume(view).and_then(|volume| volume.more.get(&nr).copied().flatten());
    let change = match value {
        "none" if now.is_none() => DeviceChange::Make,
        _ => DeviceChange::Size(whole_size(value, now)?),
    };
    change_device(args, nr, change)
}

pub fn make_device(args: &Args<'_>) -> Wished {
    let nr = args.device_nr().filter(|nr| *nr > 0);
    let nr = nr.ok_or_else(|| {
        invalid(format!("{} is not a valid device number: use 1 to {DEVICES_MAX}", quote(args.device)))
    })?;
    change_device(args, nr, DeviceChange::Make)
}

pub fn remove_device(args: &Args<'_>) -> Wished {
    match args.device_nr() {
        Some(nr) if nr > 0 => change_device(args, nr, DeviceChange::Remove),
        _ => Err(Refusal::new(
            Errno::NotPermitted,
            format!(
                "device 0 is the volume itself: rmdir volumes/{} removes it with all its devices",
                args.volume
            ),
        )),
    }
}

fn change_device(args: &Args<'_>, nr: u16, change: DeviceChange) -> Wished {
    let change = VolumeChange { devices: [(nr, change)].into(), ..VolumeChange::default() };
    Ok(Wish::ChangeVolume(VolumeName::new(args.volume)?, change))
}

pub fn replicas(view: &View, args: &Args<'_>, value: &str) -> Wished {
    change(view, args, &[("replicas", value)])
}

pub fn sector_size(view: &View, args: &Args<'_>, value: &str) -> Wished {
    change(view, args, &[("sector-size", value)])
}

pub fn peers(view: &View, args: &Args<'_>, value: &str) -> Wished {
    change(view, args, &[("peers", value)])
}

pub fn place(view: &View, args: &Args<'_>, value: &str) -> Wished {
    change(view, args, &[("place", value)])
}

pub fn pool(view: &View, args: &Args<'_>, value: &str) -> Wished {
    let (pool, in_place) = with_consent(value, "a pool", "in-place")?;
    let mut change = VolumeChange { in_place, ..VolumeChange::default() };
    set(view, args, &mut change, "pool", pool)?;
    Ok(Wish::ChangeVolume(VolumeName::new(args.volume)?, change))
}

pub fn group(view: &View, args: &Args<'_>, value: &str) -> Wished {
    change(view, args, &[("group", value)])
}

pub fn spread(view: &View, args: &Args<'_>, value: &str) -> Wished {
    change(view, args, &[("spread", value)])
}

pub fn options(_: &View, args: &Args<'_>, value: &str) -> Wished {
    let change = VolumeChange { options: Some(Options::parse(value)?), ..VolumeChange::default() };
    Ok(Wish::ChangeVolume(VolumeName::new(args.volume)?, change))
}

fn parse_filesystem(value: &str) -> Result<Or<Filesystem>, Refusal> {
    if value == "none" { Ok(Or::Default) } else { Filesystem::parse(value).map(Or::Set) }
}

pub fn filesystem(_: &View, args: &Args<'_>, value: &str) -> Wished {
    let change = VolumeChange { filesystem: Some(parse_filesystem(value)?), ..VolumeChange::default() };
    Ok(Wish::ChangeVolume(VolumeName::new(args.volume)?, change))
}

pub fn deployed(_: &View, args: &Args<'_>, value: &str) -> Wished {
    let (word, rest) = value.split_once(' ').unwrap_or((value, ""));
    let near = match (flag(word), pairs(rest).as_deref()) {
        (Some(_), _) if rest.is_empty() => None,
        (Some(true), Ok([(key, on)])) if key.eq_ignore_ascii_case("on") => Some(BoxName::new(*on)?),
        (_, _) => {
            return Err(invalid(format!("{} is not understood: write 1, 0, or 1 on=BOX", quote(value))));
        }
    };
    let change = VolumeChange { deployed: flag(word), near, ..VolumeChange::default() };
    Ok(Wish::ChangeVolume(VolumeName::new(args.volume)?, change))
}

pub fn hold(_: &View, args: &Args<'_>, value: &str) -> Wished {
    let hold = flag(value).ok_or_else(|| invalid(format!("{} is neither 1 nor 0", quote(value))))?;
    let change = VolumeChange { hold: Some(hold), ..VolumeChange::default() };
    Ok(Wish::ChangeVolume(VolumeName::new(args.volume)?, change))
}

pub fn check(_: &View, args: &Args<'_>, value: &str) -> Wished {
    let what = match value {
        "none" => Checking::None,
        "verify" => Checking::Verify,
        _ => match value.split_once(char::is_whitespace) {
            Some((word, name)) if word.eq_ignore_ascii_case("only") => {
                Checking::Only(BoxName::new(name.trim())?)
            }
            Some((word, name)) if word.eq_ignore_ascii_case("force") => {
                Checking::Force(BoxName::new(name.trim())?)
            }
            Some(_) | None => Checking::From(BoxName::new(value)?),
        },
    };
    Ok(Wish::Check(VolumeName::new(args.volume)?, what))
}

pub fn two_primaries(_: &View, args: &Args<'_>, value: &str) -> Wished {
    let always = value.eq_ignore_ascii_case("always");
    let for_s = Some(if always { 0 } else { span_or_off(value, "none")?.unwrap_or(0) })
        .filter(|for_s| *for_s <= TWO_PRIMARIES_MAX_S)
        .ok_or_else(|| {
            invalid(format!(
                "{} is not a duration of at most one day: write one like 10m, always, or none",
                quote(value)
            ))
        })?;
    let change = VolumeChange {
        two_primaries_s: Some(for_s),
        two_primaries_always: Some(always),
        ..VolumeChange::default()
    };
    Ok(Wish::ChangeVolume(VolumeName::new(args.volume)?, change))
}

pub fn spec(view: &View, args: &Args<'_>, value: &str) -> Wished {
    let unlike = |part| {
        invalid(format!("{} in spec is not a setting like size=20G: the keys are {KEYS}", quote(part)))
    };
    let changes = pairs(value).map_err(unlike)?;
    for (at, (key, value)) in changes.iter().enumerate() {
        if changes[..at].iter().any(|(seen, _)| seen.eq_ignore_ascii_case(key)) {
            let word = quote(&format!("{key}={value}"));
            return Err(invalid(format!(
                "{word} gives {key:.20} twice: name each key once; nothing was changed"
            )));
        }
    }
    change(view, args, &changes)
}

pub fn role(view: &View, args: &Args<'_>, value: &str) -> Wished {
    let primary = match value {
        "primary" => true,
        "secondary" => false,
        _ => {
            return Err(invalid(format!("{} is not a role: write primary or secondary", quote(value))));
        }
    };
    if promotes_by_opening(view, args) {
        return Err(Refusal::new(
            Errno::NotSupported,
            format!(
                "{} cannot be requested for {}: DRBD 9 promotes by opening the device and demotes when it \
                 is closed; to promote, mount or open /cluster/volumes/{}/device on that box",
                quote(value),
                args.on,
                args.volume
            ),
        ));
    }
    Ok(Wish::SetRole(VolumeName::new(args.volume)?, BoxName::new(args.on)?, primary))
}

/// A copy more or less is asked for by naming all boxes that are to have one, as `mv` does.
pub fn kind(view: &View, args: &Args<'_>, value: &str) -> Wished {
    let (name, on) = (VolumeName::new(args.volume)?, BoxName::new(args.on)?);
    let Some(volume) = args.volume(view) else {
        return Ok(Wish::ChangeVolume(name, VolumeChange::default()));
    };
    let mut change = VolumeChange::default();
    let mut holders = view.intent.holders_of(volume);
    let replicas = view.intent.replicas_of(volume);
    let replicas = match value {
        _ if value == status::kind_word(view, volume, &on) => return Ok(Wish::ChangeVolume(name, change)),
        "replica" if holders.is_empty() => {
            return Err(invalid(format!(
                "{} cannot be requested before {name} has a copy: list the boxes for its copies in its \
                 `place` file",
                quote(value)
            )));
        }
        "replica" => {
            holders.insert(on);
            Some(replicas.saturating_add(1))
        }
        "client" | "tie-breaker" => {
            let had_copy = value == "client" && holders.remove(&on);
            change.client = Some((on, value == "client"));
            had_copy.then(|| replicas.min(u8::try_from(holders.len()).unwrap_or(u8::MAX)))
        }
        _ => return Err(invalid(format!("{} is not a kind: write replica or client", quote(value)))),
    };
    if replicas == Some(0) {
        return Err(Refusal::new(
            Errno::Busy,
            format!("{} is the only box with a copy of {name}: add a copy on another box first", args.on),
        ));
    }
    if let Some(replicas) = replicas {
        change.once = volume.place == Place::Auto;
        let follows_group =
            change.once && view.intent.group_of(volume).is_some_and(|it| it.replicas == replicas);
        change.replicas = Some(if follows_group { Or::Default } else { Or::Set(replicas) });
        change.place = Some(Place::Boxes(holders));
    }
    Ok(Wish::ChangeVolume(name, change))
}

pub fn disk_pool(view: &View, args: &Args<'_>, value: &str) -> Wished {
    let (on, disk) = (BoxName::new(args.on)?, DiskName::new(args.disk)?);
    if value == "none" {
        return Ok(Wish::SetDiskPool(on, disk, None));
    }
    let Some((pool, order)) = value.split_once(' ') else {
        return Ok(Wish::SetDiskPool(on, disk, Some(PoolName::new(value)?)));
    };
    if let Some(list) = order.trim_start().strip_prefix("lose=").filter(|_| pool.eq_ignore_ascii_case("none"))
    {
        let names = list.split([',', ' ']).filter(|name| !name.is_empty());
        return Ok(Wish::LoseDisk(on, disk, names.map(str::to_owned).collect()));
    }
    if let Some(group) = order.trim_start().strip_prefix("adopt=").filter(|group| !group.is_empty()) {
        return Ok(Wish::AdoptGroup(on, disk, PoolName::new(pool)?, group.to_owned()));
    }
    // A serial may have blanks in it.
    match order.trim_start().strip_prefix("wipe=") {
        Some(serial) if !serial.is_empty() => {
            let foreign = args.disk(view).and_then(Disk::foreign);
            let order = WipeOrder { serial: serial.to_owned(), foreign };
            Ok(Wish::WipeDisk(on, disk, PoolName::new(pool)?, order))
        }
        Some(_) | None => Err(invalid(format!(
            "{} is neither none, 'none lose=NAME,...', POOL, 'POOL wipe=SERIAL' nor 'POOL adopt=VG': write one of these",
            quote(value)
        ))),
    }
}

pub fn pool_claim(_: &View, args: &Args<'_>, value: &str) -> Wished {
    Ok(Wish::SetPoolClaim(PoolName::new(args.pool)?, Policy::parse(value)?.to_string()))
}

pub fn pool_wipe(_: &View, args: &Args<'_>, value: &str) -> Wished {
    let wipe = match value.to_ascii_lowercase().as_str() {
        "all" => Wipe::All,
        "freed" | "default" => Wipe::Freed,
        _ if flag(value) == Some(true) => Wipe::Freed,
        _ if is_off(value) => Wipe::None,
        _ => {
            return Err(invalid(format!("{} is not a wipe setting: write freed, all or none", quote(value))));
        }
    };
    Ok(Wish::SetPoolWipe(PoolName::new(args.pool)?, wipe))
}

pub fn pool_warn(_: &View, args: &Args<'_>, value: &str) -> Wished {
    let percent = match value.trim_end_matches(['%', ' ']).parse::<u8>() {
        Ok(percent @ 1..=100) => Some(percent),
        Err(_) if value == "default" => None,
        Err(_) if is_off(value) => Some(0),
        Ok(_) | Err(_) => {
            return Err(invalid(format!(
                "{} is not a valid limit: write 1% to 100%, default or never",
                quote(value)
            )));
        }
    };
    Ok(Wish::SetPoolWarn(PoolName::new(args.pool)?, percent))
}

pub fn operators(view: &View, args: &Args<'_>, value: &str) -> Wished {
    let who = if value == "none" { None } else { Some(UnixGroup::new(value)?) };
    Ok(Wish::SetOperators(args.group(view).map(|group| group.name.clone()), who))
}

pub fn address(view: &View, args: &Args<'_>, value: &str) -> Wished {
    let (on, address) = (BoxName::new(args.on)?, ip(value)?);
    let same_family = args.member(view).is_none_or(|member| member.address.is_ipv4() == address.is_ipv4());
    Ok(if same_family { Wish::SetAddress(on, address) } else { Wish::SetNextAddress(on, address) })
}

pub fn addresses(_: &View, _: &Args<'_>, value: &str) -> Wished {
    Ok(Wish::SetAddresses(addresses::parse(value)?))
}

pub fn second_address(_: &View, args: &Args<'_>, value: &str) -> Wished {
    let address = if value == "none" { None } else { Some(ip(value)?) };
    Ok(Wish::SetSecondAddress(BoxName::new(args.on)?, address))
}

pub fn labels(_: &View, args: &Args<'_>, value: &str) -> Wished {
    Ok(Wish::SetLabels(BoxName::new(args.on)?, Labels::parse(value)?))
}

pub fn key(_: &View, args: &Args<'_>, value: &str) -> Wished {
    let on = BoxName::new(args.on)?;
    match value {
        "new" => Ok(Wish::SetKey(on, None)),
        // A box that has to join again has none.
        "-" => Ok(Wish::SetKey(on, Some(String::new()))),
        _ if value.eq_ignore_ascii_case(KEY_LOST) => Ok(Wish::SetKey(on, Some(KEY_LOST.to_owned()))),
        _ if hex::key(value).is_some() => Ok(Wish::SetKey(on, Some(value.to_ascii_lowercase()))),
        _ => Err(invalid(format!(
            "{} is neither \"new\" nor \"lost\" nor a key of 64 hexadecimal digits",
            quote(value)
        ))),
    }
}

pub fn remove_box(args: &Args<'_>) -> Wished {
    Ok(Wish::RemoveBox(BoxName::new(args.on)?))
}

pub fn make_volume(args: &Args<'_>) -> Wished {
    Ok(Wish::MakeVolume(VolumeName::new(args.volume)?))
}

pub fn remove_volume(args: &Args<'_>) -> Wished {
    Ok(Wish::RemoveVolume(VolumeName::new(args.volume)?))
}

pub fn purge(args: &Args<'_>) -> Wished {
    Ok(Wish::Purge(args.removed.to_owned()))
}

pub fn make_client(args: &Args<'_>) -> Wished {
    client(args, true)
}

pub fn remove_client(args: &Args<'_>) -> Wished {
    client(args, false)
}

fn client(args: &Args<'_>, wanted: bool) -> Wished {
    let change = VolumeChange { client: Some((BoxName::new(args.on)?, wanted)), ..VolumeChange::default() };
    Ok(Wish::ChangeVolume(VolumeName::new(args.volume)?, change))
}

pub fn make_pool(args: &Args<'_>) -> Wished {
    Ok(Wish::MakePool(PoolName::new(args.pool)?))
}

pub fn remove_pool(args: &Args<'_>) -> Wished {
    Ok(Wish::RemovePool(PoolName::new(args.pool)?))
}

pub fn make_group(args: &Args<'_>) -> Wished {
    Ok(Wish::MakeGroup(GroupName::new(args.group)?))
}

pub fn remove_group(args: &Args<'_>) -> Wished {
    Ok(Wish::RemoveGroup(GroupName::new(args.group)?))
}
