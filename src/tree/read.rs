//! What files outside of volumes/ print. `-` stands for what is not known.

use holdfast_core::{
    leader::disks::{pool_for, twin},
    status::{self, state, words::BoxState},
    world::view::{self, SANDBOX, View},
};
use holdfast_model::{
    intent::{DiskWish, Duty, Member},
    refusal,
    report::Vg,
    storage::disk::{Disk, Standing},
    values::{
        date::{span_text, utc},
        names::{BoxName, DiskName, PoolName},
        size::Size,
    },
};

use super::args::Args;

pub(crate) type Text = Option<String>;

/// The text on one line, unless it is blank.
pub fn stated(text: &str) -> Option<String> {
    Some(refusal::one_line(text)).filter(|line| !line.is_empty())
}

fn or_dash(text: &str) -> String {
    stated(text).unwrap_or_else(|| "-".to_owned())
}

pub fn version(_: &View, _: &Args<'_>) -> Text {
    Some(env!("CARGO_PKG_VERSION").to_owned())
}

pub fn name(view: &View, _: &Args<'_>) -> Text {
    Some(view.intent.cluster.as_ref().map_or("-".to_owned(), |cluster| cluster.name.clone()))
}

pub fn token(view: &View, _: &Args<'_>) -> Text {
    Some(view::of(view).unwrap_or_else(|| "-".to_owned()))
}

pub fn id(view: &View, _: &Args<'_>) -> Text {
    Some(view.intent.cluster.as_ref().map_or("-".to_owned(), |cluster| cluster.id.clone()))
}

pub fn preferred_leader(view: &View, _: &Args<'_>) -> Text {
    let preferred = view.intent.cluster.as_ref().and_then(|cluster| cluster.preferred.as_ref());
    Some(preferred.map_or("auto", BoxName::as_str).to_owned())
}

pub fn heal_after(view: &View, _: &Args<'_>) -> Text {
    let Some(cluster) = &view.intent.cluster else { return Some("-".to_owned()) };
    Some(cluster.heal_after_s.map_or("never".to_owned(), span_text))
}

pub fn trash_keep(view: &View, _: &Args<'_>) -> Text {
    Some(view.intent.cluster.as_ref().map_or("-".to_owned(), |cluster| span_text(cluster.trash_keep_s)))
}

pub fn fencing(view: &View, _: &Args<'_>) -> Text {
    Some(view.intent.cluster.as_ref().map_or("-", |cluster| cluster.fencing.as_str()).to_owned())
}

pub fn closed(view: &View, _: &Args<'_>) -> Text {
    Some(or_dash(&status::closed_here(view).join(" ")))
}

/// Of a file that only takes orders.
pub fn none(_: &View, _: &Args<'_>) -> Text {
    Some("none".to_owned())
}

pub fn leader(view: &View, _: &Args<'_>) -> Text {
    Some(view.leader.as_ref().map_or("-", BoxName::as_str).to_owned())
}

pub fn takeover(view: &View, _: &Args<'_>) -> Text {
    Some(view.intent.cluster.as_ref().map_or("-", |cluster| cluster.leader.as_str()).to_owned())
}

pub fn takeover_risks(view: &View, _: &Args<'_>) -> Text {
    Some(view.takeover.lines().iter().map(|line| refusal::one_line(line)).collect::<Vec<_>>().join("\n"))
}

pub fn health(view: &View, _: &Args<'_>) -> Text {
    let mut text = or_ok(&status::health(view));
    for advice in status::advice(view) {
        text = format!("{text}\nadvice: {}", advice.text);
    }
    Some(if view.is_sandbox() { format!("{text}\n{SANDBOX}") } else { text })
}

/// Problems as lines, or `ok`.
pub fn or_ok(problems: &[String]) -> String {
    if problems.is_empty() {
        return "ok".to_owned();
    }
    problems.iter().map(|problem| refusal::one_line(problem)).collect::<Vec<_>>().join("\n")
}

pub fn status(view: &View, _: &Args<'_>) -> Text {
    Some(status::status(view))
}

pub fn events(view: &View, _: &Args<'_>) -> Text {
    Some(view.activity.events.values().flat_map(|line| [line, "\n"]).collect())
}

pub fn open_problems(view: &View, _: &Args<'_>) -> Text {
    Some(view.activity.problems.as_deref().unwrap_or("-").to_owned())
}

pub fn pool_kind(view: &View, args: &Args<'_>) -> Text {
    args.pool(view).map(|pool| pool.kind.as_str().to_owned())
}

pub fn pool_claim(view: &View, args: &Args<'_>) -> Text {
    Some(args.pool(view)?.claim.to_string())
}

