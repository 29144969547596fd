//! `holdfast join TOKEN`: asks a member to take this box in, and writes what it answers into this box's own
//! store.

use std::io::{Read, stdin};

use holdfast_core::rebuild::{Found, rebuild};
use holdfast_daemon::own_store::{self, Identity, Local};
use holdfast_edge::{peer, run::Programs};
use holdfast_model::{
    intent::{Intent, Record},
    level,
    message::{JoinAnswer, JoinAsk},
    storage::backing::STORE_POOL,
    values::{
        names::{BoxName, PoolName},
        token::Token,
    },
};

use super::{Failure, Global, Outcome, fail, network, say, start, storage::Survey, warn};

/// Several times what the longest token has.
const TOKEN_MAX_BYTES: u64 = 1 << 20;

/// Tries each address of the token until a member answers.
pub(super) fn run(
    args: &Global,
    word: &str,
    address: Option<&str>,
    storage: Option<&str>,
    rebuild: bool,
) -> Outcome {
    network::check_root()?;
    let token = if word == "-" { Token::parse(&read_token()?)? } else { Token::parse(word)? };
    own_store::check_new(args.state_dir())?;
    // A box that brings volumes from another cluster keeps the name that it had there.
    let name = if rebuild { network::first_box_name()? } else { network::new_box_name()? };
    Programs::resolve()?;
    // What was given is looked at first.
    let given = address.map(|given| network::address(Some(given))).transpose()?;
    let mut found = if rebuild { bring(&name)? } else { Found::default() };
    if let Some(given) = storage {
        found.uses.insert(PoolName::new(STORE_POOL)?, Survey::take()?.backing(given, true)?);
    }
    let address = match (given, found.address(&name)) {
        (Some(given), _) => given,
        (None, Some(had)) => network::address_as_before(had)?,
        (None, None) => network::address(None)?,
    };
    let fresh = Identity::new(name.clone(), &peer::Identity::generate()?);
    let identity = own_store::begin_join(args.state_dir(), fresh)?;
    let Some(keys) = identity.first.keys() else {
        return fail(
            "the keys of an earlier join attempt are damaged: remove /var/lib/holdfast/joining, then join \
             again",
        );
    };
    let ask = serde_json::to_vec(&JoinAsk {
        name: name.clone(),
        address,
        found: found.records.clone(),
        uses: found.uses.clone(),
        level: level::CURRENT,
    })?;
    let mut failures = Vec::new();
    for at in &token.addresses {
        match peer::join(*at, &token.cluster, token.server_key, token.secret, &keys, &ask) {
            Ok(answer) => return welcome(args, identity, serde_json::from_slice(&answer)?, &found),
            Err(error) => failures.push(error.to_string()),
        }
    }
    fail(format!("no member accepted the join request: {}", failures.join("; ")))
}

/// While a program runs, each local user can read its words.
fn read_token() -> Result<String, Failure> {
    let mut text = String::new();
    stdin().take(TOKEN_MAX_BYTES).read_to_string(&mut text)?;
    Ok(text)
}

/// What this box knows of volumes, for a cluster that was made again elsewhere.
fn bring(name: &BoxName) -> Result<Found, Failure> {
    let found = rebuild(&super::rebuild::look(name)?, false).or_else(fail)?;
    found.notes.iter().for_each(|note| say(format_args!("note: {note}")));
    Ok(found)
}

fn welcome(args: &Global, identity: Identity, answer: JoinAnswer, found: &Found) -> Outcome {
    let records = match answer {
        JoinAnswer::Welcome(records) => records,
        JoinAnswer::Refused(refusal) => return fail(refusal.text),
    };
    let intent = Intent::from_records(records);
    let local = Local::new(identity, intent);
    own_store::create(args.state_dir(), &local)?;
    let Local { identity, intent, .. } = local;
    if let Err(error) = own_store::end_join(args.state_dir()) {
        log::warn!("{error}");
    }
    let name = &identity.name;
    for (pool, backing) in found.uses.iter().filter(|(pool, it)| intent.backing(name, pool) != Some(it)) {
        warn(format_args!(
            "{backing} is not in use yet; once all boxes run this version: echo {pool}={} > /cluster/nodes/{name}/use",
            backing.name
        ));
    }
    if found.uses.is_empty() && intent.members.values().any(|member| member.uses.contains_key(STORE_POOL)) {
        say(format_args!(
            "note: to use existing storage on this box too: echo main=STORAGE > /cluster/nodes/{name}/use"
        ));
    }
    for record in &found.records {
        let Record::Assignment(a) = record else { continue };
        let Some(there) = intent.assignments.get(&a.id) else {
            say(format_args!(
                "note: volume {} does not match the cluster's records, and is left unchanged on this box",
                a.resource
            ));
            continue;
        };
        if there.legs.get(&identity.name) != a.legs.get(&identity.name) {
            say(format_args!(
                "note: the cluster knows {}, but the cluster's records do not match this box's copy, which \
                 is left unchanged",
                a.resource
            ));
        }
    }
    let cluster = intent.cluster.map_or_else(String::new, |c| c.name);
    say(format_args!("{} belongs to cluster {cluster} now", identity.name));
    start(args, "start it with: systemctl enable --now holdfast")
}
