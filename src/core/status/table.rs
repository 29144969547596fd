//! `status`: tables for people, columns aligned, ASCII. Scripts read the single files instead.

use std::collections::BTreeMap;

use holdfast_model::{
    intent::{Assignment, Duty, Volume},
    report::Report,
    storage::disk::Standing,
    values::{names::BoxName, size::Size},
};

use super::{
    health::{health, volume_health},
    history,
    leg::{disk_word, kind_word, links_words, sync_done_hundredths},
    redundancy::failures_to_lose_quorum,
    services::serving,
    state::{State, state_line, volume_state},
    wipe,
};
use crate::{
    leader::assign::meta_has_place,
    world::{replica::Replica, usage::primaries, view::View},
};

/// Rows of cells to lines, each column as wide as its widest cell; nothing trails.
pub fn columns(rows: &[Vec<String>]) -> Vec<String> {
    let count = rows.iter().map(Vec::len).max().unwrap_or(0);
    let width =
        |column: usize| rows.iter().filter_map(|row| row.get(column)).map(String::len).max().unwrap_or(0);
    let widths: Vec<usize> = (0..count).map(width).collect();
    let line = |row: &Vec<String>| {
        let cells = row.iter().zip(&widths).map(|(cell, width)| format!("{cell:width$}"));
        cells.collect::<Vec<_>>().join("  ").trim_end().to_owned()
    };
    rows.iter().map(line).collect()
}

