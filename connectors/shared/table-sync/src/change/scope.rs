//! Limits a change to some rows of its table, such as those of an attached partition.

use crate::table::revision::Revision;
use serde::{Deserialize, Serialize};

/// The bytes of a change's conditions (invariant 9).
const MAX_CONDITION_BYTES: usize = 8 << 10;

/// The rows that a change is limited to. A change replaces the earlier one with its subject, which may still be open,
/// so each condition has its own revision. Earlier releases ignore this, and read all rows.
///
/// A condition is SQL that selects the changed rows, or a range of a column that has none of them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowScope<C = String> {
    /// The conditions, oldest first.
    conditions: Vec<(Revision, C)>,
    /// The last revision at which any row may have changed.
    whole: Revision,
}

impl<C: Serialize> RowScope<C> {
    /// The scope of one condition.
    pub fn of(condition: impl Into<C>) -> Self {
        Self { conditions: vec![(0, condition.into())], whole: 0 }
    }

    /// The scope once its change has this `revision`. `replaced` has the revision and the scope of the earlier change.
    pub(crate) fn succeeding(self, replaced: Option<(Revision, Option<Self>)>, revision: Revision) -> Self {
        let mut scope = match replaced {
            None => Self { conditions: Vec::new(), whole: 0 },
            Some((_, Some(earlier))) => earlier,
            Some((whole, None)) => Self { conditions: Vec::new(), whole },
        };
        scope.conditions.extend(self.conditions.into_iter().map(|(_, condition)| (revision, condition)));

        let bytes = |(_, condition): &(Revision, C)| serde_json::to_string(condition).map_or(0, |text| text.len());
        while scope.conditions.iter().map(bytes).sum::<usize>() > MAX_CONDITION_BYTES {
            scope.whole = scope.conditions.remove(0).0;
        }
        scope
    }

    /// The conditions that are newer than `revision`, or `None` if any row may have changed since.
    pub fn since(&self, revision: Revision) -> Option<impl Iterator<Item = &C>> {
        let newer = self.conditions.iter().filter(move |(added, _)| *added > revision);
        (self.whole <= revision).then(|| newer.map(|(_, condition)| condition))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn since(scope: &RowScope, revision: Revision) -> Option<Vec<&str>> {
        Some(scope.since(revision)?.map(String::as_str).collect())
    }

    #[test]
    fn a_scope_keeps_the_conditions_of_the_change_that_it_replaces() {
        let first = RowScope::of("a").succeeding(Some((5, None)), 10);
        let second = RowScope::of("b").succeeding(Some((10, Some(first))), 20);

        assert_eq!(since(&second, 4), None);
        assert_eq!(since(&second, 5), Some(vec!["a", "b"]));
        assert_eq!(since(&second, 10), Some(vec!["b"]));
    }

    #[test]
    fn a_dropped_condition_stands_for_all_rows() {
        let long = "x".repeat(MAX_CONDITION_BYTES);
        let first = RowScope::of(&long).succeeding(None, 10);
        let second = RowScope::of("b").succeeding(Some((10, Some(first))), 20);

        assert_eq!(since(&second, 9), None);
        assert_eq!(since(&second, 10), Some(vec!["b"]));
    }
}
