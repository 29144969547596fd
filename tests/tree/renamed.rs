//! After `mv` of boxes and pools the whole tree has the new names, and the .res files have both.

use holdfast_core::world::view::View;
use holdfast_model::drbd::res_file::ResFile;
use holdfast_sim::{Command, Session};
use holdfast_tree::{self as tree};

/// Paths and texts of all below `path`, but for what does not stay the same over a write.
fn all(view: &View, path: &str) -> Vec<String> {
    let Some(entries) = tree::list(view, path) else {
        let text = String::from_utf8(tree::read(view, path).unwrap_or_default()).unwrap();
        // The store keeps both names, so it grows.
        let lines = text.split_inclusive('\n').filter(|line| !line.starts_with("holdfast_store_used_bytes"));
        return vec![format!("{path}: {}", String::from_iter(lines))];
    };
    let names = entries.into_iter().map(|entry| entry.name);
    let names =
        names.filter(|name| !["README", "token", "revision", "counters", "plan"].contains(&name.as_str()));
    names.flat_map(|name| all(view, format!("{path}/{name}").trim_start_matches('/'))).collect()
}

#[test]
fn the_tree_differs_in_the_names_and_in_nothing_else() {
    for major in [8, 9] {
        let mut session = Session::new();
        let mut after = |lines: &str| {
            for line in lines.split("; ") {
                assert_eq!(session.command(&Command::parse(line).unwrap()), Vec::<String>::new(), "{line}");
            }
            all(&session.world.view(0).unwrap(), "")
        };
        let before = after(&format!(
            "cluster 3 {major}; write trash-keep 1d; write preferred-leader box1; mkdir volumes/db; mkdir volumes/old; \
             write volumes/db/spec size=64M place=box1,box3 pool=main; write volumes/old/spec size=64M place=box2 pool=main; \
             quiet; rmdir volumes/old; quiet; power-off box3; run 60s"
        ));
        let now = after(
            "mv pools/main pools/slow; mv nodes/box1 nodes/oak1; mv nodes/box2 nodes/oak2; mv nodes/box3 nodes/oak3; run 5s",
        );
        assert_eq!(before.len(), now.len());
        for (old, new) in before.iter().zip(now) {
            let old = (1..=3).fold(old.replace("main", "slow"), |text, n| {
                text.replace(&format!("box{n}"), &format!("oak{n}"))
            });
            assert_eq!(old, new, "DRBD {major}");
        }
        let file = ResFile(&session.world.boxes[0].conf["db"]);
        assert_eq!(file.box_of("oak1"), Some("box1"));
        assert!(file.has_disk_on("oak1") && file.content("db").unwrap().hosts.contains_key("box1"));
    }
}
