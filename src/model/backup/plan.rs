//! The line in `groups/GROUP/backup`. Everyone may read it and its refusals, so neither may contain a password.

use std::{collections::BTreeSet, fmt};

use serde::{Deserialize, Serialize};

use crate::{
    refusal::{Errno, Refusal, quote},
    values::{
        date::{span, span_text},
        names::PoolName,
        schedule::Keep,
        size::Size,
        typed::pairs,
    },
};

const KEYS: &str = "to, every, at, keep, check, read-all, timeout, limit, standby and standby-pool";
const DAY_S: u64 = 86_400;
const YEAR_S: u64 = 365 * DAY_S;
const CHECK_S: u64 = 7 * DAY_S;
const SHORTEST_INTERVAL_S: u64 = 300;
const LONGEST_S: u64 = 366 * DAY_S;
const SHORTEST_GRACE_S: u64 = 900;
const ADDRESS_MAX_BYTES: usize = 400;

fn invalid<T>(text: impl Into<String>) -> Result<T, Refusal> {
    Err(Refusal::new(Errno::Invalid, text))
}

/// Where restic's repositories are, in its syntax ("Preparing a new repository" in its manual).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Repository(String);

impl Repository {
    /// EINVAL unless it is a bucket, an SFTP path or an absolute directory.
    pub fn parse(text: &str) -> Result<Self, Refusal> {
        let (scheme, rest) = text.split_once(':').filter(|_| !text.starts_with('/')).unwrap_or(("", text));
        let (scheme, rest) = (scheme.to_ascii_lowercase(), rest.trim_end_matches('/'));
        let is_login = |(user, _): (&str, &str)| scheme != "sftp" || user.contains(':');
        if !text.starts_with('/') && rest.rsplit_once('@').is_some_and(is_login) {
            return invalid(
                "the target seems to contain a login, and everyone may read it: use an ssh key, or give \
                 S3's keys to holdfast offsite setup",
            );
        }
        let has_host_and_path = |rest: &str, between: char| {
            rest.split_once(between)
                .is_some_and(|(host, path)| !host.is_empty() && !host.starts_with('-') && !path.is_empty())
        };
        let fits = match scheme.as_str() {
            "" => text.starts_with('/') && !rest.is_empty(),
            "s3" => ["https://", "http://", ""]
                .iter()
                .find_map(|it| rest.strip_prefix(it))
                .is_some_and(|rest| !rest.contains("://") && has_host_and_path(rest, '/')),
            "sftp" => rest
                .strip_prefix("//")
                .map_or(has_host_and_path(rest, ':'), |url| has_host_and_path(url, '/')),
            _ => false,
        };
        if !fits || !is_plain(text, "+-./:@[]_") {
            return invalid(format!(
                "{} is not a backup target: write s3:https://HOST/BUCKET, sftp:USER@HOST:/DIR or /DIR, \
                 with only letters, digits and +-._ in names",
                quote(text)
            ));
        }
        Ok(Self(if scheme.is_empty() { rest.to_owned() } else { format!("{scheme}:{rest}") }))
    }

    /// As restic takes it.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

fn is_plain(text: &str, signs: &str) -> bool {
    text.len() <= ADDRESS_MAX_BYTES && text.chars().all(|c| c.is_ascii_alphanumeric() || signs.contains(c))
}

/// Where and when a group's volumes are backed up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// The target of backups.
    pub to: Option<Repository>,
    /// There is one run in each interval of so many seconds.
    pub every_s: u64,
    /// Intervals begin so many seconds after midnight UTC.
    pub at_s: u64,
    /// None keeps all, and never deletes any data at the target.
    pub keep: Option<Keep>,
    /// A run checks the stored data once in so many seconds.
    pub check_s: u64,
    /// Checks download all stored data once in so many seconds; 0: never. None: the same, but
    /// nobody has chosen it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub read_all_s: Option<u64>,
    /// A run fails after so many seconds without progress.
    pub timeout_s: u64,
    /// The most that a run uploads to the target in a second, and downloads from it.
    pub limit: Option<Size>,
    /// A box of a second cluster, as ssh takes it.
    pub standby: Option<String>,
    /// The pool for new volumes there.
    pub standby_pool: Option<PoolName>,
}

impl Plan {
    /// The default of `timeout`, in seconds.
    pub const TIMEOUT_S: u64 = 600;

