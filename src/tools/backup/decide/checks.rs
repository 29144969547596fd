//! What a run checks.

use holdfast_model::backup::{Damage, Plan, Slice, State};

/// `totalBucketsMax` in restic's cmd_check.go.
const SLICES_MAX: u64 = 256;

/// A check: a sample of the new backup, the repository's structure, and all data in some slices.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Check {
    /// Each with the time until which no other is due, in seconds since 1970.
    pub(crate) slices: Vec<(Slice, u64)>,
}

/// How the data is divided over the period of `read-all`: a slice for each check.
struct Rota {
    slices: u64,
    turn_s: u64,
}

impl Rota {
    fn of(plan: &Plan) -> Option<Self> {
        let period_s = plan.read_all_s.filter(|it| *it > 0)?;
        let slices = (period_s / plan.check_s.max(plan.every_s).max(1)).clamp(1, SLICES_MAX);
        Some(Self { slices, turn_s: (period_s / slices).max(1) })
    }

    /// Those since `read_s`, each at most once. On request, at least the present one.
    fn due(&self, read_s: Option<u64>, now_s: u64, is_requested: bool) -> Vec<(Slice, u64)> {
        let now = now_s / self.turn_s;
        // A time in the future is from a wrong clock.
        let next = read_s.map(|it| it / self.turn_s + 1).filter(|next| *next <= now + 1).unwrap_or(now);
        let first =
            if is_requested { next.min(now) } else { next }.max((now + 1).saturating_sub(self.slices));
        let slice = |turn| (Slice { number: turn % self.slices + 1, of: self.slices }, turn * self.turn_s);
        (first..=now).map(slice).collect()
    }
}

/// The check that is due at `now_s`, if any. `is_requested`: by the operator, or because this is the first backup.
pub(crate) fn due(plan: &Plan, state: &State, now_s: u64, is_requested: bool) -> Option<Check> {
    let rota = Rota::of(plan);
    let interval_s = rota.as_ref().map_or(plan.check_s, |it| plan.check_s.min(it.turn_s * it.slices));
    let is_due = match &state.stored.damage {
        None => now_s.abs_diff(state.checked_s) >= interval_s,
        // A slice is a large download. One repetition rules a passing fault out.
        Some(Damage { slice: Some(_), repeated_s: Some(at_s), .. }) => now_s.abs_diff(*at_s) >= interval_s,
        Some(_) => true,
    };
    if !is_due && !is_requested {
        return None;
    }

    let mut slices = rota.map(|it| it.due(state.stored.read_s, now_s, is_requested)).unwrap_or_default();
    let damaged = state.stored.damage.as_ref().and_then(|it| it.slice);
    if let Some(damaged) = damaged.filter(|it| slices.first().is_none_or(|(first, _)| first != it)) {
        slices.insert(0, (damaged, state.stored.read_s.unwrap_or(now_s)));
    }
    Some(Check { slices })
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_S: u64 = 86_400;

    /// The numbers of the slices that runs on these days read.
    fn read(line: &str, days: impl Iterator<Item = u64>) -> Vec<u64> {
        let (plan, mut state, mut read) = (Plan::parse(line).unwrap(), State::default(), Vec::new());
        for now_s in days.map(|day| (20_000 + day) * DAY_S + day % 7) {
            let Some(check) = due(&plan, &state, now_s, false) else { continue };
            state.checked_s = now_s;
            for (slice, at_s) in check.slices {
                state.stored.read_s = Some(at_s);
                read.push(slice.number);
            }
        }
        read.sort_unstable();
        read
    }

    #[test]
    fn a_period_reads_each_slice_once_even_after_an_outage() {
        let all = Vec::from_iter(1..=52);
        for days in [Vec::from_iter(0..365), (0..20).chain(200..365).collect()] {
            let mut read = read("to=/backup read-all=1y", days.into_iter());
            assert!(read.len() <= 53, "{read:?}");
            read.dedup();
            assert_eq!(read, all);
        }
        assert_eq!(read("to=/backup read-all=2d", 0..10).len(), 5);
        assert_eq!(read("to=/backup", 0..365), [0; 0]);
    }

    #[test]
    fn a_damaged_slice_is_read_again_at_once_and_then_at_each_check() {
        let (plan, slice) = (Plan::parse("to=/backup read-all=never").unwrap(), Slice { number: 3, of: 52 });
        let reads = |repeated_s, now_s, is_requested| {
            let mut state = State::default();
            state.stored.damage = Some(Damage { slice: Some(slice), repeated_s, ..Damage::default() });
            due(&plan, &state, now_s, is_requested).is_some_and(|it| it.slices[0].0 == slice)
        };
        assert!(reads(None, 0, false));
        assert!(!reads(Some(0), DAY_S, false));
        assert!(reads(Some(0), DAY_S, true));
        assert!(reads(Some(0), 7 * DAY_S, false));
    }
}
