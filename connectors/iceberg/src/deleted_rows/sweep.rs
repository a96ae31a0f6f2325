//! Reads a history's published changes, and commits position deletes for those of the rows that have ended.

use super::{
    ends::{Change, Ends, Operation, Share},
    row_key::RowKey,
};
use crate::{datum::find_column, kinds::ROWS_NOT_ERASED};
use levada_connector_api::{Diagnostic, Value};
use levada_connector_file_sink::sink::AddedColumns;
use levada_iceberg::{
    Cell, DataFile, Error, Field, LiveFile, Maintenance, Table, Type,
    catalog::{Catalog, CatalogError, TableIdent},
    new_snapshot_id, now_ms,
};
use roaring::RoaringTreemap;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};
use xxhash_rust::xxh3::xxh3_128;

const MAX_ATTEMPTS: usize = 10;
/// How long a commit waits for those of the sink's tasks. It then risks a conflict.
const TURN_TIMEOUT: Duration = Duration::from_secs(10);
/// The truncations of one sweep (invariant 9).
const MAX_TRUNCATIONS: usize = 1 << 20;
/// The rows between two checks for a cancellation.
const CANCELLATION_ROWS: u64 = 4096;

/// What the last sweep of a history has found. It only saves work.
#[derive(Clone, Debug, Default)]
pub(crate) struct Swept {
    /// The snapshot in which it has found nothing to erase, now or later.
    clean_snapshot_id: Option<i64>,
    /// The position of the last truncation whose rows it has erased.
    truncation: Option<i64>,
    /// Why some deleted rows stay.
    pub report: Option<Diagnostic>,
}

/// One sweep.
pub(crate) struct Sweep<'a> {
    pub catalog: &'a dyn Catalog,
    pub ident: &'a TableIdent,
    pub added: &'a AddedColumns,
    /// Has the branch, the turn and the cancellation.
    pub options: &'a Maintenance<'a>,
    /// The rows that have ended up to this time are erased.
    pub due_ms: i64,
    /// A later truncation may be that of an unfinished refill, whose unread rows are alive. It must be from before the
    /// table was loaded.
    pub settled_ms: Option<i64>,
}

/// What a history has, regardless of keys.
#[derive(Default)]
struct HistoryContents {
    /// The positions of the truncations that count.
    truncations: Vec<i64>,
    has_due_deletes: bool,
    /// Whether a delete or a truncation will count later.
    has_later_ends: bool,
    first_change: Option<i64>,
    has_deletes: bool,
    /// The positions of all truncations, even of those that do not count yet.
    all_truncations: BTreeSet<i64>,
    /// The position of the last change without the present key.
    last_unkeyed: Option<i64>,
}

