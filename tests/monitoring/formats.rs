//! The names that scripts and dashboards rely on.

use std::{collections::BTreeSet, fs};

use holdfast_core::status::problem::Code;
use serde_json::Value;

use super::site::{FAULTS, HOSTILE, Site};

fn fields(path: &str, value: &Value) -> Vec<String> {
    match value {
        Value::Object(map) => {
            map.iter().flat_map(|(key, value)| fields(&format!("{path}.{key}"), value)).collect()
        }
        Value::Array(list) => list.iter().flat_map(|value| fields(&format!("{path}[]"), value)).collect(),
        Value::Null => Vec::new(),
        Value::Bool(_) => vec![format!("{path} boolean")],
        Value::Number(_) => vec![format!("{path} number")],
        Value::String(_) => vec![format!("{path} string")],
    }
}

/// A metric's name, and the names of its labels.
fn series(line: &str) -> String {
    let labels = line.split(['{', ',']).filter_map(|part| Some(part.split_once("=\"")?.0));
    line.split(['{', ' ']).take(1).chain(labels).collect::<Vec<_>>().join(" ")
}

fn complete() -> Site {
    let mut site = Site::busy();
    site.back_up(Some("full"));
    site
}

/// `HOLDFAST_RENEW` does not rewrite this list: no line may ever leave it.
#[test]
fn fields_metrics_and_codes_only_grow() {
    let mut found: BTreeSet<_> = Code::ALL.iter().map(|(_, name, _)| format!("code {name}")).collect();
    for mut site in [complete(), FAULTS[2].happen(), FAULTS[5].happen()] {
        found.extend(fields("", &serde_json::from_str(&site.read("status.json")).unwrap()));
        found.extend(site.read("metrics").lines().filter(|line| !line.starts_with('#')).map(series));
    }
    let promised: BTreeSet<_> =
        fs::read_to_string("tests/monitoring/schema.txt").unwrap().lines().map(str::to_owned).collect();
    assert!(promised.is_subset(&found), "promised and gone: {:#?}", &promised - &found);
    assert!(
        found.is_subset(&promised),
        "add to schema.txt:\n{}",
        Vec::from_iter(&found - &promised).join("\n")
    );
}

#[test]
fn the_reference_has_every_code_and_metric() {
    let mut page = "# Problem codes and metrics\n\nThis page is generated. [Monitoring](monitoring.md) explains where these names appear.\n\n\
        ## Problem codes\n\n| code | severity | meaning |\n|---|---|---|\n".to_owned();
    for (code, name, meaning) in Code::ALL {
        page += &format!("| `{name}` | {} | {meaning} |\n", code.at("", "").severity.as_str());
    }
    page += "\n## Metrics\n\n| name | labels | meaning |\n|---|---|---|\n";
    let metrics = complete().read("metrics");
    for lines in metrics.split("# HELP ").skip(1).map(|family| Vec::from_iter(family.lines())) {
        let ((name, help), series) = (lines[0].split_once(' ').unwrap(), series(lines[2]));
        page += &format!("| `{name}` | {} | {help} |\n", series.split_once(' ').unwrap_or_default().1);
    }
    holdfast_testkit::golden::golden("docs/monitoring-reference.md", &page);
}

#[test]
fn foreign_text_survives_json_unchanged() {
    assert_eq!(Site::new("cluster 3 9").status().boxes[1].disks[0].model.as_deref(), Some(HOSTILE));
}

#[test]
fn copies_and_quorum_are_counted_on_both_generations() {
    for drbd in [8, 9] {
        let mut site = Site::new(&format!("cluster 3 {drbd}"));
        let seen = ["run 1s", "power-off box3; run 30s", "power-off box1; run 30s"].map(|script| {
            site.run(script);
            let db = &site.status().volumes[0];
            (db.usable_copies, db.quorum_margin)
        });
        assert_eq!(seen, [(2, Some(1)), (2, Some(0)), (0, Some(-1))], "DRBD {drbd}");
    }
}

#[test]
fn a_resync_ends_about_when_it_said() {
    let mut site = Site::busy();
    let resync =
        |site: &mut Site| site.status().volumes[0].copies.iter().find_map(|copy| copy.resync.clone());
    let left_s = resync(&mut site).unwrap().seconds_left.unwrap();
    site.run(&format!("run {}s", left_s * 9 / 10));
    assert!(resync(&mut site).is_some());
    site.run(&format!("run {}s", left_s / 5));
    assert_eq!(resync(&mut site), None);
}
