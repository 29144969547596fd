//! The screen of `holdfast top`: what is selected, and what the keys do. It knows neither the terminal nor the tree.

mod details;
mod layout;
mod rows;
mod theme;

use std::{collections::BTreeSet, ops::ControlFlow};

use ratatui::{
    buffer::Buffer,
    crossterm::event::{KeyCode, KeyEvent, KeyModifiers},
    layout::Rect,
};
use rows::Item;
pub use theme::Theme;

use holdfast_model::activity::Event;
use holdfast_tree::inventory::{Inventory, VolumeState};

/// The lists, from top to bottom.
const TITLES: [&str; 4] = ["problems", "volumes", "boxes", "events"];
const VOLUMES: usize = 1;
/// The rows that Page Up and Page Down move.
const PAGE: isize = 10;

/// See the module.
#[derive(Default)]
pub struct Screen {
    theme: Theme,
    status: Inventory,
    events: String,
    is_stale: bool,
    filter: String,
    is_typing: bool,
    /// The list that the keys act on.
    focus: usize,
    /// The [key](Item::key) of its selected item, so that the selection survives a new order. None: the first.
    selected: Option<String>,
    /// The selected item is open, and scrolled by this many lines.
    opened: Option<usize>,
}

impl Screen {
    /// An empty overview.
    pub fn new(theme: Theme) -> Self {
        Self { theme, focus: VOLUMES, ..Self::default() }
    }

    /// Takes new contents of `status.json` and `events`.
    pub fn update(&mut self, mut status: Inventory, events: String) {
        status.volumes.sort_by_key(|volume| {
            let serves = volume.service.as_ref().is_none_or(|service| service.is_settled());
            (
                volume.size_bytes.is_none(),
                serves && volume.state == VolumeState::Ready,
                serves && volume.usable_copies > 0,
            )
        });
        status.boxes.sort_by_key(|member| member.reachable);
        (self.status, self.events, self.is_stale) = (status, events, false);
    }

    /// The daemon does not answer. The last contents stay, with a warning, until the next update.
    pub fn mark_stale(&mut self) {
        self.is_stale = true;
    }

    /// Handles a key. `Break` means quit.
    #[allow(clippy::wildcard_enum_match_arm)] // most keys do nothing
    pub fn press(&mut self, key: KeyEvent) -> ControlFlow<()> {
        match key.code {
            KeyCode::Char('c') if key.modifiers.contains(KeyModifiers::CONTROL) => {
                return ControlFlow::Break(());
            }
            KeyCode::Char(c) if self.is_typing => self.filter.push(c.to_ascii_lowercase()),
            KeyCode::Backspace if self.is_typing => drop(self.filter.pop()),
            KeyCode::Enter if self.is_typing => self.is_typing = false,
            KeyCode::Char('q') => return ControlFlow::Break(()),
            KeyCode::Char('/') => (self.filter, self.is_typing, self.opened) = (String::new(), true, None),
            KeyCode::Esc | KeyCode::Enter if self.opened.is_some() => self.opened = None,
            KeyCode::Esc => (self.filter, self.is_typing) = (String::new(), false),
            KeyCode::Enter => {
                self.step(0);
                self.opened = self.selected.as_ref().map(|_| 0);
            }
            KeyCode::Tab => self.turn(1),
            KeyCode::BackTab => self.turn(TITLES.len() - 1),
            KeyCode::Up | KeyCode::Char('k') => self.step(-1),
            KeyCode::Down | KeyCode::Char('j') => self.step(1),
            KeyCode::PageUp => self.step(-PAGE),
            KeyCode::PageDown => self.step(PAGE),
            KeyCode::Home => self.step(isize::MIN),
            KeyCode::End => self.step(isize::MAX),
            _ => {}
        }
        ControlFlow::Continue(())
    }

    /// The screen as plain lines, at this size in characters.
    pub fn text(&mut self, width: u16, height: u16) -> String {
        let mut buffer = Buffer::empty(Rect::new(0, 0, width, height));
        self.draw(&mut buffer);
        let line = |y| (0..width).map(|x| buffer[(x, y)].symbol()).collect::<String>().trim_end().to_owned();
        (0..height).map(line).collect::<Vec<_>>().join("\n")
    }

    /// Focuses the next list that has items.
    fn turn(&mut self, by: usize) {
        let next = (1..=TITLES.len())
            .map(|n| (self.focus + n * by) % TITLES.len())
            .find(|list| !self.items(*list).is_empty());
        (self.focus, self.selected, self.opened) = (next.unwrap_or(self.focus), None, None);
    }

    fn step(&mut self, by: isize) {
        if let Some(scrolled) = &mut self.opened {
            *scrolled = scrolled.saturating_add_signed(by);
            return;
        }
        let items = self.items(self.focus);
        let at = self.position(&items).unwrap_or(0).saturating_add_signed(by);
        self.selected = items.get(at).or(items.last()).map(Item::key);
    }

    fn position(&self, items: &[Item<'_>]) -> Option<usize> {
        let selected = self.selected.as_ref()?;
        items.iter().position(|item| item.key() == *selected)
    }

    /// The items of a list that match the filter. Without one, what is listed under a cause is left out, and so are
    /// its events: they would push the cause off the screen.
    fn items(&self, list: usize) -> Vec<Item<'_>> {
        let mut items: Vec<_> = match list {
            0 => Item::problems(&self.status.problems),
            VOLUMES => self.status.volumes.iter().map(Item::Volume).collect(),
            2 => self.status.boxes.iter().map(Item::Member).collect(),
            _ => self.events.lines().rev().filter_map(Event::parse).map(Item::Event).collect(),
        };
        let effects = self.status.problems.iter().flat_map(|problem| &problem.effects);
        let listed: BTreeSet<_> = effects.flat_map(|effect| &effect.paths).map(String::as_str).collect();
        items.retain(|item| match item {
            _ if !self.filter.is_empty() => item.words().to_lowercase().contains(&self.filter),
            Item::Problem(problem, _) => problem.under.is_none(),
            Item::Event(event) => {
                matches!(event.kind, "request" | "leader" | "daemon") || !listed.contains(event.path)
            }
            Item::Volume(_) | Item::Member(_) => true,
        });
        items
    }
}