impl Sweep<'_> {
    /// Moves `table` to the version with its deletes.
    pub(crate) fn run(&self, table: &mut Table, earlier: &Swept) -> Result<Swept, Error> {
        let head = table.metadata().head(self.options.branch).map(|head| head.snapshot_id);
        if head.is_none() || head == earlier.clean_snapshot_id {
            return Ok(earlier.clone());
        }

        let changes = Changes::open(table.clone(), self)?;
        let mut survey = self.survey(&changes)?;

        // The work for a truncation needs all keys in memory, so it is done once.
        let truncation = survey.truncations.last().copied();
        if truncation == earlier.truncation {
            survey.truncations.clear();
        }

        if survey.has_due_deletes || !survey.truncations.is_empty() {
            self.delete(table, &changes.files, self.find_ended(&changes, &survey.truncations)?)?;
        }

        let clean_snapshot_id = if survey.has_later_ends { None } else { head };
        Ok(Swept { clean_snapshot_id, truncation, report: self.report(&changes, &survey)? })
    }

    fn survey(&self, changes: &Changes<'_>) -> Result<HistoryContents, Error> {
        let mut survey = HistoryContents::default();

        changes.for_each(|_, _, change| {
            let position = Some(change.position);
            let is_due = change.time_ms <= self.due_ms;

            if change.operation == Operation::Truncate {
                if survey.all_truncations.len() < MAX_TRUNCATIONS {
                    survey.all_truncations.insert(change.position);
                }

                let is_settled = self.settled_ms.is_some_and(|settled_ms| change.time_ms < settled_ms);
                if is_due && is_settled && survey.truncations.len() < MAX_TRUNCATIONS {
                    survey.truncations.push(change.position);
                } else {
                    survey.has_later_ends = true;
                }
            } else {
                survey.first_change = Some(survey.first_change.unwrap_or(i64::MAX).min(change.position));
                if change.key.is_none() {
                    survey.last_unkeyed = survey.last_unkeyed.max(position);
                } else if change.operation == Operation::Delete {
                    survey.has_due_deletes |= is_due;
                    survey.has_later_ends |= !is_due;
                }
            }
            survey.has_deletes |= change.operation == Operation::Delete;
        })?;

        // The truncation before a first read ends no row.
        let follows_change = |position: &i64| survey.first_change.is_some_and(|first| first < *position);
        survey.all_truncations.retain(follows_change);
        survey.truncations.retain(follows_change);
        survey.truncations.sort_unstable();
        Ok(survey)
    }

    /// The rows to delete, by the index of their file.
    fn find_ended(&self, changes: &Changes<'_>, truncations: &[i64]) -> Result<BTreeMap<usize, RoaringTreemap>, Error> {
        let mut ended = BTreeMap::<_, RoaringTreemap>::new();
        let mut shares = vec![Share::default()];

        while let Some(share) = shares.pop() {
            let mut ends = Ends::new(share, truncations, self.due_ms);
            changes.for_each(|_, _, change| shares.extend(ends.add(change)))?;

            changes.for_each(|file, row, change| {
                if ends.has_ended(change) {
                    ended.entry(file).or_default().insert(row);
                }
            })?;
        }
        Ok(ended)
    }

    fn delete(
        &self,
        table: &mut Table,
        files: &[LiveFile],
        rows: BTreeMap<usize, RoaringTreemap>,
    ) -> Result<(), Error> {
        let mut added = Vec::new();
        for (index, rows) in rows {
            // A deletion vector replaces the file's earlier deletes.
            let file = &files[index];
            let written =
                table.deleted_positions(file).and_then(|old| table.write_position_deletes(&file.file, &(rows | old)));
            added.push(written.inspect_err(|_| table.delete_files(&added))?);
        }

        // After a failure, a commit may still be applied. So the files are left to the search for orphans.
        if added.is_empty() { Ok(()) } else { self.commit(table, added) }
    }

    fn commit(&self, table: &mut Table, added: Vec<DataFile>) -> Result<(), Error> {
        let change = levada_iceberg::Change { snapshot_id: new_snapshot_id(), added, ..Default::default() };
        let _turn = self.options.turn.and_then(|turn| turn.try_lock_for(TURN_TIMEOUT));

        for _ in 0..MAX_ATTEMPTS {
            let loaded = self.catalog.load_table(self.ident)?;
            if loaded.metadata.table_uuid != table.metadata().table_uuid {
                return Err(Error::Conflict(format!("the table {} was replaced", self.ident)));
            }
            table.refresh(loaded.metadata, loaded.storage)?;

            // A request that a proxy has repeated conflicts with itself.
            if table.metadata().snapshot(change.snapshot_id).is_some() {
                return Ok(());
            }

            let staged = table.stage(self.options.branch, &change, now_ms())?;
            match self.catalog.commit(self.ident, &staged.commit.requirements, &staged.commit.updates) {
                Ok(committed) => return table.refresh(committed.metadata, committed.storage),
                Err(CatalogError::Conflict(_)) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Err(Error::Conflict("other commits have kept the deleted rows from being removed".to_owned()))
    }

    fn report(&self, changes: &Changes<'_>, survey: &HistoryContents) -> Result<Option<Diagnostic>, Error> {
        let Some(last) = survey.last_unkeyed else { return Ok(None) };
        if !survey.has_deletes && !changes.has_real_truncation(&survey.all_truncations)? {
            return Ok(None);
        }

        let (reason, remedy) = match &changes.key {
            None => ("its key is known only from its next change on", "Run `levada resync` for it".to_owned()),
            Some(key) if key.columns.is_empty() => ("it has no key", "Give its source table a key".to_owned()),
            Some(_) => (
                "its earlier changes have another key",
                format!("Delete its rows with {} <= {last}, with an engine such as Spark", self.added.offset),
            ),
        };
        let text = format!(
            "table {} keeps deleted rows despite iceberg.maintenance.erase-rows, because {reason}. {remedy}",
            self.ident
        );
        Ok(Some(Diagnostic::degraded(text).with_kind(ROWS_NOT_ERASED).with_table(self.ident.to_string())))
    }
}

/// The changes of one snapshot.
struct Changes<'a> {
    table: Table,
    files: Vec<LiveFile>,
    key: Option<RowKey>,
    /// The operation, the position, the time if there is one, and the key.
    fields: Vec<Field>,
    has_time: bool,
    cancelled: &'a (dyn Fn() -> bool + Sync),
}

