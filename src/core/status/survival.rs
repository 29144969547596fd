//! Which box or room the cluster could not lose, and what would change that.
//!
//! Nothing is predicted while a box is away and not evicted, nor for a volume that lacks a copy: those are problems already.
//! A volume that is syncing is rated as it will be. A cluster of two boxes is advised to add a third instead.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_model::{
    drbd::DrbdVersion,
    intent::{Assignment, GroupChange, Intent, Volume},
    layout::{Domain, Layout},
    step::lane,
    values::{
        labels::Spread,
        names::{BoxName, LabelName, PoolName},
    },
    wish::{Or, VolumeChange, Wish},
};

use super::{
    advised::refusal,
    healing::{Unhealed, listed},
    problem::{CLUSTER, Code, Problem},
    state::{State, resource_state},
};
use crate::{
    leader::{assign::meta_awaits_copy, place::Wanted, replicas::awaits_copy},
    world::{
        layouts::{by_domains, site},
        view::View,
    },
};

const AWAIT_COPIES: &str = "wait for the copies that are being placed";

/// What the loss of one domain would stop.
#[derive(Default)]
struct Outage<'a> {
    leader: bool,
    /// Also the services on them.
    volumes: Vec<&'a Volume>,
    /// Their volumes continue, but nothing would start them on another box.
    services: Vec<&'a str>,
}

/// One line for each domain whose loss would stop something, and one for each that would leave no space to heal.
pub(super) fn advice(view: &View) -> Vec<Problem> {
    let Some(drbd) = view.all_current().find_map(|(_, report)| report.drbd_version) else {
        return Vec::new();
    };
    let (intent, labels) = (&*view.intent, spread_labels(&view.intent));
    let boxes = intent.members.keys().filter(|on| view.alive.contains(*on));
    let domains = by_domains(intent, &labels, boxes, []).domains();

    let is_whole = intent.members.keys().all(|on| view.alive.contains(on) || view.world().is_evicted(on));
    let outages =
        if is_whole && intent.members.len() > 2 { outages(view, drbd, &labels) } else { BTreeMap::new() };
    let stops = outages.iter().map(|(domain, outage)| sentence(view, drbd, *domain, outage));
    let stops = stops.chain(labels.iter().filter_map(|label| mistyped(intent, label)));
    let unhealed = Unhealed::new(view, drbd);
    let lacks_space = domains.into_iter().filter_map(|domain| unhealed.after(domain));
    Code::SurvivalAdvice.each(CLUSTER, stops).chain(Code::CapacityAdvice.each(CLUSTER, lacks_space)).collect()
}

/// Two values of the label that differ only in letter case. One room would count as two, and hide its loss.
fn mistyped(intent: &Intent, label: &LabelName) -> Option<String> {
    let mut seen = BTreeMap::new();
    intent.members.values().find_map(|member| {
        let (on, value) = (&member.name, member.labels.get(label)?);
        let (other, first) = *seen.entry(value.as_str().to_ascii_lowercase()).or_insert((on, value));
        (first != value).then(|| {
            format!(
                "{label}={first} on {other} and {label}={value} on {on} count as two places: if they are one, correct \
                 nodes/{on}/labels"
            )
        })
    })
}

/// The labels in any `spread`.
fn spread_labels(intent: &Intent) -> Vec<&LabelName> {
    let own = intent.volumes.values().filter_map(|volume| volume.spread.as_ref());
    let all = intent.groups.values().map(|group| &group.spread).chain(own);
    BTreeSet::from_iter(all.filter_map(Spread::label)).into_iter().collect()
}

