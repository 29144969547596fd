//! Whether disks say themselves that they fail: SMART's overall verdict, or NVMe's critical warning.
//!
//! The kernel tells neither; smartctl does, where it is installed. Its exit code is not enough: it is the
//! same for a disk that is only too warm.

use std::{
    collections::BTreeMap,
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use holdfast_model::values::names::DiskIdent;
use parking_lot::Mutex;
use serde::Deserialize;

use super::{Late, record::Record};
use crate::run::{Programs, run_to_end};

/// A disk is asked so often.
const EVERY: Duration = Duration::from_secs(3_600);
/// One that sleeps takes some seconds to answer.
const DEADLINE: Duration = Duration::from_secs(30);

/// What `smartctl -j -H` prints: nvmeprint.cpp, scsiprint.cpp and ataprint.cpp of smartmontools 7.3 and 7.4.
#[derive(Deserialize)]
struct Said {
    /// Missing if the disk gave no answer.
    smart_status: Option<Status>,
}

#[derive(Deserialize)]
struct Status {
    passed: bool,
    nvme: Option<Warning>,
    scsi: Option<Sense>,
}

/// NVMe's critical warning.
#[derive(Deserialize)]
struct Warning {
    value: u8,
}

impl Warning {
    /// "Temperature above or below threshold."
    const TEMPERATURE: u8 = 0x02;
}

/// SCSI's informational exception.
#[derive(Deserialize)]
struct Sense {
    asc: u8,
    ascq: u8,
}

impl Sense {
    /// Only a warning about the surroundings (temperature, enclosure, power, humidity), or a test of the
    /// warning.
    fn is_of_no_failure(&self) -> bool {
        matches!((self.asc, self.ascq), (0x0b, 0x01 | 0x02 | 0x08 | 0x0a..=0x11) | (0x5d, 0xff))
    }
}

struct Verdict {
    asked: Instant,
    fails: bool,
}

impl Verdict {
    /// Takes the answer to another question; None: there was none, and the last one stays. Returns whether
    /// the verdict has changed.
    fn take(&mut self, answer: Option<bool>) -> bool {
        let now = answer.unwrap_or(self.fails);
        std::mem::replace(&mut self.fails, now) != now
    }
}

/// What each disk said last.
#[derive(Default)]
pub struct Verdicts(Arc<Mutex<BTreeMap<DiskIdent, Verdict>>>);

impl Verdicts {
    /// What the disk said last. It is asked again from time to time and not waited for: `late` is called when
    /// it says something else.
    pub fn fails(&self, programs: &Arc<Programs>, record: &Record, late: Option<&Late>) -> bool {
        let mut verdicts = self.0.lock();
        let last = verdicts.get(&record.ident());
        let fails = last.is_some_and(|last| last.fails);
        if last.is_none_or(|last| last.asked.elapsed() >= EVERY) {
            verdicts.insert(record.ident(), Verdict { asked: Instant::now(), fails });
            let (programs, verdicts, late) = (Arc::clone(programs), Arc::clone(&self.0), late.cloned());
            let (device, ident) = (record.device.clone(), record.ident());
            let ask = move || {
                let answer = is_failing(&programs, &device);
                let mut verdicts = verdicts.lock();
                let Some(last) = verdicts.get_mut(&ident) else { return };
                let is_new = last.take(answer);
                drop(verdicts);
                late.filter(|_| is_new).iter().for_each(|late| late());
            };
            if let Err(error) = thread::Builder::new().name("smart".to_owned()).spawn(ask) {
                log::warn!("{} is not checked with SMART: {error}", record.device);
            }
        }
        fails
    }
}

/// None if smartctl is not installed or the disk gives no answer.
fn is_failing(programs: &Programs, device: &str) -> Option<bool> {
    let cmd = programs.optional("smartctl", DEADLINE)?;
    says_failing(&run_to_end(&cmd.args(["-j", "-H", device])).ok()?.stdout)
}

fn says_failing(json: &str) -> Option<bool> {
    let status = serde_json::from_str::<Said>(json).ok()?.smart_status?;
    Some(match status {
        Status { nvme: Some(warning), .. } => warning.value & !Warning::TEMPERATURE != 0,
        Status { scsi: Some(sense), .. } if sense.is_of_no_failure() => false,
        Status { passed, .. } => !passed,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The NVMe texts are smartctl 7.3's for QEMU's disks, the others follow its source. All are shortened.
    #[test]
    fn a_disk_that_is_too_warm_does_not_fail_and_one_without_an_answer_says_nothing() {
        let nvme = |passed: bool, value: u8| {
            format!(r#"{{"smart_status":{{"passed":{passed},"nvme":{{"value":{value},"other":0}}}}}}"#)
        };
        let sas = |asc: u8, ascq: u8| {
            format!(
                r#"{{"smart_status":{{"passed":false,"scsi":{{"asc":{asc},"ascq":{ascq},"ie_string":"x"}}}}}}"#
            )
        };
        let cases = [
            (nvme(true, 0), Some(false)),
            (nvme(false, 2), Some(false)),
            (nvme(false, 6), Some(true)),
            (nvme(false, 1), Some(true)),
            (sas(0x0b, 0x01), Some(false)),
            (sas(0x0b, 0x0a), Some(false)),
            (sas(0x0b, 0x05), Some(true)),
            (sas(0x5d, 0x10), Some(true)),
            (sas(0x5d, 0xff), Some(false)),
            (r#"{"smart_status":{"passed":false}}"#.to_owned(), Some(true)),
            (r#"{"smart_status":{"passed":true}}"#.to_owned(), Some(false)),
            (r#"{"smartctl":{"exit_status":2}}"#.to_owned(), None),
            (String::new(), None),
        ];
        for (said, fails) in cases {
            assert_eq!(says_failing(&said), fails, "{said}");
        }
        let mut verdict = Verdict { asked: Instant::now(), fails: false };
        let said = [Some(true), None, Some(true), Some(false), None]
            .map(|answer| (verdict.take(answer), verdict.fails));
        assert_eq!(said, [(true, true), (false, true), (false, true), (true, false), (false, false)]);
    }

    #[test]
    fn a_damaged_answer_of_a_good_disk_is_no_failure() {
        let good = r#"{"device":{"name":"/dev/sdb"},"smart_status":{"passed":true}}"#;
        holdfast_testkit::runs::damaged(&[good], |text| assert_ne!(says_failing(text), Some(true)));
    }
}
