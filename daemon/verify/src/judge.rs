//! Decides whether the target has the right row for one key. Pure.
//!
//! At the second barrier, the key's row was its last version in the topic or, without any, the scanned source row. The sink had
//! passed that barrier before the target was read, so the target must have that row or a later version.

use crate::{
    entry::{Entry, IGNORED, Origin, UNCHANGED},
    report::Difference,
};

/// The result for one key.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Judgement {
    Equal,
    /// The row matches, except for values that its events omit and that the scan did not see.
    Undecided,
    /// How it differs, in how many rows, and the indexes of the differing columns.
    Differs(Difference, u64, Vec<usize>),
}

fn differs(kind: Difference) -> Judgement {
    Judgement::Differs(kind, 1, Vec::new())
}

/// Judges the entries of one key, which are in the order of their observation. `ignored` has a flag for each column.
pub(crate) fn judge(entries: &[Entry<'_>], ignored: &[bool], has_key: bool) -> Judgement {
    if let [source, target] = entries
        && (source.origin, target.origin) == (Origin::Source, Origin::Target)
        && source.digests == target.digests
    {
        return Judgement::Equal;
    }
    let of = |origin: Origin| entries.iter().filter(move |entry| entry.origin == origin);
    let (sources, targets) = (of(Origin::Source).count() as u64, of(Origin::Target).count() as u64);
    if !has_key {
        let kind = match (sources, targets) {
            _ if sources == targets => return Judgement::Equal,
            _ if sources > targets => Difference::Missing,
            (0, _) => Difference::Extra,
            _ => Difference::Duplicated,
        };
        return Judgement::Differs(kind, sources.abs_diff(targets), Vec::new());
    }
    if targets > 1 {
        return differs(Difference::Duplicated);
    }
    if sources > 1 {
        return differs(Difference::Merged);
    }
    let actual = of(Origin::Target).next().and_then(Entry::row);
    let mut state = of(Origin::Source).next().and_then(Entry::row);
    for version in of(Origin::Early) {
        state = apply(state.as_deref(), version.row(), UNCHANGED);
    }
    let mut best = compare(state.as_deref(), actual.as_deref(), ignored);
    for version in of(Origin::Late) {
        // A row that was created after the barrier is beyond what this run has to prove.
        state = apply(state.as_deref(), version.row(), IGNORED);
        let later = compare(state.as_deref(), actual.as_deref(), ignored);
        if distance(&later) < distance(&best) {
            best = later;
        }
    }
    best
}

/// The row after a version. Omitted values come from the row `before`, or become `unknown` if there was none.
fn apply(before: Option<&[u64]>, version: Option<Vec<u64>>, unknown: u64) -> Option<Vec<u64>> {
    let mut row = version?;
    for (column, digest) in row.iter_mut().enumerate().filter(|(_, digest)| **digest == UNCHANGED) {
        *digest = before.and_then(|before| before.get(column)).copied().unwrap_or(unknown);
    }
    Some(row)
}

fn compare(expected: Option<&[u64]>, actual: Option<&[u64]>, ignored: &[bool]) -> Judgement {
    let (expected, actual) = match (expected, actual) {
        (None, None) => return Judgement::Equal,
        (Some(_), None) => return differs(Difference::Missing),
        (None, Some(_)) => return differs(Difference::Extra),
        (Some(expected), Some(actual)) => (expected, actual),
    };
    let is_unequal = |column: &usize| {
        ignored.get(*column) != Some(&true)
            && expected[*column] != IGNORED
            && actual.get(*column) != expected.get(*column)
    };
    let (unknown, columns): (Vec<_>, Vec<_>) =
        (0..expected.len()).filter(is_unequal).partition(|column| expected[*column] == UNCHANGED);
    match (columns.is_empty(), unknown.is_empty()) {
        (true, true) => Judgement::Equal,
        (true, false) => Judgement::Undecided,
        (false, _) => Judgement::Differs(Difference::Different, 1, columns),
    }
}

fn distance(judgement: &Judgement) -> usize {
    match judgement {
        Judgement::Equal => 0,
        Judgement::Undecided => 1,
        Judgement::Differs(Difference::Different, _, columns) => 1 + columns.len(),
        Judgement::Differs(..) => usize::MAX,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Origin::{Early, Late, Source, Target};

    fn judged(seen: &[(Origin, &[u64])]) -> Judgement {
        let bytes: Vec<Vec<u8>> =
            seen.iter().map(|(_, row)| row.iter().flat_map(|digest| digest.to_le_bytes()).collect()).collect();
        let entries = seen.iter().zip(&bytes).map(|((origin, _), digests)| Entry {
            hash: 0,
            origin: *origin,
            table: 0,
            digests,
            detail: &[],
        });
        judge(&entries.collect::<Vec<_>>(), &[false, false], true)
    }

    #[test]
    fn a_changing_row_must_be_its_version_at_the_barrier_or_a_later_one() {
        let with = |target: &[u64]| {
            judged(&[(Source, &[10, 5]), (Early, &[11, 5]), (Early, &[12, 5]), (Target, target), (Late, &[13, 5])])
        };
        assert_eq!((with(&[12, 5]), with(&[13, 5])), (Judgement::Equal, Judgement::Equal));
        assert_eq!(with(&[11, 5]), Judgement::Differs(Difference::Different, 1, vec![0]));
        assert_eq!(with(&[13, 6]), Judgement::Differs(Difference::Different, 1, vec![1]));
    }

    #[test]
    fn omitted_values_come_from_the_scan_and_are_never_assumed() {
        let with = |target: &[u64]| judged(&[(Source, &[10, 5]), (Early, &[11, UNCHANGED]), (Target, target)]);
        assert_eq!(
            (with(&[11, 5]), with(&[11, 6])),
            (Judgement::Equal, Judgement::Differs(Difference::Different, 1, vec![1]))
        );
        assert_eq!(
            judged(&[(Source, &[10, 5]), (Early, &[]), (Early, &[11, UNCHANGED]), (Target, &[11, 5])]),
            Judgement::Undecided
        );
    }

    #[test]
    fn deletions_and_duplicates_are_distinguished() {
        assert_eq!(judged(&[(Source, &[10, 5]), (Early, &[])]), Judgement::Equal);
        assert_eq!(judged(&[(Source, &[10, 5]), (Late, &[])]), Judgement::Equal);
        assert_eq!(judged(&[(Source, &[10, 5]), (Early, &[]), (Target, &[10, 5])]), differs(Difference::Extra));
        assert_eq!(judged(&[(Source, &[10, 5]), (Late, &[11, 5])]), differs(Difference::Missing));
        assert_eq!(
            judged(&[(Source, &[10, 5]), (Target, &[10, 5]), (Target, &[10, 5])]),
            differs(Difference::Duplicated)
        );
    }
}
