//! Several requests as one, as the API makes them.

use holdfast_model::{
    refusal::Errno,
    values::{
        names::{BoxName, VolumeName},
        properties::{Owner, Properties},
        size::Size,
    },
    wish::{VolumeChange, Wish},
};
use holdfast_sim::{Command, Session};
use holdfast_tree::{self as tree};

fn run(session: &mut Session, lines: &str) -> String {
    lines
        .split("; ")
        .flat_map(|line| session.command(&Command::parse(line).unwrap()))
        .collect::<Vec<_>>()
        .join(" ")
}

fn commit(session: &mut Session, wishes: Vec<Wish>) -> Result<(), Errno> {
    let all = tree::transaction(&session.world.view(1).unwrap(), wishes).map_err(|refusal| refusal.errno)?;
    let ticket = session.world.wish(1, "volumes", all);
    session.world.run(20_000);
    assert_eq!(session.world.check.broken, None);
    session.world.answers.remove(&ticket).unwrap().map_err(|refusal| refusal.errno)
}

fn create(name: &str, mib: u64) -> Vec<Wish> {
    let name = VolumeName::new(name).unwrap();
    let change = VolumeChange { size: Some(Size(mib << 20)), ..VolumeChange::default() };
    vec![Wish::MakeVolume(name.clone()), Wish::ChangeVolume(name, change)]
}

#[test]
fn all_requests_are_granted_or_none() {
    let session = &mut Session::new();
    run(session, "cluster 2 9 1G");
    assert_eq!(commit(session, [create("a", 600), create("b", 600)].concat()), Err(Errno::NoSpace));
    assert_eq!(run(session, "ls volumes"), "");
    assert_eq!(commit(session, [create("a", 60), create("b", 60)].concat()), Ok(()));
    assert_eq!(run(session, "quiet; cat volumes/a/state; cat volumes/b/state"), "ready ready");
}

#[test]
fn a_condition_holds_with_a_renamed_box_until_the_volume_changes() {
    let session = &mut Session::new();
    run(
        session,
        "cluster 3 9; mkdir volumes/a; write volumes/a/place box1 box3; mv nodes/box3 nodes/attic; quiet",
    );
    let read = session.world.view(1).unwrap().intent.volumes["a"].clone();
    let unchanged = Wish::Unchanged(read.name.clone(), read.fingerprint());
    assert_eq!(commit(session, vec![unchanged.clone()]), Ok(()));
    run(session, "write volumes/a/hold 1");
    assert_eq!(commit(session, vec![unchanged]), Err(Errno::Busy));
}

#[test]
fn what_only_root_may_request_is_refused() {
    let session = &mut Session::new();
    run(session, "cluster 3 9");
    let remove = Wish::RemoveBox(BoxName::new("box3").unwrap());
    let credential = Wish::SetProperties(Owner::Credentials, Properties::parse("a=1").unwrap());
    for wish in [remove.clone(), Wish::All(vec![remove]), credential] {
        assert_eq!(commit(session, vec![wish]), Err(Errno::NotPermitted));
    }
}
