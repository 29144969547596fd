//! Boxes before 0.4.0 send errors without kinds. Only here are they derived, from the sentences of those releases. Rewording a
//! present sentence therefore changes no decision.

pub(super) fn is_conflict(refusal: &str) -> bool {
    refusal.ends_with("by another request: try again")
}

pub(super) fn is_about_named_box(refusal: &str) -> bool {
    refusal.ends_with(": name another box")
}

pub(super) fn is_about_sectors(refusal: &str) -> bool {
    refusal.contains("sector")
}

pub(super) fn is_wedged(trouble: &str) -> bool {
    trouble.starts_with("wedged: ")
}

pub(super) fn is_about_lvm(standing: &str) -> bool {
    standing.contains("LVM")
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use crate::{
        refusal::{Errno, Kind, Refusal},
        report::{Report, TroubleKind},
        storage::disk::{Disk, Standing},
        values::names::DiskIdent,
    };

    #[test]
    fn only_an_older_boxs_refusal_is_classified_by_its_text() {
        let text = "db was changed by another request: try again";
        let older: Refusal =
            serde_json::from_value(serde_json::json!({"errno": "Busy", "text": text})).unwrap();
        assert!(older.is(Kind::Conflict));

        let sent =
            |refusal| serde_json::from_value::<Refusal>(serde_json::to_value(refusal).unwrap()).unwrap();
        assert!(!sent(Refusal::new(Errno::Busy, text)).is(Kind::Conflict));
        assert!(sent(Refusal::new(Errno::Busy, "reworded").with(Kind::Conflict)).is(Kind::Conflict));
    }

    #[test]
    fn only_an_older_boxs_trouble_is_classified_by_its_text() {
        let text = "wedged: reboot needed: adjust db";
        let mut report: Report =
            serde_json::from_value(serde_json::json!({"trouble": {"volumes/db": text}})).unwrap();
        assert_eq!(report.trouble_kind("volumes/db"), Some(TroubleKind::Wedged));

        report.set_trouble("volumes/db", TroubleKind::Adjust, text.to_owned());
        assert_eq!(report.trouble_kind("volumes/db"), Some(TroubleKind::Adjust));
    }

    #[test]
    fn only_an_older_boxs_disk_is_classified_by_its_text() {
        let older = Disk { standing: Standing::in_group("data"), ..Disk::blank(DiskIdent::new("a")) };
        assert!(older.is_foreign_pv());
        assert!(!Disk { foreign_pv: Some(false), ..older }.is_foreign_pv());
    }
}
