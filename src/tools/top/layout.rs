//! Divides the screen among the lists, and scrolls them. Only visible rows are formatted.

use holdfast_core::status::problem::Severity;
use holdfast_model::{util::ascii, values::date::utc};
use ratatui::{
    buffer::Buffer,
    layout::Rect,
    style::{Color, Stylize},
    text::{Line, Span, Text},
    widgets::Widget,
};

use super::{
    Screen, TITLES, details,
    rows::{Item, Rows},
};

/// When the screen is short, each list gets lines in these proportions.
const SHARES: [usize; 4] = [6, 6, 3, 3];
/// The columns that a volume's row needs besides its name.
const BESIDE_NAME: usize = 56;

impl Screen {
    /// Fills the buffer, whatever its size.
    pub fn draw(&mut self, buffer: &mut Buffer) {
        let Rect { width, height, .. } = buffer.area;
        let (width, height) = (usize::from(width).saturating_sub(1), usize::from(height).saturating_sub(2));
        let names = self
            .status
            .volumes
            .iter()
            .map(|it| it.name.as_str().len())
            .chain(self.status.boxes.iter().map(|it| it.name.as_str().len()));
        let name_width = names.max().unwrap_or(0).min(width.saturating_sub(BESIDE_NAME)).max("VOLUME".len());
        let rows = Rows { theme: self.theme, leader: self.status.leader.as_ref(), width, name_width };
        let mut body = match self.opened {
            None => self.overview(&rows, height),
            Some(scrolled) => {
                let items = self.items(self.focus);
                let page = self
                    .position(&items)
                    .map(|at| details::page(&rows, &items[at], &self.status, &self.events));
                let mut page = page.unwrap_or_else(|| vec!["This entry is gone.".into()]);
                page.split_off(*self.opened.insert(scrolled.min(page.len().saturating_sub(height))))
            }
        };
        body.resize(height, Line::default());
        Text::from([vec![self.header(width)], body, vec![self.footer()]].concat())
            .render(buffer.area, buffer);
    }

    fn header(&self, width: usize) -> Line<'static> {
        let (status, time) = (&self.status, utc(self.status.time));
        if self.is_stale {
            return self
                .theme
                .paint(format!("STALE since {time}: no answer; systemctl status holdfast"), Color::Red)
                .reversed()
                .into();
        }
        let worst =
            status.problems.first().map(|problem| problem.severity).filter(|worst| *worst > Severity::Advice);
        let health = worst.map_or(self.theme.paint("OK", Color::Green), |worst| self.theme.severity(worst));
        let cluster = status.cluster.as_deref().unwrap_or("none");
        let [on, leader] =
            [&status.on, &status.leader].map(|name| name.as_ref().map_or("none", |it| it.as_str()));
        let left = ascii::line(&format!("  cluster {cluster}, seen from {on}, leader {leader}"));
        let space = width.saturating_sub(health.width() + time.len());
        health.bold() + Span::from(format!("{left:space$} {time}"))
    }

    fn footer(&self) -> Line<'static> {
        let filter = ascii::line(&self.filter);
        Line::from(match (self.is_typing, self.opened) {
            (true, _) => format!("/{filter}_  Enter keep  Esc clear"),
            (_, Some(_)) => "Up/Down scroll  Esc back  q quit".to_owned(),
            _ if !filter.is_empty() => format!("/{filter}  Esc clear  Tab next list  Enter open  q quit"),
            _ => {
                "Tab next list  Enter open  / filter  q quit              * in use  (box) no copy".to_owned()
            }
        })
        .dim()
    }

    fn overview(&self, rows: &Rows<'_>, height: usize) -> Vec<Line<'static>> {
        let lists = [0, 1, 2, 3].map(|list| self.items(list));
        let needs = lists
            .each_ref()
            .map(|items| items.iter().take(height).map(|item| rows.of(item).len()).sum::<usize>());
        let mut heights = [0; 4];
        for _ in 0..height.saturating_sub(TITLES.len()) {
            let unfilled = (0..TITLES.len()).filter(|list| heights[*list] < needs[*list]);
            if let Some(list) = unfilled.min_by_key(|list| heights[*list] * 6 / SHARES[*list]) {
                heights[list] += 1;
            }
        }
        let mut lines = Vec::new();
        for (list, (items, heading)) in lists.iter().zip(rows.headings()).enumerate() {
            let selected = (list == self.focus).then(|| self.position(items).unwrap_or(0));
            let count = match selected {
                _ if items.is_empty() && !self.filter.is_empty() => "no match".to_owned(),
                _ if items.is_empty() => format!("no {}", TITLES[list]),
                Some(at) => format!("{} of {}", at + 1, items.len()),
                None => items.len().to_string(),
            };
            let space = rows.width.saturating_sub(count.len());
            lines.push(Line::from(format!(" {heading:space$}{count}")).reversed());
            lines.extend(window(rows, items, selected, heights[list]));
        }
        lines
    }
}

/// Exactly `height` lines of a list, with the selected item among them.
fn window(rows: &Rows<'_>, items: &[Item<'_>], selected: Option<usize>, height: usize) -> Vec<Line<'static>> {
    let (last, mut used) = (selected.unwrap_or(0), 0);
    let fitting = items.iter().take(last + 1).rev().take_while(|item| {
        used += rows.of(item).len();
        used <= height
    });
    let visible = items.iter().enumerate().skip(last + 1 - fitting.count().max(1));
    let lines = visible.flat_map(|(at, item)| {
        rows.of(item).into_iter().enumerate().map(move |(nr, mut line)| {
            let is_selected = nr == 0 && selected == Some(at);
            line.spans.insert(0, if is_selected { ">" } else { " " }.into());
            if is_selected { line.bold() } else { line }
        })
    });
    lines.chain(std::iter::repeat_with(Line::default)).take(height).collect()
}
