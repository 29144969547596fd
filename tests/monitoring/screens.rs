//! What `top` shows at 80 by 24.

use holdfast_model::values::names::VolumeName;
use holdfast_testkit::golden::golden;
use holdfast_tools::top::{Screen, Theme};
use holdfast_tree::inventory::{Volume, VolumeState};
use ratatui::{
    buffer::Buffer,
    crossterm::event::KeyCode::{self, Char, Down, End, Enter, Esc, Tab},
    layout::Rect,
    style::Color,
};

use super::site::{FAULTS, Site};

const FULL: Theme = Theme { colour: true, unicode: true };

fn screen(site: &mut Site, theme: Theme) -> Screen {
    let mut screen = Screen::new(theme);
    screen.update(site.status(), site.read("events"));
    screen
}

fn after(screen: &mut Screen, keys: &[KeyCode]) -> String {
    keys.iter().for_each(|key| assert!(screen.press((*key).into()).is_continue()));
    screen.text(80, 24) + "\n"
}

/// Hides times of day and the seconds of durations, which depend on the model's delays. Columns stay in place.
fn masked(text: &str) -> String {
    let mut bytes = text.as_bytes().to_vec();
    for (format, mask) in [("00:00:00", "hh:mm:ss"), ("T000000Z", "ThhmmssZ"), ("m00s", "mNNs")] {
        let fits = |(found, wanted): (&u8, u8)| *found == wanted || wanted == b'0' && found.is_ascii_digit();
        for end in format.len()..=bytes.len() {
            let part = &mut bytes[end - format.len()..end];
            if part.iter().zip(format.bytes()).all(fits) {
                part.copy_from_slice(mask.as_bytes());
            }
        }
    }
    String::from_utf8(bytes).unwrap()
}

#[test]
fn each_fault_shows_its_cause_and_command() {
    for fault in FAULTS {
        let text = after(&mut screen(&mut fault.happen(), FULL), &[]);
        golden(format!("tests/monitoring/screens/{}.txt", fault.code), &masked(&text));
        // The resync that makes it miss its schedule comes first.
        let row = if fault.code == "schedule-missed" { 5 } else { 2 };
        assert!(
            text.lines().nth(row).unwrap().ends_with(&format!("{}  $ {}", fault.code, fault.command)),
            "{text}"
        );
    }
}

#[test]
fn rates_resyncs_and_pages_need_neither_colour_nor_unicode() {
    let mut screen = screen(&mut Site::busy(), Theme::default());
    for (name, keys) in [("busy", &[][..]), ("volume", &[Down, Enter]), ("box", &[Esc, Tab, Down, Enter])] {
        let text = after(&mut screen, keys);
        golden(format!("tests/monitoring/screens/{name}.txt"), &masked(&text));
        assert!(text.chars().all(|c| matches!(c, '\n' | ' '..='~')), "{text}");
        let mut buffer = Buffer::empty(Rect::new(0, 0, 80, 24));
        screen.draw(&mut buffer);
        assert!(buffer.content.iter().all(|cell| cell.fg == Color::Reset));
    }
}

#[test]
fn a_thousand_volumes_scroll_filter_and_keep_their_selection() {
    let (mut status, mut screen) = (Site::new("cluster 3 9").status(), Screen::new(FULL));
    status.volumes = (0..1_000)
        .map(|nr| Volume {
            name: VolumeName::new(format!("vm-{nr:03}")).unwrap(),
            ..status.volumes[0].clone()
        })
        .collect();
    screen.update(status.clone(), String::new());
    let text = after(&mut screen, &[End]);
    assert!(text.contains(">vm-999") && text.contains("1000 of 1000") && text.contains("leader  "), "{text}");
    status.volumes[999].state = VolumeState::Stopped;
    screen.update(status.clone(), String::new());
    let text = after(&mut screen, &[]);
    assert!(text.contains(">vm-999") && text.contains(" 1 of 1000"), "{text}");
    assert!(after(&mut screen, &"/VM-47".chars().map(Char).collect::<Vec<_>>()).contains("1 of 10\n"));
    assert!(after(&mut screen, &[Enter, Down, Enter]).contains("VOLUME vm-471"));
    status.volumes.clear();
    screen.update(status, String::new());
    assert!(after(&mut screen, &[]).contains("is gone"));
}

#[test]
fn any_size_is_filled_on_every_page() {
    let mut screen = screen(&mut Site::busy(), FULL);
    for key in [End, Enter, End, Tab].repeat(4) {
        after(&mut screen, &[key]);
        for (width, height) in [(0, 1), (1, 1), (7, 5), (40, 9), (300, 100)] {
            assert_eq!(screen.text(width, height).split('\n').count(), usize::from(height));
        }
    }
}

/// The codes of the problems that stand alone, without advice.
fn heads(site: &mut Site) -> Vec<String> {
    let alone = site.status().problems.into_iter().filter(|it| it.under.is_none());
    alone.map(|it| it.code).filter(|code| !code.ends_with("advice")).collect()
}

#[test]
fn one_cause_is_one_problem_and_hides_no_other() {
    for drbd in [8, 9] {
        let mut site = Site::new(&format!("cluster 3 {drbd}"));
        for nr in 0..9 {
            site.run(&format!(
                "mkdir volumes/pvc-{nr}; write volumes/pvc-{nr}/spec size=64M place=box2,box3"
            ));
        }
        site.run("write volumes/pvc-0/properties Aux/csi.storage.k8s.io/pvc/name=pg Aux/csi.storage.k8s.io/pvc/namespace=shop");
        site.run("quiet; run 10s; power-off box3; run 40s");
        assert_eq!(heads(&mut site), ["box-away"]);
        let mut screen = screen(&mut site, FULL);
        let text = after(&mut screen, &[]);
        for part in ["volume-degraded (9) pvc-0 pvc-1", "claim shop/pg", "nodes/box3 state away"] {
            assert!(text.contains(part), "{part}: {text}");
        }
        assert!(
            after(&mut screen, &[KeyCode::BackTab, Enter, End]).contains("volumes/pvc-8: only one usable")
        );
        site.run("power-on box3; quiet; run 10s; break-disk box3 sdb; run 20s");
        assert_eq!(heads(&mut site), ["disk-unusable"]);
    }
    let mut site = FAULTS[5].happen();
    site.run("power-off box3; run 30s");
    assert_eq!(heads(&mut site), ["box-away", "service-down"]);
}