fn outages<'a>(
    view: &'a View,
    drbd: DrbdVersion,
    labels: &[&'a LabelName],
) -> BTreeMap<Domain<'a>, Outage<'a>> {
    let (intent, world) = (&*view.intent, view.world());
    let is_complete = |a: &&Assignment| a.born && a.replicas().all(|on| view.alive.contains(on));
    let fatal =
        |layout: &Layout<'a>| Vec::from_iter(layout.domains().into_iter().filter(|it| !layout.survives(*it)));
    let mut outages: BTreeMap<_, Outage<'_>> = BTreeMap::new();

    if let Some(store) = intent.meta().filter(is_complete) {
        let layout = world.layout(store, drbd, labels);
        let only = only_able_leader(view, store, drbd).and_then(|on| site(intent, on));
        let stops =
            |domain: &Domain<'_>| !layout.survives(*domain) || only.is_some_and(|site| domain.has(site));
        layout
            .domains()
            .into_iter()
            .filter(stops)
            .for_each(|it| outages.entry(it).or_default().leader = true);
    }

    for volume in intent.volumes.values() {
        let matters = |a: &&Assignment| a.replicas().count() > 1 || volume.wanted_service().is_some();
        let built = intent.assignments.get(&volume.id).filter(matters);
        let Some(a) = built.filter(is_complete) else { continue };
        let layout = world.layout(a, drbd, labels);
        fatal(&layout).into_iter().for_each(|domain| outages.entry(domain).or_default().volumes.push(volume));

        let Some(runs_on) = volume.wanted_service().and_then(|it| site(intent, it.on()?)) else { continue };
        for (domain, outage) in outages.iter_mut().filter(|(_, outage)| outage.leader) {
            if domain.has(runs_on) && layout.survives(*domain) {
                outage.services.push(volume.name.as_str());
            }
        }
    }
    outages
}

/// The leader, while the store's other copy is being synced, or no election is possible yet.
fn only_able_leader<'a>(view: &'a View, store: &Assignment, drbd: DrbdVersion) -> Option<&'a BoxName> {
    let state = resource_state(view, store, &lane(&store.resource));
    let is_syncing = matches!(state, State::Syncing(_) | State::Moving(_));
    let awaits_votes = matches!(state, State::Ready) && !store.elects(&view.intent.members, Some(drbd));
    view.leader.as_ref().filter(|_| store.replicas().count() == 2 && (is_syncing || awaits_votes))
}

fn sentence(view: &View, drbd: DrbdVersion, domain: Domain<'_>, outage: &Outage<'_>) -> String {
    let names = Vec::from_iter(outage.volumes.iter().map(|volume| volume.name.as_str()));
    let stopped = [
        outage.leader.then(|| "the leader".to_owned()),
        (!outage.services.is_empty()).then(|| format!("the service of {}", listed(&outage.services))),
        (!names.is_empty())
            .then(|| format!("volume{} {}", if names.len() > 1 { "s" } else { "" }, listed(&names))),
    ];

    let for_store = outage.leader.then(|| store_remedy(view, drbd, domain));
    let for_volume = outage.volumes.first().map(|volume| volume_remedy(view, drbd, domain, volume));
    let mut remedies = Vec::from_iter(for_store.into_iter().chain(for_volume));
    remedies.dedup();

    let stopped = Vec::from_iter(stopped.into_iter().flatten());
    format!("if {domain} were lost, {} would stop: {}", stopped.join(" and "), remedies.join("; "))
}

fn add_witness(domain: Domain<'_>) -> String {
    match domain {
        Domain::Box(_) => "add a box, which needs no disks".to_owned(),
        Domain::Label(label, _) => format!("add a box in another {label}, which needs no disks"),
    }
}

/// Too few boxes or label values lie outside this domain to outvote it. A box without the label counts as a value of its own.
fn lacks_witness(view: &View, drbd: DrbdVersion, domain: Domain<'_>) -> bool {
    let sites = view.alive.iter().filter_map(|on| site(&view.intent, on));
    let outside = Vec::from_iter(sites.filter(|site| !domain.has(*site)));
    match domain {
        _ if !drbd.is_9() => outside.len() * 2 <= view.intent.members.len(),
        Domain::Box(_) => outside.len() < 2,
        Domain::Label(label, _) => {
            let values =
                BTreeSet::from_iter(outside.iter().map(|site| site.labels.get(label).ok_or(site.name)));
            values.len() < 2
        }
    }
}