pub fn pool_wipe(view: &View, args: &Args<'_>) -> Text {
    Some(args.pool(view)?.wipe.as_str().to_owned())
}

pub fn pool_warn(view: &View, args: &Args<'_>) -> Text {
    Some(match args.pool(view)?.warn_percent {
        None => "default".to_owned(),
        Some(0) => "never".to_owned(),
        Some(percent) => format!("{percent}%"),
    })
}

/// Of the group that is named, or else of the cluster.
pub fn operators(view: &View, args: &Args<'_>) -> Text {
    let of_cluster = || view.intent.cluster.as_ref()?.operators.as_ref();
    let who = args.group(view).map_or_else(of_cluster, |group| group.operators.as_ref());
    Some(who.map_or_else(|| "none".to_owned(), ToString::to_string))
}

/// The pool's volume groups on all members, as last heard.
fn vgs<'v>(view: &'v View, pool: &str) -> impl Iterator<Item = &'v Vg> {
    let reports = view.intent.members.keys().filter_map(|name| view.reports.get(name));
    reports.filter_map(move |report| report.vgs.known()?.get(pool))
}

fn total(sizes: impl Iterator<Item = Size>) -> Size {
    Size(sizes.fold(0, |sum, size| sum.saturating_add(size.bytes())))
}

fn sum(sizes: impl Iterator<Item = Size>) -> Text {
    Some(total(sizes).to_string())
}

/// Size and free space of all pools on all boxes together, the sums of what `pools/` shows. Raw: each copy of
/// a volume takes its own part.
pub fn room(view: &View) -> (Size, Size) {
    let all = || view.intent.pools.keys().flat_map(|pool| vgs(view, pool.as_str()));
    (total(all().map(|vg| vg.size)), total(all().map(Vg::unused)))
}

pub fn pool_size(view: &View, args: &Args<'_>) -> Text {
    sum(vgs(view, args.pool).map(|vg| vg.size))
}

pub fn pool_free(view: &View, args: &Args<'_>) -> Text {
    sum(vgs(view, args.pool).map(Vg::unused))
}

pub fn pool_allocated(view: &View, args: &Args<'_>) -> Text {
    sum(vgs(view, args.pool).map(|vg| Size(vg.size.bytes().saturating_sub(vg.unused().bytes()))))
}

pub fn pool_promised(view: &View, args: &Args<'_>) -> Text {
    let assignments = view.intent.assignments.values();
    sum(assignments.flat_map(|assignment| {
        let legs = assignment.legs.values();
        let here = legs.filter(|leg| leg.pool.as_ref().is_some_and(|pool| pool.as_str() == args.pool));
        here.map(|_| assignment.size)
    }))
}

pub fn box_labels(view: &View, args: &Args<'_>) -> Text {
    Some(args.member(view)?.labels.to_string())
}

pub fn box_address(view: &View, args: &Args<'_>) -> Text {
    let member = args.member(view)?;
    Some(member.next_address.unwrap_or(member.address).to_string())
}

pub fn addresses(view: &View, _: &Args<'_>) -> Text {
    let words: Vec<_> = view.intent.members.values().map(|m| format!("{}={}", m.name, m.address)).collect();
    Some(if words.is_empty() { "-".to_owned() } else { words.join(" ") })
}

pub fn box_second_address(view: &View, args: &Args<'_>) -> Text {
    let second = args.member(view)?.second;
    Some(second.map_or_else(|| "none".to_owned(), |address| address.to_string()))
}

pub fn box_key(view: &View, args: &Args<'_>) -> Text {
    let member = args.member(view)?;
    Some(if member.new_key { "new".to_owned() } else { or_dash(&member.public_key) })
}

pub fn box_duty(view: &View, args: &Args<'_>) -> Text {
    Some(args.member(view)?.duty.as_str().to_owned())
}

pub fn state_of_box(view: &View, member: &Member) -> BoxState {
    match member.duty {
        _ if member.leaving => BoxState::Leaving,
        _ if !view.alive.contains(&member.name) => BoxState::Away,
        Duty::Drain if status::copies_on(view, &member.name) == 0 => BoxState::Drained,
        Duty::Drain => BoxState::Draining,
        Duty::Active | Duty::Away => BoxState::Up,
    }
}

pub fn box_state(view: &View, args: &Args<'_>) -> Text {
    let state = state_of_box(view, args.member(view)?);
    let is_leaving_unheard = state == BoxState::Leaving && !view.alive.contains(args.on);
    Some(if is_leaving_unheard { format!("{state} (away)") } else { state.to_string() })
}

pub fn box_health(view: &View, args: &Args<'_>) -> Text {
    Some(or_ok(&status::stopping_costs(view, &BoxName::new(args.on).ok()?)))
}

