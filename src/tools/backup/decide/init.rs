//! Whether a repository is initialised. restic 0.14 takes any error of S3 for absence, and its `init` then replaces the
//! master key (`Test` in s3.go), which makes all backups unreadable.

use super::listing::Listing;
use crate::failure::{Failure, Kind};

/// What a repository turned out to be.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// It exists.
    Open,
    /// It is proven empty, and may be initialised.
    Initialise,
    /// It had backups. The target may just not be mounted, or its address lead elsewhere.
    Vanished,
    /// It cannot be read.
    Unknown,
}

/// `is_known`: it has been used. `is_requested`: the operator says that it is lost.
pub(crate) fn verdict(listed: &Result<Listing, Failure>, is_known: bool, is_requested: bool) -> Verdict {
    match listed {
        Ok(_) => Verdict::Open,
        Err(failure) if failure.kind != Kind::Absent => Verdict::Unknown,
        Err(_) if is_known && !is_requested => Verdict::Vanished,
        Err(_) => Verdict::Initialise,
    }
}

/// Whether the catalog says, or might say, that this volume has a repository.
pub(crate) fn may_list(catalog: &Listing, id: &str) -> bool {
    !catalog.is_whole || catalog.volumes().iter().any(|(listed, _)| listed == id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_explicit_absence_is_initialised_even_on_request() {
        let all = |kind| {
            let listed = Err(Failure::new("").of(kind));
            [(false, false), (true, false), (true, true)]
                .map(|(known, requested)| verdict(&listed, known, requested))
        };
        assert_eq!(all(Kind::Absent), [Verdict::Initialise, Verdict::Vanished, Verdict::Initialise]);
        for kind in [Kind::Other, Kind::Stalled, Kind::Locked] {
            assert_eq!(all(kind), [Verdict::Unknown, Verdict::Unknown, Verdict::Unknown]);
        }
    }
}
