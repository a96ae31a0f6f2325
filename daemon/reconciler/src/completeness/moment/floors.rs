//! Remembers from which offset of its topic each table of a change log has been complete.
//!
//! A moment lies in the past, so it is not enough that a table is complete now: its repair may have come after the cut.

use levada_status::standing::Reason;
use levada_table_sync::Revision;
use std::collections::BTreeMap;

/// The fillings that one floor remembers (invariant 9).
const MAX_FILLINGS: usize = 8;

/// What one sample says about a table that has no doubt.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Level {
    /// That of its last change without row events. A change that is repaired between two samples shows only here.
    pub revision: Revision,
    /// The topic has the values of the columns that were added up to this revision.
    pub filled: Revision,
    /// The end of its topic's records after the sample.
    pub end_offset: i64,
}

/// A table that has been complete in consecutive samples.
#[derive(Clone, Debug)]
pub(crate) struct Floor {
    first: Level,
    /// The later samples that were the first to have a further column filled.
    fillings: Vec<Level>,
}

impl Floor {
    pub(crate) fn new(first: Level) -> Self {
        Self { first, fillings: Vec::new() }
    }

    /// The lowest end offset at which a cut has all rows of the table.
    pub(crate) fn end_offset(&self) -> i64 {
        self.first.end_offset
    }

    /// Up to which revision a cut with this end offset has the values of new columns. `None` if it may lack rows.
    pub(crate) fn filled_at(&self, end_offset: i64) -> Option<Revision> {
        let mut levels = [&self.first].into_iter().chain(&self.fillings);
        levels.rfind(|level| level.end_offset <= end_offset).map(|level| level.filled)
    }

    fn continued(mut self, now: Level) -> Self {
        // A topic that has become shorter was recreated.
        if self.first.revision != now.revision || self.first.end_offset > now.end_offset {
            return Self::new(now);
        }

        if self.fillings.last().unwrap_or(&self.first).filled != now.filled {
            self.fillings.push(now);
            self.fillings.drain(..self.fillings.len().saturating_sub(MAX_FILLINGS));
        }
        self
    }
}

/// The floors of one sink's tables, by their topic keys.
#[derive(Debug, Default)]
pub(crate) struct Floors(BTreeMap<String, Floor>);

impl Floors {
    /// Takes the tables that have no doubt in a sample. Any other table loses its floor.
    pub(crate) fn observe<'a>(&mut self, tables: impl Iterator<Item = (&'a String, Level)>) {
        let mut known = std::mem::take(&mut self.0);

        for (table, now) in tables {
            let floor = known.remove(table).map_or_else(|| Floor::new(now), |floor| floor.continued(now));
            self.0.insert(table.clone(), floor);
        }
    }

    /// The floor of a table that has this doubt and this revision now.
    pub(crate) fn of(&self, table: &str, doubt: Option<Reason>, revision: Revision) -> Result<&Floor, Reason> {
        if let Some(doubt) = doubt {
            return Err(doubt);
        }

        self.0.get(table).filter(|floor| floor.first.revision == revision).ok_or(Reason::Unverified)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_floor_rises_only_after_a_doubt_or_a_change() {
        let table = "t".to_owned();
        let mut floors = Floors::default();
        let mut observe = |doubt: Option<Reason>, revision, end_offset| {
            let level = doubt.is_none().then_some((&table, Level { revision, filled: 0, end_offset }));

            floors.observe(level.into_iter());
            assert!(floors.of("t", doubt, revision + 1).is_err());
            floors.of("t", doubt, revision).map(Floor::end_offset)
        };

        assert_eq!(observe(None, 0, 10), Ok(10));
        assert_eq!(observe(None, 0, 20), Ok(10));
        assert_eq!(observe(Some(Reason::Repair), 0, 30), Err(Reason::Repair));
        assert_eq!(observe(None, 0, 35), Ok(35));
        assert_eq!(observe(None, 1, 40), Ok(40));
        assert_eq!(observe(None, 1, 2), Ok(2), "the topic was recreated");
    }

    #[test]
    fn a_cut_has_only_the_columns_that_were_filled_before_its_end() {
        let level = |filled, end_offset| Level { revision: 0, filled, end_offset };
        let later = [level(0, 20), level(7, 30), level(7, 40), level(9, 50)];
        let floor = later.into_iter().fold(Floor::new(level(0, 10)), Floor::continued);

        assert_eq!([9, 10, 29, 30, 50].map(|end| floor.filled_at(end)), [None, Some(0), Some(0), Some(7), Some(9)]);
    }
}