fn store_remedy(view: &View, drbd: DrbdVersion, domain: Domain<'_>) -> String {
    let intent = &view.intent;
    let is_changing =
        |store| meta_awaits_copy(&view.world(), store, drbd) || only_able_leader(view, store, drbd).is_some();
    if intent.meta().is_some_and(is_changing) {
        return AWAIT_COPIES.to_owned();
    }
    if lacks_witness(view, drbd, domain) {
        return add_witness(domain);
    }
    let lacks_vote = |it: Layout<'_>| it.copies.len().is_multiple_of(2) && it.voters.is_empty();
    if intent.meta().is_some_and(|store| lacks_vote(view.world().layout(store, drbd, &[]))) {
        return "wait for the tie-breaker of the cluster store to connect".to_owned();
    }

    if let Some(((label, spread), group)) = spread_over(domain).zip(intent.groups.get("default"))
        && group.spread != spread
    {
        let change = GroupChange { spread: Some(spread), ..GroupChange::default() };
        let command = format!("echo {label} > groups/default/spread");
        return match refusal(view, Wish::ChangeGroup(group.name.clone(), change)) {
            None => format!("let the cluster store spread, with {command}"),
            Some(_) => {
                format!("give a box in another {label} space, then set the default group's spread to {label}")
            }
        };
    }

    let pool = intent.meta().and_then(|store| store.legs.values().find_map(|leg| leg.pool.as_ref()));
    match (pool, domain) {
        (Some(pool), Domain::Box(_)) => {
            format!("give another box a disk in pool {pool}, for a copy of the cluster store")
        }
        (Some(pool), Domain::Label(..)) => {
            format!(
                "give one more box outside {domain} a disk in pool {pool}, for a copy of the cluster store"
            )
        }
        (None, _) => "give another box a disk, for a copy of the cluster store".to_owned(),
    }
}

fn spread_over(domain: Domain<'_>) -> Option<(&LabelName, Spread)> {
    let Domain::Label(label, _) = domain else { return None };
    Some((label, Spread::parse(label.as_str()).ok()?))
}

fn volume_remedy(view: &View, drbd: DrbdVersion, domain: Domain<'_>, volume: &Volume) -> String {
    let (intent, name) = (&*view.intent, &volume.name);
    let legs = || intent.assignments.get(&volume.id).into_iter().flat_map(|a| &a.legs);
    let is_inside = |on| site(intent, on).is_some_and(|site| domain.has(site));

    let built = intent.assignments.get(&volume.id).zip(intent.pool_of(volume));
    let is_changing = |(a, pool): (&Assignment, PoolName)| {
        let wanted = Wanted::of(intent, volume, &pool, drbd);
        a.replicas().count() > wanted.replicas || awaits_copy(&view.world(), a, &wanted)
    };
    if built.is_some_and(is_changing) {
        return AWAIT_COPIES.to_owned();
    }
    if intent.replicas_of(volume) == 1 {
        return format!("give it a second copy, with echo 2 > volumes/{name}/replicas");
    }
    if legs().filter(|(on, leg)| leg.pool.is_some() && is_inside(on)).count() > 1 {
        let accepted = spread_over(domain).filter(|(label, spread)| {
            let change = VolumeChange { spread: Some(Or::Set(spread.clone())), ..VolumeChange::default() };
            intent.spread_of(volume) != Some(*label)
                && refusal(view, Wish::ChangeVolume(name.clone(), change)).is_none()
        });
        return match accepted {
            Some((label, _)) => format!("spread the copies, as with echo {label} > volumes/{name}/spread"),
            None => format!("provide space outside {domain} that volumes/{name}/place allows"),
        };
    }
    if lacks_witness(view, drbd, domain) {
        return add_witness(domain);
    }

    match legs()
        .find(|(on, leg)| leg.only_votes() && (is_inside(on) || leg.had_copy || !view.alive.contains(*on)))
    {
        Some((on, _)) if !view.alive.contains(on) => format!("bring {on} back, which votes for {name}"),
        Some((on, leg)) if leg.had_copy => {
            format!("close {name} on {on} for a minute, so that it votes again")
        }
        Some((on, _)) if volume.clients.contains(on) => {
            format!("{on} votes for {name} as a client: detach it, or use DRBD 9.3.1 or newer")
        }
        Some((on, _)) => format!(
            "the tie-breaker of {name} moves by itself once its spread names that label, and it is closed on {on}"
        ),
        None => format!("wait for the tie-breaker of {name}, or see volumes/{name}/status"),
    }
}
