//! What a verification needs from a CDC source.

use super::{Column, EventFilter, Row, ScanOptions, Symptom};
use crate::{ConnectorError, Result, Setting, SourceOffset, SourcePartition, SourceRecord};
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use std::collections::BTreeMap;

/// The header of the events that a repair produces.
pub const REPAIR_HEADER: &str = "__levada.repair";

/// All committed offsets of a source connector.
pub type StoredOffsets = [(SourcePartition, SourceOffset)];

/// A captured table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct SourceTable {
    /// Its qualified name.
    pub name: String,
    /// The columns of the rows that [`SourceCheck::scan`] returns.
    pub columns: Vec<Column>,
    /// For each column, its field in an event's `after`. `None` if the source masks or excludes the value.
    pub fields: Vec<Option<String>>,
    /// The indexes of the columns that identify a row in a repair. Empty if the table cannot be repaired.
    pub key: Vec<usize>,
    /// Columns that the configuration selects, but that events lack.
    pub omitted: Vec<String>,
    /// The table's other columns, which a scan does not read.
    pub excluded: Vec<String>,
    /// The estimated row count.
    pub estimated_rows: u64,
    /// A value that changes when the table is altered or replaced.
    pub version: String,
    /// Why the table cannot be verified, if it cannot.
    pub obstacle: Option<String>,
    /// Whether the first column of `key` is an integer, in whose order a scan returns exactly the rows of
    /// [`ScanOptions::range`].
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_ranges: bool,
    /// Why the scans so far may have missed changes that the source has sent, so that their differences prove nothing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub doubt: Option<String>,
    /// Whether the task has yet to notice the table, as after its creation or a rename, and will read it then.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_unread: bool,
}

/// A stored position at which a source cannot continue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostPosition {
    /// What the database lacks.
    pub reason: String,
    /// The settings with which the source reads its tables again. Empty if it does so anyway.
    pub settings: Vec<Setting>,
}

/// Reads the database of a CDC source whose events have Debezium's envelope. A key is the text of each column of
/// [`SourceTable::key`].
pub trait SourceCheck: Send {
    /// The captured tables as they are now. The other calls use the descriptions of the latest call. It may omit those that
    /// [`ScanOptions::tables`] lacks.
    fn tables(&mut self) -> Result<Vec<SourceTable>>;

    /// The current position of the database's log. Every change that is visible now lies before it.
    fn barrier(&mut self) -> Result<Json>;

    /// The [signal](crate::TaskSignal::text) that makes the task reach `barrier` sooner, if there is one. It may be lost or
    /// repeated.
    fn barrier_signal(&self, _barrier: &Json) -> Option<String> {
        None
    }

    /// What the task has yet to do to reach `barrier`, as the words after "waiting for the source to".
    fn pending_work(&self, _barrier: &Json, _offsets: &StoredOffsets) -> &'static str {
        "finish its snapshots and read the database's log"
    }

    /// Whether `offsets` cover all changes before `barrier`, with no snapshot in progress.
    fn has_reached(&self, barrier: &Json, offsets: &StoredOffsets) -> bool;

    /// Whether changes that `offsets` cover have cascaded to rows that the task has neither sent nor reported yet.
    fn has_pending_cascades(&self, _offsets: &StoredOffsets) -> bool {
        false
    }

    /// Sets how the following calls read.
    fn set_options(&mut self, _options: &ScanOptions) -> Result<()> {
        Ok(())
    }

    /// Passes each row of a table to `each`, as a snapshot event and as the database's own text. Reads about `page_rows` rows
    /// in each transaction, if the table has a key. A row that changes meanwhile may be omitted, but no key is passed twice.
    /// Ends with the first error of `each`.
    fn scan(
        &mut self,
        table: &str,
        page_rows: usize,
        each: &mut dyn FnMut(SourceRecord, Row) -> Result<()>,
    ) -> Result<()>;

    /// Like [`Self::scan`], but passes an event only for the rows that `filter` selects. A check can override it to save
    /// building the others. It may still pass their events.
    fn scan_rows(
        &mut self,
        table: &str,
        page_rows: usize,
        filter: &EventFilter,
        each: &mut dyn FnMut(Option<SourceRecord>, Row) -> Result<()>,
    ) -> Result<()> {
        self.scan(table, page_rows, &mut |event, row| each(filter.selects(&row).then_some(event), row))
    }

    /// The snapshot event of any one row of each table, or `None` for an empty table. The caller scans the tables that the
    /// result omits, so this only saves round trips.
    fn samples(&mut self, _tables: &[String]) -> Result<BTreeMap<String, Option<SourceRecord>>> {
        Ok(BTreeMap::new())
    }

    /// The snapshot event of an invented row, which shows where the rows of an empty table would go.
    fn example(&mut self, table: &str) -> Result<SourceRecord>;

    /// For each key, the events that a repair would produce now. Nothing is sent.
    fn reread(&mut self, table: &str, keys: &[Vec<String>]) -> Result<Vec<Vec<SourceRecord>>>;

    /// The [signal](crate::TaskSignal::text) that makes the task read these keys again, in order with its stream. An existing
    /// row becomes a snapshot event, and an absent one a delete event. Both have the header [`REPAIR_HEADER`]. The signal may
    /// be lost or repeated.
    fn repair_signal(&self, id: &str, table: &str, keys: &[Vec<String>]) -> String;

    /// Whether `offsets` cover the events of the repair signal `id`, which is the latest one.
    fn has_repaired(&self, id: &str, offsets: &StoredOffsets) -> bool;

    /// Why the database's log no longer continues at `offsets`, as after the worker's cluster was restored. `None` if it does.
    fn lost_position(&mut self, _offsets: &StoredOffsets) -> Result<Option<LostPosition>> {
        Err(ConnectorError::fatal("the connector cannot check its position"))
    }

    /// The settings of this source that can cause `symptom`, each in a sentence with its fix.
    fn causes(&self, _symptom: &Symptom) -> Vec<String> {
        Vec::new()
    }

    /// Returns the error of an earlier method that could not return one. Only the proxy of a library or process has such
    /// errors, and a caller that waits for a result must ask for them.
    fn take_error(&self) -> Result<()> {
        Ok(())
    }
}
