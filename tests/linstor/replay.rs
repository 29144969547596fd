//! answers.jsonl holds requests and the answers of LINBIT's LINSTOR 1.33.3, recorded for this project on three nodes with
//! DRBD 9.2.18. holdfast's answers must differ in exactly the ways that differences.txt lists.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::lab::Lab;

/// Each record with its line number, and with the simulator's names for the nodes.
pub fn recorded() -> impl Iterator<Item = (usize, Value)> {
    let rename = |line: String, n| {
        line.replace(&format!("\"n{n}\""), &format!("\"box{n}\""))
            .replace(&format!("/n{n}"), &format!("/box{n}"))
    };
    (1..).zip(
        include_str!("answers.jsonl")
            .lines()
            .map(move |line| serde_json::from_str(&(1..=3).fold(line.to_owned(), rename)).unwrap()),
    )
}

/// The fields whose values do not depend on the machines.
const SAME: &str = "name node_name resource_name resource_group_name storage_pool_name storage_pool provider_kind type \
                    volume_number size_kib place_count flags in_use connected connection_status disk_state count status \
                    synced_on_all supports_snapshots rest_api_version location source_name clone_name nodes RscDfn";

/// The types of all fields by path, and the values of those in [`SAME`]. Properties count as one field.
fn shape(value: &Value, path: &str, found: &mut BTreeMap<String, BTreeSet<String>>) {
    let key = path.rsplit('.').next().unwrap();
    let kind = match value {
        Value::Array(items) => {
            items.iter().for_each(|item| shape(item, path, found));
            "array".to_owned()
        }
        Value::Object(fields) => {
            for (name, field) in fields.iter().filter(|_| !key.ends_with("props")) {
                shape(field, &format!("{path}.{name}"), found);
            }
            "object".to_owned()
        }
        _ if SAME.split(' ').any(|same| same == key) => value.to_string(),
        Value::Number(number) => if number.is_f64() { "float" } else { "integer" }.to_owned(),
        Value::String(_) => "string".to_owned(),
        Value::Bool(_) | Value::Null => "boolean".to_owned(),
    };
    found.entry(path.to_owned()).or_default().insert(kind);
}

fn differences(line: usize, record: &Value, status: u16, ours: &Value) -> Vec<String> {
    let mut theirs = record["answer"].clone();
    if record["status"] != status {
        return vec![format!("{line}:status={status}")];
    }
    let mut found = Vec::new();
    if let Some(entries) = theirs.as_array_mut().filter(|_| ours[0]["ret_code"].is_i64()) {
        // LINSTOR adds an entry for each step on each node.
        if !entries.iter().any(|entry| entry["ret_code"] == ours[0]["ret_code"]) {
            found.push(format!("{line}:code={:#x}", ours[0]["ret_code"].as_i64().unwrap()));
        }
        entries.truncate(1);
    }
    let [theirs, ours] = [&theirs, ours].map(|answer| {
        let mut found = BTreeMap::new();
        shape(answer, "", &mut found);
        found
    });
    for (path, kinds) in &theirs {
        let (parent, key) = path.rsplit_once('.').unwrap_or_default();
        let field = format!("{}.{key}", parent.rsplit('.').next().unwrap());
        match ours.get(path) {
            Some(own) => {
                found.extend(kinds.difference(own).map(|kind| format!("{field}!={}", kind.trim_matches('"'))))
            }
            None if ours.get(parent).is_some_and(|kinds| kinds.contains("object")) => {
                found.push(format!("-{field}"))
            }
            None => {}
        }
    }
    // One line stands for all that has the same cause.
    if record["path"] == "/v1/controller/properties" {
        found.truncate(1);
    }
    found
}

#[test]
fn the_recorded_requests_get_the_recorded_answers() {
    let mut lab = Lab::bare(3, 9);
    lab.run("plug box1 sdd 4G; plug box2 sdd 4G; plug box3 sdd 4G");
    let mut found = BTreeMap::<_, BTreeSet<_>>::new();
    for (line, record) in recorded() {
        match line {
            74 => lab.run("use db box1"),
            77 => lab.run("unuse db box1"),
            // LINSTOR had refused it.
            89 => lab.run("rmdir volumes/db/snapshots/s1"),
            _ => {}
        }
        lab.run("quiet");
        let body = record["body_as_text"].as_str().map_or_else(|| record["body"].to_string(), str::to_owned);
        let (status, answer) =
            lab.send(record["method"].as_str().unwrap(), record["path"].as_str().unwrap(), &body);
        for difference in differences(line, &record, status, &answer) {
            found.entry(difference).or_default().insert(line);
        }
    }
    let listed = include_str!("differences.txt").lines().filter(|line| !line.starts_with('#'));
    let stale: Vec<_> =
        listed.flat_map(str::split_whitespace).filter(|it| found.remove(*it).is_none()).collect();
    assert!(
        found.is_empty() && stale.is_empty(),
        "not listed, with their lines: {found:?}\nlisted, but the same: {stale:?}"
    );
}