pub fn box_drbd(view: &View, args: &Args<'_>) -> Text {
    let Some(report) = args.report(view) else { return Some("-".to_owned()) };
    Some(report.drbd_version.map_or("none".to_owned(), |version| version.to_string()))
}

pub fn box_kernel(view: &View, args: &Args<'_>) -> Text {
    Some(or_dash(args.report(view).map_or("", |report| &report.kernel)))
}

pub fn box_version(view: &View, args: &Args<'_>) -> Text {
    Some(or_dash(args.report(view).map_or("", |report| &report.version)))
}

pub fn box_since(view: &View, args: &Args<'_>) -> Text {
    Some(args.report(view).map_or("-".to_owned(), |report| utc(report.since_s)))
}

pub fn vg_size(view: &View, args: &Args<'_>) -> Text {
    Some(args.vg(view)?.size.to_string())
}

pub fn vg_free(view: &View, args: &Args<'_>) -> Text {
    Some(args.vg(view)?.available().to_string())
}

pub fn vg_room(view: &View, args: &Args<'_>) -> Text {
    let room = view.world().last_room(&args.member(view)?.name, &PoolName::new(args.pool).ok()?);
    Some(room.map_or_else(|| "-".to_owned(), |room| room.to_string()))
}

/// What is told of a disk; of one that is missing nothing is known.
fn of_disk(view: &View, args: &Args<'_>, read: impl FnOnce(&Disk) -> String) -> Text {
    args.disk(view).map(read).or_else(|| args.missing_disk(view).map(|_| "-".to_owned()))
}

pub fn disk_size(view: &View, args: &Args<'_>) -> Text {
    of_disk(view, args, |disk| disk.size.to_string())
}

pub fn disk_model(view: &View, args: &Args<'_>) -> Text {
    of_disk(view, args, |disk| or_dash(&disk.model))
}

pub fn disk_serial(view: &View, args: &Args<'_>) -> Text {
    let missing = || args.missing_disk(view).map(|wish| or_dash(&wish.serial));
    args.disk(view).map(|disk| or_dash(&disk.serial)).or_else(missing)
}

pub fn disk_path(view: &View, args: &Args<'_>) -> Text {
    let missing = || args.missing_disk(view).map(|wish| or_dash(&wish.path));
    args.disk(view).map(|disk| or_dash(&disk.path)).or_else(missing)
}

pub fn disk_rotational(view: &View, args: &Args<'_>) -> Text {
    of_disk(view, args, |disk| if disk.rotational { "1" } else { "0" }.to_owned())
}

pub fn disk_state(view: &View, args: &Args<'_>) -> Text {
    let word = match args.disk(view).map(|disk| &disk.standing) {
        None => return args.missing_disk(view).map(|_| "missing".to_owned()),
        Some(Standing::Claimed(_)) if goes(view, args) => "emptying",
        Some(Standing::Claimed(_)) if args.disk(view).is_some_and(|disk| disk.ails.is_some()) => "failing",
        Some(Standing::Claimed(_)) => "claimed",
        Some(Standing::Blank) => "blank",
        Some(Standing::Foreign(_)) => "foreign",
        Some(Standing::InUse(_)) => "in-use",
        Some(Standing::Unfit(_)) if disk_wish(view, args).is_some_and(|wish| wish.pool.is_some()) => "failed",
        Some(Standing::Unfit(_)) => "unfit",
    };
    Some(word.to_owned())
}

pub fn disk_reason(view: &View, args: &Args<'_>) -> Text {
    reason_of_disk(view, args).or_else(|| Some("-".to_owned()))
}

