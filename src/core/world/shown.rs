//! PURE: a view with boxes and pools under the names that `mv` gave them. The tree is served from that.

use std::sync::Arc;

use holdfast_model::{intent::aliases::Aliases, report::Report, values::names::BoxName};

use super::view::{Takeover, View};

/// Translates views. It keeps the last one and its translation: most of the next is the same.
#[derive(Debug, Default)]
pub struct Shown(Option<(View, View)>);

impl Shown {
    /// What people see of `view`: itself, where nothing was renamed.
    pub fn of(&mut self, view: View) -> View {
        let aliases = Aliases::of(&view.intent);
        let last = self.0.take().filter(|(old, _)| Arc::ptr_eq(&old.intent, &view.intent));
        if aliases.is_empty() {
            return view;
        }
        let report = |(name, report): (&BoxName, &Arc<Report>)| {
            let same = last
                .as_ref()
                .filter(|(old, _)| old.reports.get(name).is_some_and(|old| Arc::ptr_eq(old, report)));
            let name = aliases.of_box(name);
            let kept = same.and_then(|(_, shown)| shown.reports.get(&name)).cloned();
            (name, kept.unwrap_or_else(|| aliases.report(report).into()))
        };
        let lines = |lines: &[String]| lines.iter().map(|line| aliases.text(line)).collect();
        let shown = View {
            me: view.me.as_ref().map(|name| aliases.of_box(name)),
            intent: match &last {
                Some((_, shown)) => Arc::clone(&shown.intent),
                None => aliases.intent(&view.intent).into(),
            },
            reports: view.reports.iter().map(report).collect(),
            alive: aliases.set(&view.alive),
            leader: view.leader.as_ref().map(|name| aliases.of_box(name)),
            removed: view.removed.as_ref().map(|text| aliases.text(text)),
            evicts_s: aliases.keys(&view.evicts_s),
            takeover: match &view.takeover {
                Takeover::Unknown => Takeover::Unknown,
                Takeover::Accepted(consequences) => Takeover::Accepted(lines(consequences)),
                Takeover::Refused(why) => Takeover::Refused(aliases.text(why)),
            },
            notes: lines(&view.notes),
            ..view.clone()
        };
        self.0 = Some((view, shown.clone()));
        shown
    }
}