impl<'a> Changes<'a> {
    fn open(table: Table, sweep: &Sweep<'a>) -> Result<Self, Error> {
        let schema = table.metadata().schema()?;
        let field = |name: &str| find_column(&schema.fields, name, true).map(|index| schema.fields[index].clone());
        let required =
            |name: &str| field(name).ok_or_else(|| Error::Invalid(format!("the history lacks the column {name}")));

        let mut fields = vec![required(&sweep.added.operation)?, required(&sweep.added.offset)?];
        let time =
            field(&sweep.added.commit_time).filter(|time| matches!(time.kind, Type::Timestamptz | Type::Timestamp));
        let has_time = time.is_some();
        fields.extend(time);

        // The columns of a new key may exist only in an unfinished refill.
        let key = RowKey::read(table.metadata());
        fields.extend(key.as_ref().and_then(|key| key.fields(schema)).into_iter().flatten().cloned());

        let files = table.live_files(sweep.options.branch)?.data;
        Ok(Self { table, files, key, fields, has_time, cancelled: sweep.options.cancelled })
    }

    /// Passes the index of each change's file, its row there, and the change.
    fn for_each(&self, mut each: impl FnMut(usize, u64, &Change)) -> Result<(), Error> {
        let mut bytes = Vec::new();

        for (index, live) in self.files.iter().enumerate() {
            let deleted = self.table.deleted_positions(live)?;
            let mut reader = self.table.read(&live.file, &self.fields)?;

            while let Some((row, values)) = reader.next_row()? {
                if row % CANCELLATION_ROWS == 0 && (self.cancelled)() {
                    return Err(Error::Cancelled);
                }
                if !deleted.contains(row)
                    && let Some(change) = self.change(&values, &mut bytes)
                {
                    each(index, row, &change);
                }
            }
        }
        Ok(())
    }

    /// Whether one of these `truncations` has deleted rows, unlike that of a refill.
    fn has_real_truncation(&self, truncations: &BTreeSet<i64>) -> Result<bool, Error> {
        if truncations.is_empty() {
            return Ok(false);
        }

        let mut real = truncations.clone();
        self.for_each(|_, _, change| {
            if let Some(position) = change.refill_among(truncations) {
                real.remove(&position);
            }
        })?;
        Ok(!real.is_empty())
    }

    /// `None` for a row that no sink has written.
    fn change(&self, values: &[Value], bytes: &mut Vec<u8>) -> Option<Change> {
        let [Value::String(operation), Value::Int64(position), rest @ ..] = values else { return None };
        let operation = match operation.as_str() {
            "c" => Operation::Insert,
            "r" => Operation::Read,
            "u" => Operation::Update,
            "d" => Operation::Delete,
            "t" => Operation::Truncate,
            _ => return None,
        };

        let (time, key) = rest.split_at(usize::from(self.has_time));
        let time_ms = if let [Value::Int64(micros)] = time { micros.div_euclid(1000) } else { i64::MIN };

        let has_present_key = self.key.as_ref().is_some_and(|known| known.first_position <= *position);
        let is_keyed = has_present_key && operation != Operation::Truncate;
        Some(Change { operation, position: *position, time_ms, key: if is_keyed { hash(key, bytes) } else { None } })
    }
}

/// `None` unless each column of the key has a value.
fn hash(key: &[Value], bytes: &mut Vec<u8>) -> Option<u128> {
    bytes.clear();

    for value in key {
        match Cell::of(value) {
            Some(Cell::Null) => return None,
            Some(Cell::Int32(number)) => bytes.extend(number.to_le_bytes()),
            Some(Cell::Int64(number)) => bytes.extend(number.to_le_bytes()),
            Some(Cell::Bytes(own)) => bytes.extend(own.len().to_le_bytes().iter().chain(own)),
            _ => bytes.extend(format!("{value:?}\0").bytes()),
        }
    }
    (!key.is_empty()).then(|| xxh3_128(bytes))
}