    /// EINVAL names the first bad setting.
    pub fn parse(text: &str) -> Result<Self, Refusal> {
        let Ok(all) = pairs(text) else {
            return invalid(
                "\"backup\" takes KEY=VALUE settings: write a line like to=/backup every=1d keep=7d,4w, or none",
            );
        };
        let mut plan = Self {
            to: None,
            every_s: DAY_S,
            at_s: 0,
            keep: None,
            check_s: CHECK_S,
            read_all_s: None,
            timeout_s: Self::TIMEOUT_S,
            limit: None,
            standby: None,
            standby_pool: None,
        };
        let count = |key: &str| all.iter().filter(|(other, _)| other.eq_ignore_ascii_case(key)).count();
        for (key, value) in &all {
            plan.set(key, value).or_else(|refusal| {
                // A further word may be a pasted password, which that refusal would quote.
                if !value.contains(char::is_whitespace) {
                    return Err(refusal);
                }
                invalid(format!(
                    "{} is followed by several words that do not fit it: write a line like to=/backup every=1d \
                     keep=7d,4w, and give secrets to holdfast offsite setup",
                    quote(&format!("{key:.16}="))
                ))
            })?;
            if count(key) > 1 {
                return invalid(format!("{} is given twice: name each key once", quote(key)));
            }
        }
        if count("keep") == 0 {
            plan.set("keep", if plan.every_s < DAY_S { "24h,7d,4w" } else { "7d,4w" })?;
        }
        if plan.standby.is_none() && (plan.to.is_none() || plan.standby_pool.is_some()) {
            let missing = if plan.standby_pool.is_some() { "standby=HOST" } else { "to=TARGET" };
            return invalid(format!("{} lacks a destination: add {missing}", quote(text)));
        }
        Ok(plan)
    }

    fn set(&mut self, key: &str, value: &str) -> Result<(), Refusal> {
        let unlike = |what: &str| {
            Refusal::new(Errno::Invalid, format!("{} does not fit {key}=: write {what}", quote(value)))
        };
        let span_from = |least_s: u64| {
            Some(span(value)?)
                .filter(|it| (least_s..=LONGEST_S).contains(it))
                .ok_or_else(|| unlike(&format!("{} to {}", span_text(least_s), span_text(LONGEST_S))))
        };
        match key.to_ascii_lowercase().as_str() {
            "to" => self.to = Some(Repository::parse(value)?),
            "every" => self.every_s = span_from(SHORTEST_INTERVAL_S)?,
            "check" => self.check_s = span_from(0)?,
            "read-all" => {
                self.read_all_s = Some(period(value).ok_or_else(|| unlike("1d to 10y, or never"))?);
            }
            "timeout" => self.timeout_s = span_from(10)?,
            "at" => self.at_s = time_of_day(value).ok_or_else(|| unlike("a time in UTC, like 02:30"))?,
            "keep" if value.eq_ignore_ascii_case("all") => self.keep = None,
            "keep" => self.keep = Some(Keep::parse_for_backups(value)?),
            "limit" => {
                let rate =
                    Some(Size::parse(value.trim_end_matches("/s"))?).filter(|it| it.bytes() >= 64 << 10);
                self.limit = Some(rate.ok_or_else(|| unlike("bytes per second from 64K on, like 10M"))?);
            }
            "standby" if value.starts_with(char::is_alphanumeric) && is_plain(value, "-.@_") => {
                self.standby = Some(value.to_owned())
            }
            "standby" => {
                return invalid(
                    "\"standby\" takes HOST or USER@HOST: put ports and other options into /root/.ssh/config",
                );
            }
            "standby-pool" => self.standby_pool = Some(PoolName::new(value)?),
            _ => {
                return invalid(format!(
                    "{} is not a key of backup: the keys are {KEYS}, and secrets go to holdfast offsite setup",
                    quote(&format!("{key:.16}="))
                ));
            }
        }
        Ok(())
    }

    /// A line without `read-all` keeps that of the same target: `holdfast offsite setup` has chosen it, not the writer.
    #[must_use]
    pub fn replacing(self, old: Option<&Self>) -> Self {
        let kept = old.filter(|old| old.to == self.to).and_then(|old| old.read_all_s);
        Self { read_all_s: self.read_all_s.or(kept), ..self }
    }

    /// With the default of `read-all`, for a target that has just been initialised. Downloads cost money, so an
    /// existing one does not get it.
    #[must_use]
    pub fn for_new_target(self) -> Self {
        Self { read_all_s: self.read_all_s.or(Some(YEAR_S)), ..self }
    }

    /// Says so if `keep` lets each backup replace the one before for longer than a day.
    pub fn sparse_retention(&self) -> Option<String> {
        let keep = self.keep.as_ref().filter(|_| self.to.is_some())?;
        let span = span_text(keep.replaces_within_s(self.every_s).filter(|span_s| *span_s > DAY_S)?);
        Some(format!(
            "keep={} keeps only one backup for each {span}, although one is made every {}: for more, add a \
             shorter unit, as in keep=365d",
            keep.to_string().replace(' ', ","),
            span_text(self.every_s)
        ))
    }

    /// Whether a run is due if the newest backup is of `last_s`. Also one from the future is in another interval.
    pub fn is_due(&self, last_s: Option<u64>, now_s: u64) -> bool {
        last_s.is_none_or(|last_s| self.interval(last_s) != self.interval(now_s))
    }

