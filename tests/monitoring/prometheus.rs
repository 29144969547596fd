//! The metrics, alert rules and dashboard, with the Prometheus that `get-prometheus` unpacks.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    path::{self},
    process::{Child, Command},
};

use holdfast_testkit::{poll::until, skip};
use serde_json::{Value, json};

use super::site::{FAULTS, Site, THIN};

const PROMTOOL: &str = "target/prometheus/usr/bin/promtool";

/// A directory, and perhaps a server on it. Both go when this is dropped.
struct Scratch(tempfile::TempDir, Option<Child>);

impl Scratch {
    /// None, after saying so, without Prometheus.
    fn new() -> Option<Self> {
        let is_there = fs::exists(PROMTOOL).unwrap();
        if !is_there {
            skip::skip("Prometheus is missing: run tests/monitoring/get-prometheus");
        }
        is_there.then(|| Self(tempfile::tempdir().unwrap(), None))
    }

    fn file(&self, text: &str) -> String {
        fs::write(self.0.path().join("input"), text).unwrap();
        self.0.path().join("input").display().to_string()
    }

    /// Exactly these alerts fire at any time while the site is scraped once a minute, and `each` is called.
    fn expect_alerts(
        &self,
        site: &mut Site,
        minutes: usize,
        each: impl Fn(&mut Site, usize),
        alerts: &[&str],
    ) {
        let (start_s, mut all) = (site.status().time, BTreeMap::<String, Vec<String>>::new());
        for minute in 0..minutes {
            for (series, value) in samples(&site.read("metrics")) {
                // The test's clock starts at 0.
                let value =
                    if series == "holdfast_timestamp_seconds" { value - start_s as f64 } else { value };
                all.entry(series.to_owned()).or_insert_with(|| vec!["stale".to_owned(); minutes])[minute] =
                    value.to_string();
            }
            each(site, minute);
        }
        let input = all.iter().map(|(series, values)| json!({"series": series, "values": values.join(" ")}));
        let expected = alerts
            .iter()
            .map(|name| json!({"labels": format!("{{alertname=\"Holdfast{name}\"}}"), "value": 1}));
        let fired = "max by (alertname) (max_over_time(ALERTS{alertstate=\"firing\"}[2d]))";
        let check = json!({"expr": fired, "eval_time": format!("{}m", minutes - 1), "exp_samples": Vec::from_iter(expected)});
        let test =
            json!({"interval": "1m", "input_series": Vec::from_iter(input), "promql_expr_test": [check]});
        let file = json!({"rule_files": [path::absolute("packaging/monitoring/alerts.yml").unwrap()], "tests": [test]});
        promtool(&["test", "rules", &self.file(&file.to_string())]);
    }

    /// Starts a server on loopback with these samples, and returns its URL.
    fn serve(&mut self, open_metrics: &str) -> String {
        let (data, log) = (self.0.path().join("data").display().to_string(), self.0.path().join("log"));
        promtool(&["tsdb", "create-blocks-from", "openmetrics", &self.file(open_metrics), &data]);
        let mut server = Command::new(PROMTOOL.replace("promtool", "prometheus"));
        server.args([
            "--config.file=/dev/null",
            "--web.listen-address=127.0.0.1:0",
            "--storage.tsdb.path",
            &data,
        ]);
        let server = self.1.insert(server.stderr(File::create(&log).unwrap()).spawn().unwrap());
        let mut said = String::new();
        until("Prometheus listens", || {
            let ended = server.try_wait().unwrap();
            said = fs::read_to_string(&log).unwrap();
            assert_eq!(ended, None, "{said}");
            said.contains("is ready") && said.contains("Listening on")
        });
        let (_, rest) = said.split_once("\"Listening on\" address=").unwrap();
        format!("http://{}", rest.split_whitespace().next().unwrap())
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        drop(self.1.as_mut().map(|server| server.kill().and_then(|()| server.wait())));
    }
}

fn promtool(args: &[&str]) -> String {
    let output = Command::new(PROMTOOL).args(args).output().unwrap();
    let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(output.status.success(), "{args:?}: {said}");
    said
}

fn samples(metrics: &str) -> impl Iterator<Item = (&str, f64)> {
    let pairs =
        metrics.lines().filter(|line| !line.starts_with('#')).map(|line| line.rsplit_once(' ').unwrap());
    pairs.map(|(series, value)| (series, value.parse().unwrap()))
}

#[test]
fn metrics_and_rules_pass_promtool() {
    let Some(scratch) = Scratch::new() else { return };
    let metrics = File::open(scratch.file(&Site::busy().read("metrics"))).unwrap();
    assert!(Command::new(PROMTOOL).args(["check", "metrics"]).stdin(metrics).status().unwrap().success());
    promtool(&["test", "rules", "packaging/monitoring/alerts.test.yml"]);
}

#[test]
fn each_fault_fires_its_alert() {
    let Some(scratch) = Scratch::new() else { return };
    for fault in FAULTS {
        scratch.expect_alerts(&mut fault.happen(), 10, |site, _| site.run("run 1m"), fault.alerts);
    }
    scratch.expect_alerts(&mut Site::busy(), 20, |site, _| site.run("run 1m"), &["RedundancyReduced"]);
}

#[test]
fn no_alert_fires_in_a_day_of_routine_work() {
    let Some(scratch) = Scratch::new() else { return };
    let mut site = Site::new(THIN);
    site.run("write groups/default/snapshot-every 1h; write groups/default/check-every 1d; use db box1");
    let work = [
        "mkdir volumes/web; write volumes/web/size 256M",
        "write volumes/db/size 2G",
        "write preferred-leader box3",
        "write volumes/db/place box1 box3",
        "stop box1; run 6s; start box1",
        "mv volumes/web volumes/www",
    ];
    let each = |site: &mut Site, minute: usize| {
        site.run("put db box1; run 1m");
        if minute % 240 == 30 {
            site.run(work[minute / 240]);
        }
    };
    scratch.expect_alerts(&mut site, 24 * 60, each, &[]);
    assert!(site.status().volumes[0].snapshots.len() >= 20);
}

#[test]
fn every_query_of_the_dashboard_returns_data() {
    let Some(mut scratch) = Scratch::new() else { return };
    let (mut site, mut history, mut time) = (Site::busy(), String::new(), String::new());
    for _ in 0..3 {
        site.run("run 15s");
        time = site.status().time.to_string();
        for (series, value) in samples(&site.read("metrics")) {
            let open = series.strip_suffix('}').map_or(format!("{series}{{"), |open| format!("{open},"));
            history += &format!("{open}instance=\"box2\"}} {value} {time}\n");
        }
    }
    let url = scratch.serve(&(history + "# EOF\n"));
    let dashboard: Value =
        serde_json::from_slice(&fs::read("packaging/monitoring/dashboard.json").unwrap()).unwrap();
    let targets =
        dashboard["panels"].as_array().unwrap().iter().flat_map(|panel| panel["targets"].as_array().unwrap());
    let mut queries: Vec<_> = targets.map(|target| (target["expr"].as_str().unwrap(), "=>")).collect();
    let variables = dashboard["templating"]["list"].as_array().unwrap().iter();
    queries.extend(variables.filter_map(|it| {
        it["query"].as_str()?.strip_prefix("label_values(")?.strip_suffix(')')?.rsplit_once(", ")
    }));
    assert!(queries.len() > 20);
    for (query, expected) in queries {
        let query =
            query.replace("$instance", "box2").replace("$cluster", "model").replace("$__rate_interval", "1m");
        assert!(promtool(&["query", "instant", "--time", &time, &url, &query]).contains(expected), "{query}");
    }
}