pub fn reason_of_disk(view: &View, args: &Args<'_>) -> Option<String> {
    let Some(disk) = args.disk(view) else {
        let wish = args.missing_disk(view)?;
        return Some(format!(
            "{}: plug it in again; if it is permanently lost, write none into the disk's `pool` file",
            wish.ident
        ));
    };
    Some(match &disk.standing {
        Standing::Claimed(pool) if goes(view, args) => {
            let report = view.reports.get(args.on);
            let vg = report.and_then(|report| report.vgs.known()?.get(pool));
            let left = vg.and_then(|vg| vg.used.get(&disk.device)).copied().unwrap_or_default();
            match left.bytes() {
                0 => "nothing is left on this disk, and it is about to leave the pool".to_owned(),
                _ => format!("{} are still to be moved off this disk", left.about()),
            }
        }
        Standing::Claimed(_) => stated(disk.ails.as_deref()?)?,
        Standing::Blank if disk_wish(view, args).is_some_and(|wish| wish.pool.is_some()) => {
            let (on, name) = (BoxName::new(args.on).ok()?, DiskName::new(args.disk).ok()?);
            let pool = disk_wish(view, args).and_then(|wish| wish.pool.as_ref());
            let twin = twin(&view.world(), &on, &name, disk).map(|twin| {
                format!("{twin} reports the same identity as this disk, so holdfast cannot tell them apart")
            });
            let failed = || {
                let lane = format!("nodes/{on}/disks/{name}");
                view.troubles(&lane).next().map(|(_, text)| state::trouble_line(text))
            };
            twin.or_else(|| status::waits_for(view, &on, pool?, disk)).or_else(failed)?
        }
        Standing::Blank if disk.ails.is_some() => {
            format!("{}: unplug it", or_dash(disk.ails.as_deref().unwrap_or_default()))
        }
        Standing::Blank => {
            let (on, name) = (BoxName::new(args.on).ok()?, DiskName::new(args.disk).ok()?);
            let pool = pool_for(&view.world(), &on, &name, disk);
            stated(&pool.map_or_else(|why| why, |pool| format!("pool {pool} is about to claim this disk")))?
        }
        Standing::Foreign(what) | Standing::InUse(what) | Standing::Unfit(what) => stated(what)?,
    })
}

/// The operator wants to have it back.
fn goes(view: &View, args: &Args<'_>) -> bool {
    disk_wish(view, args).is_some_and(|wish| wish.pool.is_none())
}

/// What was said of it.
fn disk_wish<'v>(view: &'v View, args: &Args<'_>) -> Option<&'v DiskWish> {
    let Some(disk) = args.disk(view) else { return args.missing_disk(view) };
    let ident = &disk.ident;
    view.intent.disks.values().find(|wish| wish.on.as_str() == args.on && &wish.ident == ident)
}

pub fn disk_pool(view: &View, args: &Args<'_>) -> Text {
    Some(pool_of_disk(view, args).map_or("none", PoolName::as_str).to_owned())
}

pub fn pool_of_disk<'v>(view: &'v View, args: &Args<'_>) -> Option<&'v PoolName> {
    let claimed = || match &args.disk(view)?.standing {
        Standing::Claimed(pool) => Some(pool),
        Standing::Blank | Standing::Foreign(_) | Standing::InUse(_) | Standing::Unfit(_) => None,
    };
    disk_wish(view, args).map_or_else(claimed, |wish| wish.pool.as_ref())
}

pub fn box_volume(_: &View, args: &Args<'_>) -> Text {
    Some(format!("../../../volumes/{}", args.volume))
}

pub fn me(view: &View, _: &Args<'_>) -> Text {
    Some(view.me.as_ref().map_or("-", BoxName::as_str).to_owned())
}

pub fn revision(view: &View, _: &Args<'_>) -> Text {
    Some(view.intent.stamp.revision.to_string())
}

pub fn epoch(view: &View, _: &Args<'_>) -> Text {
    Some(view.intent.stamp.epoch.to_string())
}

pub fn plan(view: &View, _: &Args<'_>) -> Text {
    Some(view.plan.join("\n"))
}

pub fn votes(view: &View, _: &Args<'_>) -> Text {
    let mine = view.me.as_ref().and_then(|me| view.reports.get(me));
    let votes = mine.map(|report| &report.votes).into_iter().flatten();
    let name = |id| view.intent.assignments.get(id).map_or_else(|| format!("{id}"), |a| a.resource.clone());
    let lines = votes.map(|(id, grant)| format!("{} {} {}", name(id), grant.side, grant.round));
    let unsure = mine.map(|report| &report.unsure).into_iter().flatten();
    let lines = lines.chain(unsure.map(|id| format!("{} not known", name(id))));
    Some(lines.collect::<Vec<_>>().join("\n"))
}

pub fn down_here(view: &View, _: &Args<'_>) -> Text {
    Some(status::down_here(view).join("\n"))
}

pub fn open_here(view: &View, _: &Args<'_>) -> Text {
    let names = status::open_here(view);
    Some(if names.is_empty() { "-".to_owned() } else { names.join(" ") })
}

pub fn awaited_here(view: &View, _: &Args<'_>) -> Text {
    Some(or_dash(&status::awaited_here(view).join(" ")))
}

pub fn checking_here(view: &View, _: &Args<'_>) -> Text {
    Some(or_dash(&status::checking_here(view).join(" ")))
}

pub fn copied_from_here(view: &View, _: &Args<'_>) -> Text {
    Some(or_dash(&status::copied_from_here(view).join(" ")))
}

pub fn counters(view: &View, _: &Args<'_>) -> Text {
    let lines = view.counters.iter().map(|(name, value)| format!("{name} {value}"));
    Some(lines.collect::<Vec<_>>().join("\n"))
}
