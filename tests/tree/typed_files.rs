//! The files `debug/FILE.json` say the same as each FILE, and show no secret.

use holdfast_core::world::view::View;
use holdfast_model::refusal::Kind;
use holdfast_sim::{Command, Session};
use holdfast_tree::{
    self as tree, Refused,
    inventory::{Progress, Readiness},
};

use crate::support::sample_cluster::{self as world, walk};

fn text(view: &View, path: &str) -> String {
    String::from_utf8(tree::read(view, path).unwrap()).unwrap().trim_end().to_owned()
}

fn after(script: &str) -> View {
    let mut session = Session::new();
    script.split("; ").for_each(|line| drop(session.command(&Command::parse(line).unwrap())));
    session.world.view(0).unwrap()
}

fn refusals(view: &View) -> Vec<Refused> {
    serde_json::from_str(&text(view, &tree::typed_file("errors"))).unwrap()
}

#[test]
fn a_volumes_progress_agrees_with_its_files() {
    for view in [world::world(), world::world_84()] {
        for name in view.intent.volumes.keys() {
            let file = |file| text(&view, &format!("volumes/{name}/{file}"));
            let json = text(&view, &tree::typed_file(&format!("volumes/{name}/state")));
            let now: Progress = serde_json::from_str(&json).unwrap();

            assert!(now.detail.starts_with(now.state.as_str()), "{json}");
            assert_eq!([now.used_by(), now.detail, now.error], ["used-by", "state", "error"].map(file));
            assert_eq!(now.opens_here, text(&view, "debug/usable").split(' ').any(|it| it == name.as_str()));
        }
    }
}

#[test]
fn a_snapshot_has_its_readiness_beside_its_line() {
    let view = after(
        "cluster 3 9; mkdir volumes/db; write volumes/db/size 64M; quiet; mkdir volumes/db/snapshots/s; quiet",
    );
    for file in ["volumes/db/snapshots/s/state", "groups/default/snapshots/s/state"] {
        let (state, line): (Readiness, String) =
            serde_json::from_str(&text(&view, &tree::typed_file(file))).unwrap();
        assert!(line.starts_with(state.as_str()) && line == text(&view, file), "{file}: {line}");
    }
}

#[test]
fn a_refusal_has_its_kinds_beside_its_line() {
    let view = after("cluster 3 9; mkdir volumes/db; write volumes/db/spec size=64M sector-size=4096; quiet");
    let last = refusals(&view).pop().unwrap();
    assert_eq!(text(&view, "errors").lines().last(), Some(last.to_string().as_str()));
    assert!(last.line.about == "volumes/db" && last.line.kinds.contains(&Kind::Sectors), "{last}");
}

#[test]
fn no_json_file_shows_a_password_or_a_fingerprint() {
    let view = after(
        "cluster 3 9; mkdir volumes/db; write volumes/db/size 64M; write volumes/db/serve-chap ann hush-hush-hush; quiet",
    );
    assert!(text(&view, "volumes/db/serve-chap").contains("hush"));

    for (path, _) in walk(&view).into_iter().filter(|(path, _)| path.ends_with(".json")) {
        let json = text(&view, &path);
        assert!(!json.contains("hush") && !json.contains("fingerprint"), "{path}: {json}");
    }
}
