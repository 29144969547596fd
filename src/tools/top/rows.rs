//! The items of the four lists, as lines of the overview.

use std::collections::BTreeMap;

use holdfast_core::status::problem::{CLUSTER, Effect, Problem};
use holdfast_model::{
    activity::{Event, Io},
    util::ascii,
    values::names::BoxName,
};
use holdfast_tree::inventory::{BoxState, LegKind, Member, PoolPart, Volume, VolumeState};
use ratatui::{
    style::{Color, Stylize},
    text::{Line, Span},
};

use super::theme::{Theme, bytes, or_dash, wrap};

/// The overview shows this many lines of a problem's text.
const CAUSE_LINES: usize = 2;

#[derive(Clone, Copy)]
pub(super) enum Item<'a> {
    /// With its number among the problems of the same code and path.
    Problem(&'a Problem, usize),
    Volume(&'a Volume),
    Member(&'a Member),
    Event(Event<'a>),
}

impl<'a> Item<'a> {
    pub fn problems(all: &'a [Problem]) -> Vec<Self> {
        let mut counts = BTreeMap::new();
        all.iter()
            .map(|it| {
                Self::Problem(it, *counts.entry((&it.code, &it.path)).and_modify(|n| *n += 1).or_default())
            })
            .collect()
    }

    /// Unique in its list, and stable while the item changes. For a volume or box it is the path.
    pub fn key(&self) -> String {
        match self {
            Self::Problem(problem, nr) => format!("{} {} {nr}", problem.code, problem.path),
            Self::Volume(volume) => format!("volumes/{}", volume.name),
            Self::Member(member) => format!("nodes/{}", member.name),
            Self::Event(event) => event.number.to_string(),
        }
    }

    /// What the filter searches.
    pub fn words(&self) -> String {
        match self {
            Self::Problem(problem, _) => {
                format!("{} {} {}", problem.severity.as_str(), problem.code, problem.text)
            }
            Self::Volume(it) => {
                let uses = it.consumer.iter().chain(&it.service_name).map(String::as_str);
                let service = it.service.iter().map(|it| it.state.as_str());
                let words = it.copies.iter().map(|leg| leg.on.as_str()).chain(uses).chain(service);
                words.fold(format!("{} {}", it.name, it.state), |all, word| all + " " + word)
            }
            Self::Member(member) => format!("{} {}", member.name, member.state),
            Self::Event(event) => event.to_string(),
        }
    }
}

/// How rows are formatted.
pub(super) struct Rows<'a> {
    pub theme: Theme,
    pub leader: Option<&'a BoxName>,
    /// The columns of a whole row.
    pub width: usize,
    /// The columns for the name of a volume or box.
    pub name_width: usize,
}

impl Rows<'_> {
    /// The column headings of the four lists.
    pub fn headings(&self) -> [String; 4] {
        [
            "PROBLEMS".to_owned(),
            format!(
                "{} {:>6} {:8} {:>7} {:>7}  COPIES",
                self.name("VOLUME"),
                "SIZE",
                "STATE",
                "READ/s",
                "WRITE/s"
            ),
            format!("{} {:10} {:6} POOLS", self.name("BOX"), "STATE", "DRBD"),
            "EVENTS".to_owned(),
        ]
    }

    pub fn of(&self, item: &Item<'_>) -> Vec<Line<'static>> {
        match item {
            Item::Problem(problem, _) => self.problem(problem, CAUSE_LINES),
            Item::Volume(volume) => self.volume(volume),
            Item::Member(member) => self.member(member),
            Item::Event(event) => vec![ascii::line(&event_text(event)).into()],
        }
    }

    /// Generated names differ at either end, so a long one loses its middle.
    fn name(&self, name: &str) -> String {
        let (name, width) = (ascii::line(name), self.name_width);
        if name.len() <= width {
            return format!("{name:width$}");
        }
        format!("{}~{}", &name[..width / 2], &name[name.len() - (width - 1) / 2..])
    }

    pub fn problem(&self, problem: &Problem, most_lines: usize) -> Vec<Line<'static>> {
        let mut lines = vec![Line::from(vec![
            self.theme.severity(problem.severity).bold(),
            format!(" {}  ", problem.code).into(),
        ])];
        let (command, mut cause) =
            (format!("$ {}", problem.command), wrap(&problem.text, self.width.saturating_sub(4)));
        if lines[0].width() + command.len() <= self.width {
            lines[0].push_span(command);
        } else {
            lines.extend(wrap(&command, self.width));
        }
        if cause.len() > most_lines {
            cause.truncate(most_lines);
            cause[most_lines - 1].push_span(" ...");
        }
        [lines, cause, problem.effects.iter().map(|effect| self.effect(effect)).collect()].concat()
    }

    /// One line with as many names as fit.
    fn effect(&self, Effect { code, severity, paths }: &Effect) -> Line<'static> {
        let count = if paths.len() > 1 { format!(" ({})", paths.len()) } else { String::new() };
        let mut line =
            Line::from(vec!["  - ".into(), self.theme.severity(*severity), format!(" {code}{count}").into()]);
        for name in paths.iter().filter_map(|path| path.strip_prefix("volumes/")) {
            if line.width() + name.len() + "  ...".len() > self.width {
                line.push_span(" ...");
                break;
            }
            line.push_span(format!(" {}", ascii::line(name)));
        }
        line
    }

    #[allow(clippy::wildcard_enum_match_arm)] // only a colour
    fn volume(&self, volume: &Volume) -> Vec<Line<'static>> {
        let io = volume.copies.iter().filter_map(|leg| leg.io).reduce(Io::plus);
        let colour = match volume.state {
            VolumeState::Ready | VolumeState::Unsized | VolumeState::Undeployed => Color::Reset,
            VolumeState::Stopped | VolumeState::Failed | VolumeState::Wedged => Color::Red,
            _ => Color::Yellow,
        };
        let (read, written) = io.map(|io| (io.read_bytes_per_second, io.written_bytes_per_second)).unzip();
        let mut lines = vec![Line::from(vec![
            format!("{} {:>6} ", self.name(volume.name.as_str()), bytes(volume.size_bytes)).into(),
            self.theme.paint(format!("{:8}", volume.state), colour),
            format!(" {:>7} {:>7} ", bytes(read), bytes(written)).into(),
        ])];
        for leg in &volume.copies {
            let star = if leg.primary { "*" } else { "" };
            let name = if leg.kind == LegKind::Replica {
                format!("{}{star}", leg.on)
            } else {
                format!("({}{star})", leg.on)
            };
            self.append(&mut lines, vec![" ".into(), self.theme.mark(leg.healthy), name.into()]);
        }
        if let Some(consumer) = &volume.consumer {
            self.append(&mut lines, vec![format!(" {}", ascii::line(consumer)).into()]);
        }
        if let Some(service) = &volume.service {
            let text = format!("{} {}", volume.service_name.as_deref().unwrap_or("service"), service.state);
            let colour = if service.is_settled() { Color::Reset } else { Color::Red };
            self.append(&mut lines, vec![self.theme.paint(format!(" {}", ascii::line(&text)), colour)]);
        }
        lines.extend(
            volume.copies.iter().filter_map(|leg| Some(self.theme.resync(&leg.on, leg.resync.as_ref()?))),
        );
        lines
    }

    fn member(&self, member: &Member) -> Vec<Line<'static>> {
        let leads = self.leader == Some(&member.name) && member.state == BoxState::Up;
        let state = if leads { "leader" } else { member.state.as_str() };
        let rest = format!(" {state:8} {:5}", or_dash(member.drbd.as_ref()));
        let mut lines = vec![Line::from(vec![
            (self.name(member.name.as_str()) + " ").into(),
            self.theme.mark(member.reachable),
            format!("{rest:16}").into(),
        ])];
        for pool in &member.pools {
            self.append(&mut lines, vec![format!(" {} ", self.pool(pool)).into()]);
        }
        lines
    }

    pub fn pool(&self, pool: &PoolPart) -> String {
        let percent = 100.0 * pool.used_bytes as f64 / pool.size_bytes.max(1) as f64;
        format!("{} {} of {}", pool.name, self.theme.bar(percent, 5), bytes(Some(pool.size_bytes)))
    }

    /// Continues the last line, or starts another if that is full.
    fn append(&self, lines: &mut Vec<Line<'static>>, spans: Vec<Span<'static>>) {
        let width: usize = spans.iter().map(Span::width).sum();
        match lines.last_mut().filter(|line| line.width() + width <= self.width) {
            Some(line) => line.extend(spans),
            None => lines.push([self.name("").into()].into_iter().chain(spans).collect()),
        }
    }
}

pub(super) fn event_text(Event { time, on, user, kind, path, text, .. }: &Event<'_>) -> String {
    let time = time.get(5..19).unwrap_or(time).replace('T', " ");
    match (*kind, *path) {
        ("request", _) => format!("{time} {user}@{on}: {text}"),
        ("problem" | "cleared", _) | (_, CLUSTER) => format!("{time} {kind} {text}"),
        _ => format!("{time} {path} {kind} {text}"),
    }
}
