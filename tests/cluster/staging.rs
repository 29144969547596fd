//! Requests that wait for the end of their writer's value, through the failure of each box.

use holdfast_model::{refusal::Errno, wish::Wish};
use holdfast_sim::{Command, Session};
use holdfast_tree::{self as tree};

const TOKEN: u64 = 7;
/// box1 leads.
const WRITER: usize = 1;

fn run(session: &mut Session, lines: &str) -> String {
    let commands = lines.split("; ").map(|line| Command::parse(line).unwrap());
    let said = commands.flat_map(|command| session.command(&command)).collect::<Vec<_>>().join(" ");
    assert_eq!(session.world.check.broken, None);
    said
}

/// On each DRBD, with a volume on the leader and box3.
fn each_cluster(test: impl Fn(&mut Session)) {
    for drbd in [8, 9] {
        let session = &mut Session::new();
        let setup =
            format!("cluster 3 {drbd} 1G; mkdir volumes/db; write volumes/db/spec size=64M place=box1,box3");
        assert_eq!(run(session, &format!("{setup}; quiet; cat leader")), "box1");
        test(session);
    }
}

fn answer(session: &mut Session, ticket: u64) -> Result<(), Errno> {
    while !session.world.answers.contains_key(&ticket) {
        assert!(session.world.step(u64::MAX));
    }
    session.world.answers[&ticket].clone().map_err(|refusal| refusal.errno)
}

fn ask(session: &mut Session, wish: Wish) -> Result<(), Errno> {
    let ticket = session.world.wish(WRITER, "volumes/db", wish);
    answer(session, ticket)
}

fn line(session: &Session, token: u64, path: &str, value: &str) -> Wish {
    let view = session.world.view(WRITER).unwrap();
    Wish::Stage(token, Box::new(tree::write(&view, path, value.as_bytes(), 0).unwrap()))
}

fn stage(session: &mut Session, path: &str, value: &str) {
    assert_eq!(ask(session, line(session, TOKEN, path, value)), Ok(()));
}

fn end(session: &mut Session, keep: bool) {
    assert_eq!(ask(session, Wish::Unstage { token: TOKEN, keep }), Ok(()));
}

#[test]
fn a_line_that_is_taken_back_has_had_no_effect() {
    each_cluster(|session| {
        stage(session, "volumes/db/spec", "replicas=1 place=box3");
        assert_eq!(run(session, "run 900; ls volumes/db/on").split(' ').next(), Some("box1"));
        end(session, false);
        assert_eq!(
            run(session, "quiet; cat volumes/db/place; cat volumes/db/on/box1/disk"),
            "box1 box3 UpToDate"
        );
    });
}

#[test]
fn a_value_is_in_force_when_it_has_ended() {
    each_cluster(|session| {
        stage(session, "volumes/db/size", "128M");
        assert_eq!(run(session, "on box2 cat volumes/db/size"), "64M");
        end(session, true);
        assert_eq!(run(session, "on box2 cat volumes/db/size"), "128M");
    });
}

#[test]
fn wait_goes_on_until_the_value_is_in_force() {
    each_cluster(|session| {
        stage(session, "volumes/db/size", "128M");
        assert_eq!(run(session, "wait box2 db; on box2 cat volumes/db/size"), "128M");
    });
}

#[test]
fn no_other_request_takes_its_space() {
    each_cluster(|session| {
        run(session, "mkdir volumes/other; write volumes/other/place box1 box3");
        stage(session, "volumes/db/size", "600M");
        let other =
            session.world.wish(2, "volumes/other", line(session, TOKEN + 1, "volumes/other/size", "600M"));
        run(session, "run 900");
        end(session, true);
        assert_eq!(answer(session, other), Err(Errno::NoSpace));
        assert_eq!(run(session, "quiet; cat volumes/db/size"), "600M");
    });
}

#[test]
fn a_granted_line_survives_the_loss_of_any_box() {
    for failure in
        ["power-off box1", "crash box1; start box1", "stop box1", "power-off box2", "crash box2; start box2"]
    {
        each_cluster(|session| {
            stage(session, "volumes/db/size", "128M");
            assert_eq!(run(session, &format!("{failure}; run 20000; on box3 cat volumes/db/size")), "128M");
        });
    }
}

#[test]
fn the_next_leader_lets_the_writer_take_its_line_back() {
    each_cluster(|session| {
        stage(session, "volumes/db/size", "128M");
        run(session, "power-off box1");
        while ask(session, Wish::Unstage { token: TOKEN, keep: false }).is_err() {}
        assert_eq!(run(session, "run 20000; on box3 cat volumes/db/size"), "64M");
    });
}

#[test]
fn a_cluster_setting_does_not_name_the_old_leader_again() {
    each_cluster(|session| {
        stage(session, "heal-after", "2h");
        run(session, "power-off box1; run 20000");
        let view = session.world.view(WRITER).unwrap();
        let cluster = view.intent.cluster.as_ref().unwrap();
        assert_eq!((cluster.heal_after_s, Some(&cluster.leader)), (Some(7_200), view.leader.as_ref()));
    });
}

#[test]
fn a_line_that_is_given_up_in_the_queue_is_never_staged() {
    each_cluster(|session| {
        stage(session, "heal-after", "2h");
        session.world.wish(WRITER, "volumes/db", line(session, TOKEN + 1, "volumes/db/size", "128M"));
        assert_eq!(ask(session, Wish::Unstage { token: TOKEN + 1, keep: false }), Ok(()));
        end(session, true);
        assert_eq!(run(session, "run 20000; cat volumes/db/size"), "64M");
    });
}

#[test]
fn the_queued_lines_of_a_dead_daemon_are_never_staged() {
    each_cluster(|session| {
        stage(session, "heal-after", "2h");
        session.world.wish(2, "volumes/db", line(session, TOKEN + 1, "volumes/db/size", "128M"));
        run(session, "run 100; crash box3; run 100");
        end(session, true);
        assert_eq!(run(session, "run 20000; cat volumes/db/size"), "64M");
    });
}
