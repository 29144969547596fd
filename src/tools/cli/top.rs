//! `holdfast top`: the terminal, and the thread that reads the tree. [`crate::top`] has the screen itself.

use std::{
    env,
    io::{self, IsTerminal},
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
        mpsc::{Receiver, sync_channel},
    },
    thread,
    time::{Duration, Instant},
};

use holdfast_tree::inventory::Inventory;
use ratatui::{
    DefaultTerminal,
    crossterm::{event, terminal},
};
use signal_hook::consts::{SIGINT, SIGTERM};

use super::{Failure, Global, Outcome, say};
use crate::{
    client::Tree,
    top::{Screen, Theme},
};

/// The pause between two reads, unless a read takes more than a fifth of it.
const EVERY: Duration = Duration::from_secs(1);
/// After this time without an answer, the screen says that it is out of date.
const STALE_AFTER: Duration = Duration::from_secs(10);

type Reading = Result<(Inventory, String), Failure>;

fn read(mount: &Path) -> Reading {
    let tree = Tree { mount };
    Ok((tree.status()?, tree.events()?))
}

pub(super) fn run(args: &Global, once: bool) -> Outcome {
    let set = |name| env::var(name).ok().filter(|value| !value.is_empty());
    let locale = ["LC_ALL", "LC_CTYPE", "LANG"].into_iter().find_map(set).unwrap_or_default();
    let mut screen = Screen::new(Theme {
        colour: set("NO_COLOR").is_none(),
        unicode: locale.to_lowercase().contains("utf"),
    });
    let (status, events) = read(args.mount())?;
    screen.update(status, events);
    let size = terminal::size()
        .ok()
        .filter(|(width, height)| io::stdout().is_terminal() && *width > 0 && *height > 0);
    if once || size.is_none() || set("TERM").is_some_and(|term| term == "dumb") {
        let (width, height) = size.unwrap_or((80, 24));
        say(screen.text(width, height));
        return Ok(());
    }
    let ((sender, readings), mount) = (sync_channel(1), std::path::absolute(args.mount())?);
    // A daemon that hangs must not freeze the keys.
    thread::Builder::new().spawn(move || {
        loop {
            let begun = Instant::now();
            if sender.send(read(&mount)).is_err() {
                return;
            }
            thread::sleep((5 * begun.elapsed()).clamp(EVERY, STALE_AFTER / 2));
        }
    })?;
    let ended = ratatui::try_init().and_then(|mut terminal| show(&mut terminal, screen, &readings));
    ratatui::try_restore()?;
    Ok(ended?)
}

fn show(terminal: &mut DefaultTerminal, mut screen: Screen, readings: &Receiver<Reading>) -> io::Result<()> {
    let stop = Arc::new(AtomicBool::new(false));
    for signal in [SIGINT, SIGTERM] {
        signal_hook::flag::register(signal, Arc::clone(&stop))?;
    }
    let (mut answered, mut is_dirty) = (Instant::now(), true);
    while !stop.load(Ordering::Relaxed) {
        if is_dirty {
            terminal.draw(|frame| screen.draw(frame.buffer_mut()))?;
        }
        is_dirty = event::poll(Duration::from_millis(200))?;
        if is_dirty && event::read()?.as_key_press_event().is_some_and(|key| screen.press(key).is_break()) {
            break;
        }
        match readings.try_recv() {
            Ok(Ok((status, events))) => screen.update(status, events),
            Err(_) if answered.elapsed() < STALE_AFTER => continue,
            Ok(Err(_)) | Err(_) => screen.mark_stale(),
        }
        (answered, is_dirty) = (Instant::now(), true);
    }
    Ok(())
}