    fn interval(&self, time_s: u64) -> Option<u64> {
        time_s.saturating_sub(self.at_s).checked_div(self.every_s)
    }

    /// Which backups stay, by their times in seconds since 1970. The schedule makes the first of each interval. A further
    /// one was made by hand, perhaps of a damaged volume, so it replaces none.
    pub fn kept(&self, times: &BTreeSet<u64>) -> BTreeSet<u64> {
        let mut seen = BTreeSet::new();
        let regular = times.iter().copied().filter(|at_s| seen.insert(self.interval(*at_s))).collect();
        self.keep.as_ref().map_or_else(|| times.clone(), |keep| keep.with_extras(times, &regular))
    }

    /// The age in seconds from which a backup is stale.
    pub fn stale_after_s(&self) -> u64 {
        self.every_s.saturating_add((self.every_s / 2).max(SHORTEST_GRACE_S))
    }
}

/// In seconds; 0 for `never`.
fn period(text: &str) -> Option<u64> {
    let text = text.to_ascii_lowercase();
    if ["never", "none", "off", "0"].contains(&text.as_str()) {
        return Some(0);
    }
    let years = text.strip_suffix('y').and_then(|count| count.parse::<u8>().ok());
    let seconds = years.map(|count| u64::from(count) * YEAR_S).or_else(|| span(&text).ok())?;
    (DAY_S..=10 * YEAR_S).contains(&seconds).then_some(seconds)
}

fn period_text(seconds: u64) -> String {
    match seconds {
        0 => "never".to_owned(),
        _ if seconds.is_multiple_of(YEAR_S) => format!("{}y", seconds / YEAR_S),
        _ => span_text(seconds),
    }
}

fn time_of_day(text: &str) -> Option<u64> {
    let (hour, minute) = text.split_once(':')?;
    let (hour, minute): (u64, u64) = (hour.parse().ok()?, minute.parse().ok()?);
    (hour < 24 && minute < 60).then(|| (hour * 60 + minute) * 60)
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let unless = |seconds: u64, default: u64| (seconds != default).then(|| span_text(seconds));
        let values = [
            ("to", self.to.as_ref().map(|to| to.0.clone())),
            ("every", Some(span_text(self.every_s))),
            ("at", (self.at_s > 0).then(|| format!("{:02}:{:02}", self.at_s / 3_600, self.at_s / 60 % 60))),
            (
                "keep",
                Some(
                    self.keep
                        .as_ref()
                        .map_or_else(|| "all".to_owned(), |keep| keep.to_string().replace(' ', ",")),
                ),
            ),
            ("check", unless(self.check_s, CHECK_S)),
            ("read-all", self.read_all_s.map(period_text)),
            ("timeout", unless(self.timeout_s, Self::TIMEOUT_S)),
            ("limit", self.limit.map(|limit| limit.to_string())),
            ("standby", self.standby.clone()),
            ("standby-pool", self.standby_pool.as_ref().map(ToString::to_string)),
        ];
        let words = values.into_iter().filter_map(|(key, value)| Some(format!("{key}={}", value?)));
        f.write_str(&Vec::from_iter(words).join(" "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_by_hand_replaces_none_and_expires_with_its_day() -> Result<(), Refusal> {
        for line in ["to=/backup", "to=/backup at=22:00", "to=/backup keep=7d"] {
            let plan = Plan::parse(line)?;
            let (mut scheduled, mut all) = (BTreeSet::new(), BTreeSet::new());
            for night_s in (0..60).map(|day| day * DAY_S + plan.at_s) {
                scheduled.insert(night_s);
                scheduled = plan.kept(&scheduled);
                all.insert(night_s);
                all = plan.kept(&all);

                for by_hand_s in [night_s + 600, night_s + 40_000] {
                    all.insert(by_hand_s);
                    assert_eq!(plan.kept(&all), all, "{line}");
                }
                assert!(all.is_superset(&scheduled) && all.len() <= scheduled.len() + 14, "{line}");
            }
        }
        Ok(())
    }

    #[test]
    fn a_target_keeps_its_read_all() -> Result<(), Refusal> {
        let older = Plan::parse("to=/backup")?;
        let new = older.clone().for_new_target();
        for (line, old, period_s) in [
            ("to=/backup keep=9", &older, None),
            ("to=/backup READ-ALL=1Y", &older, Some(YEAR_S)),
            ("to=/other", &new, None),
            ("to=/backup", &new, Some(YEAR_S)),
            ("to=/backup read-all=90d", &new, Some(90 * DAY_S)),
            ("to=/backup read-all=never", &new, Some(0)),
        ] {
            let plan = Plan::parse(line)?.replacing(Some(old));
            assert_eq!(plan.read_all_s, period_s, "{line}");
            assert_eq!(Plan::parse(&plan.to_string())?.replacing(Some(&plan)), plan, "{line}");
        }
        Ok(())
    }
}
