//! How far back a table's changes can be read with its present key, masks and columns. Pure.

use crate::returning_names;
use levada_status::time::TablePeriods;
use levada_table_format::records::{Descriptions, PastStart, StoredDescription};

/// The offset of a description that no target has stored, so that all records precede it.
pub(crate) const UNSTORED: i64 = i64::MAX;

/// The change with which a table's past begins. The values before a mask must not return (invariant 16).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Start {
    /// Its first one.
    #[default]
    First,
    /// Its first truncation from this time on. Until there is one, its last.
    TruncationAfterTime(i64),
    /// Its first truncation after this offset. Until there is one, its last.
    TruncationAfter(i64),
    /// Its last truncation before this offset, because nothing says what preceded that.
    TruncationBefore(i64),
}

/// Where the views of a table's past begin.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Beginning {
    pub start: Start,
    /// No earlier state is shown. It is in milliseconds since the epoch.
    pub since_ms: Option<i64>,
}

impl Beginning {
    /// If the table `was_reset`, its target may have records that are older than what its source knows.
    pub(crate) fn of(descriptions: &Descriptions, was_reset: bool) -> Self {
        let Some(first) = descriptions.list.first() else { return Self::default() };
        let start = descriptions.past_start().and_then(|index| descriptions.list.get(index));

        // A resynchronization follows each new table id.
        let returning = returning_names::last(descriptions);
        if let Some(name) = returning.filter(|name| start.is_none_or(|stored| stored.offset < name.offset)) {
            return Self { start: Start::TruncationAfter(name.offset), since_ms: Some(name.time_ms) };
        }

        match start {
            Some(stored) if stored.offset > first.offset => {
                Self { start: Start::TruncationAfter(stored.offset), since_ms: Some(stored.time_ms) }
            }
            Some(_) => Self { start: after_unknown_changes(first), since_ms: Some(first.time_ms) },
            None => Self::before(first, was_reset),
        }
    }

    /// The beginning among the records before a target's `first` description.
    fn before(first: &StoredDescription, was_reset: bool) -> Self {
        let earlier = first.description.earlier.as_ref();
        let may_expose = first.offset > 0 && hides_values(first) && (was_reset || earlier.is_none());

        let start = match earlier.map(|earlier| earlier.start).unwrap_or_default() {
            PastStart::TruncationAfter(time_ms) if !may_expose => Start::TruncationAfterTime(time_ms),
            PastStart::First if !may_expose => Start::First,
            _ => after_unknown_changes(first),
        };
        Self { start, since_ms: earlier.and_then(|earlier| earlier.since_ms) }
    }

    pub(crate) fn restrict(self, periods: &mut TablePeriods) {
        if let Some(since_ms) = self.since_ms {
            periods.begin_at(since_ms);
        }

        // Each refill has ended a period.
        if matches!(self.start, Start::TruncationAfter(UNSTORED) | Start::TruncationBefore(UNSTORED)) {
            periods.keep_last();
        }
    }
}

/// The truncation for a new mask may follow the description that has the mask.
fn after_unknown_changes(first: &StoredDescription) -> Start {
    if hides_values(first) { Start::TruncationAfter(first.offset) } else { Start::TruncationBefore(first.offset) }
}

fn hides_values(stored: &StoredDescription) -> bool {
    let description = &stored.description;
    description.hides_since_ms.is_some() || description.columns.iter().any(|column| column.mask.is_some())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{stored, table};
    use levada_table_format::records::{EarlierEvents, MaskKind};

    #[test]
    fn only_another_key_or_mask_begins_the_past_again() {
        let orders = || table(&[(1, "id", "int"), (2, "price", "int")]);
        let beginning = |next| Beginning::of(&stored([orders(), next]), true);

        assert_eq!(beginning(table(&[(1, "no", "int"), (2, "price", "text")])), Beginning::default());

        let mut rekeyed = orders();
        rekeyed.description.key = vec![2];
        assert_eq!(beginning(rekeyed), Beginning { start: Start::TruncationAfter(10), since_ms: Some(10_000) });
    }

    #[test]
    fn unknown_records_count_unless_a_mask_may_be_newer() {
        let start = |earlier: Option<PastStart>, mask: Option<MaskKind>| {
            let mut descriptions = stored([table(&[(1, "id", "int"), (2, "name", "text")])]);
            let first = &mut descriptions.list[0];
            first.offset = 5;
            first.description.earlier = earlier.map(|start| EarlierEvents { start, ..EarlierEvents::default() });
            first.description.columns[1].mask = mask;
            Beginning::of(&descriptions, false).start
        };

        assert_eq!(start(None, None), Start::First);
        assert_eq!(start(None, Some(MaskKind::Hash)), Start::TruncationAfter(5));
        assert_eq!(start(Some(PastStart::First), Some(MaskKind::Hash)), Start::First);
        assert_eq!(start(Some(PastStart::LastTruncation), None), Start::TruncationBefore(5));
    }
}
