//! Notices when an update may have got a later change's large value, because that was committed before the table was
//! queried for the unchanged one.

use crate::{
    pgoutput::Tuple,
    table::{DecodedRow, Table},
};
use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

/// The rows that are watched (invariant 9). A table with further ones is reported.
const MAX_ROWS: usize = 200_000;
/// Allows for a server whose clock is ahead.
const CLOCK_MARGIN_MICROS: i64 = 100_000;
/// How often, in the stream's time, the rows whose queries it has passed are forgotten.
const SWEEP_INTERVAL_MICROS: i64 = 10_000_000;

/// A row's topic and key.
type RowId = (Arc<str>, Vec<u8>);

#[derive(Debug)]
struct WatchedRow {
    /// The fields whose values come from the table.
    fields: Vec<usize>,
    /// The query has seen no later commit.
    until_micros: i64,
}

/// The rows whose values were queried ahead of the stream.
#[derive(Debug, Default)]
pub(crate) struct LaterValues {
    rows: HashMap<RowId, WatchedRow>,
    /// The rows whose query has not ended.
    unqueried: Vec<RowId>,
    reported: HashSet<Arc<str>>,
    sweep_at_micros: i64,
}

impl LaterValues {
    /// Takes a new version of a row, whose missing values `are_queried` or not. Returns whether to report its table.
    pub(crate) fn changed(
        &mut self,
        table: &Table,
        (cells, row): (Tuple<'_>, &DecodedRow),
        are_queried: bool,
        commit_micros: i64,
    ) -> bool {
        if (self.rows.is_empty() && !are_queried) || table.mirrored.is_some() || self.reported.contains(&table.topic) {
            return false;
        }
        if commit_micros >= self.sweep_at_micros {
            self.rows.retain(|_, watched| watched.until_micros >= commit_micros);
            self.sweep_at_micros = commit_micros.saturating_add(SWEEP_INTERVAL_MICROS);
        }

        let Some(key) = table.tuple_key(cells, None) else { return false };
        let id = (Arc::clone(&table.topic), key);
        let is_overwritten = self.rows.get(&id).is_some_and(|watched| {
            watched.until_micros >= commit_micros
                && watched.fields.iter().any(|field| !row.unavailable().contains(field))
        });

        let fields: Vec<_> = row.unavailable().iter().copied().filter(|field| table.is_streamed(*field)).collect();
        let is_watched = are_queried && !fields.is_empty();
        if is_overwritten || (is_watched && self.rows.len().max(self.unqueried.len()) >= MAX_ROWS) {
            self.rows.retain(|(topic, _), _| *topic != table.topic);
            return self.reported.insert(id.0);
        }

        if is_watched {
            self.unqueried.push(id.clone());
            self.rows.insert(id, WatchedRow { fields, until_micros: i64::MAX });
        }
        false
    }

    /// Notes that all queries so far have ended.
    pub(crate) fn queried(&mut self, now_micros: i64) {
        for id in self.unqueried.drain(..) {
            if let Some(watched) = self.rows.get_mut(&id) {
                watched.until_micros = now_micros.saturating_add(CLOCK_MARGIN_MICROS);
            }
        }
    }
}
