//! The page that Enter opens.

use holdfast_model::{activity::Event, values::date::utc};
use holdfast_tree::inventory::{Inventory, Member, Volume};
use ratatui::{style::Stylize, text::Line};

use super::{
    rows::{Item, Rows, event_text},
    theme::{bytes, or_dash, wrap},
};

/// A page ends with this many of its object's events.
const EVENTS: usize = 20;

type Section = (String, Vec<Line<'static>>);

/// All lines of an item's page.
pub(super) fn page(rows: &Rows<'_>, item: &Item<'_>, status: &Inventory, events: &str) -> Vec<Line<'static>> {
    let mut sections = match item {
        Item::Problem(problem, _) => {
            let all = &status.problems;
            let below = all.iter().filter(|it| {
                it.under.and_then(|at| all.get(at)).is_some_and(|head| std::ptr::eq(head, *problem))
            });
            return [*problem].into_iter().chain(below).flat_map(|it| rows.problem(it, usize::MAX)).collect();
        }
        Item::Event(event) => return wrap(&event.to_string(), rows.width),
        Item::Volume(it) => volume(rows, it),
        Item::Member(it) => member(rows, it, status),
    };
    let own = item.key();
    let is_own =
        |path: &str| path.strip_prefix(&own).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
    let problems = status.problems.iter().filter(|it| is_own(&it.path));
    sections
        .insert(1, ("PROBLEMS".to_owned(), problems.flat_map(|it| rows.problem(it, usize::MAX)).collect()));
    let events = events.lines().rev().filter_map(Event::parse).filter(|it| is_own(it.path)).take(EVENTS);
    sections.push(section(rows, "EVENTS", events.map(|it| event_text(&it))));
    let filled = sections.into_iter().filter(|(_, lines)| !lines.is_empty());
    filled
        .flat_map(|(title, lines)| [Line::default(), Line::from(title).bold()].into_iter().chain(lines))
        .collect()
}

fn section(rows: &Rows<'_>, title: &str, texts: impl IntoIterator<Item = String>) -> Section {
    (title.to_owned(), texts.into_iter().flat_map(|text| wrap(&text, rows.width)).collect())
}

fn volume(rows: &Rows<'_>, it: &Volume) -> Vec<Section> {
    let facts = [
        it.detail.clone(),
        format!(
            "{} in pool {}, group {}, device {}",
            bytes(it.size_bytes),
            or_dash(it.pool.as_ref()),
            it.group,
            or_dash(it.device.as_ref())
        ),
        format!(
            "{} of {} copies usable, quorum margin {}, verified {}",
            it.usable_copies,
            it.wanted_copies,
            or_dash(it.quorum_margin),
            or_dash(it.verified.map(utc))
        ),
    ];
    let width = it.copies.iter().map(|leg| leg.on.as_str().len()).fold(4, usize::max);
    let row = |[on, kind, role, disk, lacks, read, written]: [&str; 7]| {
        format!(" {on:width$} {kind:11} {role:9} {disk:12} {lacks:>7} {read:>7} {written:>7}")
    };
    let copies = it.copies.iter().flat_map(|leg| {
        let (read, written) =
            leg.io.map(|io| (io.read_bytes_per_second, io.written_bytes_per_second)).unzip();
        let role = if leg.primary { "primary" } else { leg.disk.as_ref().map_or("-", |_| "secondary") };
        let text = row([
            leg.on.as_str(),
            leg.kind.as_str(),
            role,
            &or_dash(leg.disk.as_ref()),
            &bytes(leg.out_of_sync_bytes),
            &bytes(read),
            &bytes(written),
        ]);
        [rows.theme.mark(leg.healthy) + text.into()]
            .into_iter()
            .chain(leg.resync.as_ref().map(|resync| rows.theme.resync(&leg.on, resync)))
    });
    let snapshots = it.snapshots.iter().rev().map(|s| {
        format!(
            "{} {}: {} on {}",
            utc(s.created),
            s.name,
            s.state,
            Vec::from_iter(s.boxes.iter().cloned()).join(" ")
        )
    });
    vec![
        section(rows, &format!("VOLUME {}", it.name), facts),
        section(rows, "USED FOR", it.consumer.clone()),
        section(rows, "SERVICE", it.service.iter().map(ToString::to_string)),
        (
            format!(" {}", row(["BOX", "KIND", "ROLE", "DISK", "BEHIND", "READ/s", "WRITE/s"])),
            copies.collect(),
        ),
        section(rows, "OFF-SITE", it.backups.iter().map(|backup| backup.detail.clone())),
        section(rows, "SNAPSHOTS", snapshots),
    ]
}

fn member(rows: &Rows<'_>, it: &Member, status: &Inventory) -> Vec<Section> {
    let facts = [format!(
        "{} at {}, holdfast {}, DRBD {}, labels: {}",
        it.state,
        it.address,
        or_dash(it.version.as_ref()),
        or_dash(it.drbd.as_ref()),
        it.labels_text
    )];
    let pools = it.pools.iter().map(|pool| {
        let metadata =
            pool.thin_metadata_percent.map(|percent| format!(", metadata {percent}%")).unwrap_or_default();
        format!("  {}, {}{metadata}", rows.pool(pool), pool.kind.as_str()).into()
    });
    let disks = it.disks.iter().map(|disk| {
        let pool = or_dash(disk.pool.as_ref());
        let [model, serial] = [&disk.model, &disk.serial].map(|text| or_dash(text.as_ref()));
        let reason = disk.reason.as_ref().map(|reason| format!(": {reason}")).unwrap_or_default();
        format!(
            "{} {} ({model}, {serial}), pool {pool}, {}{reason}",
            disk.name,
            bytes(disk.size_bytes),
            disk.state
        )
    });
    let volumes = status.volumes.iter().filter(|volume| volume.copies.iter().any(|leg| leg.on == it.name));
    let [_, heading, ..] = rows.headings();
    vec![
        section(rows, &format!("BOX {}", it.name), facts),
        ("POOLS".to_owned(), pools.collect()),
        section(rows, "DISKS", disks),
        (heading, volumes.flat_map(|volume| rows.of(&Item::Volume(volume))).collect()),
    ]
}
