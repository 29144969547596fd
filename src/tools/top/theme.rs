//! Colours, symbols and the formats of numbers. Nothing is told by colour alone.

use holdfast_core::status::problem::Severity;
use holdfast_model::{
    util::ascii,
    values::{names::BoxName, size::Size},
};
use holdfast_tree::inventory::Resync;
use ratatui::{
    style::{Color, Style},
    text::{Line, Span},
};

/// What the terminal can show.
#[derive(Clone, Copy, Debug, Default)]
pub struct Theme {
    /// ANSI colours.
    pub colour: bool,
    /// Check marks and blocks, rather than ASCII.
    pub unicode: bool,
}

impl Theme {
    pub(super) fn paint(self, text: impl Into<String>, colour: Color) -> Span<'static> {
        Span::styled(text.into(), if self.colour { Style::new().fg(colour) } else { Style::new() })
    }

    pub(super) fn mark(self, is_good: bool) -> Span<'static> {
        let (good, bad) = if self.unicode { ("✓", "✗") } else { ("+", "!") };
        if is_good { self.paint(good, Color::Green) } else { self.paint(bad, Color::Red) }
    }

    pub(super) fn severity(self, severity: Severity) -> Span<'static> {
        let colour = match severity {
            Severity::Advice => Color::Cyan,
            Severity::Warning => Color::Yellow,
            Severity::Critical => Color::Red,
        };
        self.paint(severity.as_str().to_uppercase(), colour)
    }

    pub(super) fn bar(self, percent: f64, width: usize) -> String {
        let (full, empty) = if self.unicode { ("█", "░") } else { ("#", ".") };
        let filled = ((percent / 100.0 * width as f64).round() as usize).min(width);
        format!("{}{} {:.0}%", full.repeat(filled), empty.repeat(width - filled), percent.floor())
    }

    pub(super) fn resync(self, on: &BoxName, resync: &Resync) -> Line<'static> {
        let speed = resync.bytes_per_second.zip(resync.seconds_left);
        let speed = speed.map_or("waiting".to_owned(), |(rate, left_s)| {
            format!("{}/s, {} left", bytes(Some(rate)), span(left_s))
        });
        self.paint(format!("  resync to {on} {}  {speed}", self.bar(resync.percent, 20)), Color::Yellow)
            .into()
    }
}

pub(super) fn bytes(bytes: Option<u64>) -> String {
    bytes.map_or("-".to_owned(), |bytes| if bytes == 0 { "0".to_owned() } else { Size(bytes).about() })
}

pub(super) fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or("-".to_owned(), |value| value.to_string())
}

fn span(seconds: u64) -> String {
    match seconds {
        ..60 => format!("{seconds}s"),
        60..3_600 => format!("{}m{:02}s", seconds / 60, seconds % 60),
        _ => format!("{}h{:02}m", seconds / 3_600, seconds / 60 % 60),
    }
}

/// Indented lines of at most this width. Text from outside goes through here, and so cannot control the terminal.
pub(super) fn wrap(text: &str, width: usize) -> Vec<Line<'static>> {
    let (text, width) = (ascii::line(text), width.saturating_sub(2).max(1));
    let (mut rest, mut lines) = (text.as_str(), Vec::new());
    while !rest.is_empty() {
        let end = rest.get(..=width).map_or(rest.len(), |line| line.rfind(' ').unwrap_or(width));
        lines.push(format!("  {}", &rest[..end]).into());
        rest = rest[end..].trim_start();
    }
    lines
}
