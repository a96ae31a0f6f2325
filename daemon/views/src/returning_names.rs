//! Finds the point before which a table's columns cannot be followed, because a name has returned. Pure.
//!
//! Across table ids, a target matches columns by name, and only with the last description. If a restore or an unseen
//! statement has undone a rename, that gives a column no earlier values, or those of another column. The descriptions cannot
//! distinguish this from a new column with a used name, so no earlier state is shown.

use crate::eras::name_of;
use levada_table_format::records::{Descriptions, StoredColumn, StoredDescription};

/// A column that got a new table id under a name that another column has had.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ReturningName {
    /// The column's present name.
    pub column: String,
    /// The offset of the first description with that id.
    pub offset: i64,
    /// The time of that description, in milliseconds since the epoch.
    pub time_ms: i64,
}

/// The last such case among the present columns.
pub(crate) fn last(descriptions: &Descriptions) -> Option<ReturningName> {
    let list: Vec<_> = descriptions.list.iter().filter(|stored| !stored.description.is_gone).collect();
    let present = *list.last()?;

    (1..list.len()).rev().find_map(|index| {
        let next = *list.get(index)?;
        let earlier = list.get(..index)?;

        let mut doubted = next.columns.iter().filter(|column| is_doubted(earlier, next, column));
        let name = doubted.find_map(|column| name_of(present, present.column(column.identity)?))?;
        Some(ReturningName { column: name.clone(), offset: next.offset, time_ms: next.time_ms })
    })
}

/// Whether `column` of `next` may continue another column of the `earlier` descriptions than its identity says.
fn is_doubted(earlier: &[&StoredDescription], next: &StoredDescription, column: &StoredColumn) -> bool {
    let Some(previous) = earlier.last() else { return false };
    let Some(name) = name_of(next, column) else { return false };

    // A match by name is confirmed if the column has kept its number too.
    let has_kept_number = previous.column(column.identity).is_some_and(|before| before.number == column.number);
    if previous.description.id == next.description.id || has_kept_number {
        return false;
    }

    earlier.iter().any(|then| {
        then.columns.iter().any(|other| other.identity != column.identity && has_had_name(then, other, name))
    })
}

/// Whether `column` has this name in `stored`, or had it before the table's first announcement.
fn has_had_name(stored: &StoredDescription, column: &StoredColumn, name: &str) -> bool {
    let Some(own) = name_of(stored, column) else { return false };
    let former = stored.description.earlier.as_ref().and_then(|earlier| earlier.names.get(own));

    own == name || former.into_iter().flatten().any(|former| former == name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        LogQuery,
        beginning::{Beginning, Start},
        testing::{stored, table},
    };

    /// Each step has the table's id, and the names of its columns 2 and 3.
    fn history(steps: &[(u64, &str, &str)]) -> Descriptions {
        stored(steps.iter().map(|&(id, second, third)| {
            let mut announcement = table(&[(1, "id", "int"), (2, second, "text"), (3, third, "text")]);
            announcement.description.id = id;
            announcement
        }))
    }

    fn offset(steps: &[(u64, &str, &str)]) -> Option<i64> {
        last(&history(steps)).map(|name| name.offset)
    }

    #[test]
    fn an_undone_rename_or_swap_is_found() {
        assert_eq!(offset(&[(1, "status", "b"), (2, "st", "b"), (3, "status", "b")]), Some(20));
        assert_eq!(offset(&[(1, "amount", "b"), (1, "price", "b"), (2, "amount", "b")]), Some(20));
        assert_eq!(offset(&[(1, "a", "b"), (1, "b", "a"), (2, "a", "b"), (3, "a", "b")]), Some(20));
    }

    #[test]
    fn ordinary_renames_and_swaps_raise_no_doubt() {
        assert_eq!(offset(&[(1, "a", "b"), (1, "c", "b"), (1, "b", "c")]), None);
        assert_eq!(offset(&[(1, "a", "b"), (1, "c", "b"), (1, "a", "b")]), None);
        assert_eq!(offset(&[(1, "a", "b"), (2, "a", "b"), (2, "b", "a")]), None);
        assert_eq!(offset(&[(1, "a", "b"), (1, "b", "a"), (2, "b", "a")]), None);
    }

    #[test]
    fn the_past_begins_at_the_returning_name_even_after_a_further_rename() {
        let descriptions = history(&[(1, "amount", "b"), (1, "price", "b"), (2, "amount", "b"), (2, "total", "b")]);
        let query = LogQuery::of(&descriptions, false).unwrap();

        assert_eq!(query.beginning, Beginning { start: Start::TruncationAfter(20), since_ms: Some(20_000) });
        assert!(query.doubt_at(19_999).unwrap().contains("total"));
        assert_eq!(query.doubt_at(20_000), None);
    }
}