fn header(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

/// The whole cluster.
pub fn status(view: &View) -> String {
    let mut lines = Vec::new();
    match &view.intent.cluster {
        Some(cluster) => lines.push(format!("cluster {} ({})", cluster.name, cluster.id)),
        None => lines.push("this box belongs to no cluster".to_owned()),
    }
    lines.push(format!("leader  {}", view.leader.as_ref().map_or("none", BoxName::as_str)));
    lines.extend(view.intent.meta().map(|store| format!("store   {}", place(view, store).replace('*', ""))));
    lines.push(match health(view).len() {
        0 => "health  ok".to_owned(),
        1 => "health  1 problem, see `health`".to_owned(),
        n => format!("health  {n} problems, see `health`"),
    });
    if !view.intent.members.is_empty() {
        lines.push(String::new());
        lines.extend(columns(&boxes(view)));
    }
    if !view.intent.volumes.is_empty() {
        lines.push(String::new());
        lines.extend(columns(&volumes(view)));
        let clients = view.intent.volumes.values().any(|volume| !volume.clients.is_empty());
        let client = if clients { "   [box] client" } else { "" };
        lines.push(format!("* in use on that box   (box) tie-breaker{client}"));
    }
    let service =
        |volume: &Volume| serving(view, volume).map(|it| vec![volume.name.to_string(), it.to_string()]);
    let services: Vec<_> = view.intent.volumes.values().filter_map(service).collect();
    if !services.is_empty() {
        lines.push(String::new());
        lines.extend(columns(&[vec![header(&["SERVICE", "STATE"])], services].concat()));
    }
    let transfers = view.intent.volumes.values().flat_map(|volume| {
        history::progress(view, volume).into_iter().map(|line| format!("sending: {}: {line}", volume.name))
    });
    let removed = Vec::from_iter(transfers.chain(dying(view)).chain(wipe::progress(view)));
    if !removed.is_empty() {
        lines.push(String::new());
        lines.extend(removed);
    }
    lines.join("\n")
}

fn boxes(view: &View) -> Vec<Vec<String>> {
    let mut rows = vec![header(&["BOX", "STATE", "DRBD", "DISKS", "FREE"])];
    for (name, member) in &view.intent.members {
        let up = view.alive.contains(name);
        let state = match up {
            true if member.leaving => "leaving",
            false if member.leaving => "leaving, away",
            true if member.duty == Duty::Drain && copies_on(view, name) > 0 => "up, draining",
            true if member.duty == Duty::Drain => "up, drained",
            true if view.leader.as_ref() == Some(name) => "up, leads",
            true => "up",
            false => "away",
        };
        let report = view.reports.get(name).map(AsRef::as_ref);
        rows.push(vec![
            name.to_string(),
            state.to_owned(),
            report.map_or("-".to_owned(), |r| r.drbd_version.map_or("none".to_owned(), |v| v.to_string())),
            report.map_or("-".to_owned(), disks),
            report.map_or("-".to_owned(), free),
        ]);
    }
    rows
}

/// How many copies and snapshots this box has that can go, or that it has not removed yet. That of the cluster's own state
/// stays where no other box could have it, and a replaced one does not count while it waits for its lost disk.
pub fn copies_on(view: &View, name: &BoxName) -> usize {
    let goes = |a: &Assignment| !a.is_meta() || meta_has_place(&view.world(), a);
    let there = view.intent.assignments.values().filter(|a| a.replicas().any(|holder| holder == name));
    let copies = there.filter(|a| goes(a)).count();
    let removals = view.intent.removals.values().filter(|removal| &removal.on == name);
    copies
        + removals.filter(|removal| !view.world().is_dormant(removal)).count()
        + history::leaving(view, name)
}

fn disks(report: &Report) -> String {
    let Some(disks) = report.disks.known() else { return "-".to_owned() };
    let claimed = disks.values().filter(|d| matches!(d.standing, Standing::Claimed(_))).count();
    let blank = disks.values().filter(|d| d.standing == Standing::Blank).count();
    format!("{claimed} in pools, {blank} blank, {} others", disks.len() - claimed - blank)
}

fn free(report: &Report) -> String {
    let Some(vgs) = report.vgs.known() else { return "-".to_owned() };
    let words =
        vgs.iter().map(|(pool, vg)| format!("{pool}: {} of {}", vg.available().about(), vg.size.about()));
    let words: Vec<_> = words.collect();
    if words.is_empty() { "-".to_owned() } else { words.join(", ") }
}

/// Of all its devices.
fn sizes(volume: &Volume, none: &str, text: impl Fn(Size) -> String) -> String {
    let all = [&volume.size].into_iter().chain(volume.more.values());
    all.map(|size| size.map_or(none.to_owned(), &text)).collect::<Vec<_>>().join("+")
}

fn volumes(view: &View) -> Vec<Vec<String>> {
    let mut rows = vec![header(&["VOLUME", "SIZE", "STATE", "WHERE"])];
    for volume in view.intent.volumes.values() {
        rows.push(vec![
            volume.name.to_string(),
            sizes(volume, "-", Size::about),
            volume_state(view, volume).short(),
            view.intent.assignments.get(&volume.id).map_or("-".to_owned(), |a| place(view, a)),
        ]);
    }
    rows
}

/// `box1* box2 (box3)`
fn place(view: &View, assignment: &Assignment) -> String {
    let primaries = primaries(&view.world(), assignment);
    let clients = view.intent.volume_of(assignment).map(|volume| &volume.clients);
    let word = |name: &BoxName| {
        let star = if primaries.contains(&name) { "*" } else { "" };
        match assignment.legs.get(name).and_then(|leg| leg.pool.as_ref()) {
            Some(_) => format!("{name}{star}"),
            None if clients.is_some_and(|clients| clients.contains(name)) => format!("[{name}{star}]"),
            None => format!("({name}{star})"),
        }
    };
    let diskless = assignment.legs.iter().filter(|(_, leg)| leg.pool.is_none()).map(|(name, _)| name);
    assignment.replicas().chain(diskless).map(word).collect::<Vec<_>>().join(" ")
}

/// Removed volumes of which some box still has a part: resource to boxes.
fn dying(view: &View) -> Vec<String> {
    let mut left: BTreeMap<&str, Vec<&BoxName>> = BTreeMap::new();
    for removal in view.intent.removals.values() {
        if !view.intent.assignments.contains_key(&removal.id) {
            left.entry(removal.resource.as_str()).or_default().push(&removal.on);
        }
    }
    let words = |boxes: &[&BoxName]| {
        let word = |name: &&BoxName| match view.alive.contains(*name) {
            true => name.to_string(),
            false => format!("{name} (away)"),
        };
        boxes.iter().map(word).collect::<Vec<_>>().join(", ")
    };
    left.iter().map(|(name, boxes)| format!("removed: {name} is dying on {}", words(boxes))).collect()
}

/// One volume: its state and its legs.
pub fn volume_status(view: &View, volume: &Volume) -> String {
    let state = volume_state(view, volume);
    let mut lines = vec![
        format!("volume    {} ({})", volume.name, volume.first_id()),
        format!("state     {}", state_line(view, volume)),
        format!("size      {}", sizes(volume, "none yet", |size| size.to_string())),
        format!("replicas  {}", view.intent.replicas_of(volume)),
    ];
    let pool = view.intent.pool_of(volume);
    lines.push(format!("pool      {}", pool.map_or("none".to_owned(), |pool| pool.to_string())));
    if let Some(assignment) = view.intent.assignments.get(&volume.id) {
        lines.push(format!("device    {}", view.device(assignment.minor)));
        if assignment.called.is_some() {
            lines.push(format!("resource  {} for DRBD, LV {}.0", assignment.resource, assignment.resource));
        }
        lines.extend(serving(view, volume).map(|serving| format!("service   {serving}")));
        lines.extend(votes(view, assignment).map(|votes| format!("votes     {votes}")));
        lines.extend(history::progress(view, volume).into_iter().map(|line| format!("sending   {line}")));
        lines.push(String::new());
        lines.extend(columns(&legs(view, volume, assignment)));
    } else if state == State::Undeployed {
        lines.push(format!("next      echo 1 > volumes/{}/deployed", volume.name));
    } else if state == State::Unsized {
        let unsized_nr = volume.more.iter().find(|(_, size)| size.is_none()).map(|(nr, _)| nr);
        let file = unsized_nr.map_or("size".to_owned(), |nr| format!("devices/{nr}/size"));
        lines.push(format!("next      echo 20G > volumes/{}/{file}", volume.name));
    }
    let problems = volume_health(view, volume);
    if !problems.is_empty() {
        lines.push(String::new());
        lines.extend(problems);
    }
    lines.join("\n")
}

/// DRBD 9: how many legs its quorum counts, and how many can be lost now. An odd number of replicas needs
/// nobody else's vote.
fn votes(view: &View, assignment: &Assignment) -> Option<String> {
    let nine = assignment.legs.keys().any(|name| view.world().drbd(name).is_some_and(|drbd| drbd.is_9()));
    let all = assignment.legs.values().filter(|leg| !leg.silent).count();
    let copies = assignment.replicas().count();
    if !nine || all == 2 {
        return nine.then(|| "off: with two boxes, neither has a majority alone".to_owned());
    }
    let good = Replica::copies(&view.world(), assignment).filter(Replica::is_up_to_date).count();
    let spare = match failures_to_lose_quorum(view, assignment)? {
        0 => "but too few are reachable for a majority".to_owned(),
        1 => "none can be lost now".to_owned(),
        n if (1..n).contains(&good) => {
            format!("any {} can be lost now, but not the last UpToDate copy", n - 1)
        }
        n => format!("any {} can be lost now without losing quorum", n - 1),
    };
    Some(format!("{}, {spare}", if copies.is_multiple_of(2) { all } else { copies }))
}

fn legs(view: &View, volume: &Volume, assignment: &Assignment) -> Vec<Vec<String>> {
    let primaries = primaries(&view.world(), assignment);
    let mut rows = vec![header(&["BOX", "KIND", "ROLE", "DISK", "SYNC", "LINKS"])];
    for name in view.intent.boxes_of(volume) {
        rows.push(vec![
            name.to_string(),
            kind_word(view, volume, name).to_owned(),
            if primaries.contains(&name) { "primary" } else { "secondary" }.to_owned(),
            disk_word(view, assignment, name).to_owned(),
            sync_word(view, assignment, name),
            links_words(view, assignment, name),
        ]);
    }
    rows
}

/// `on/BOX/sync`: `43.10%`, or `-` where nothing is being brought up to date.
pub fn sync_word(view: &View, assignment: &Assignment, name: &BoxName) -> String {
    let done = sync_done_hundredths(view, assignment, name);
    done.map_or("-".to_owned(), |done| format!("{}.{:02}%", done / 100, done % 100))
}
