//! Reads the current snapshot of a table, while its maintenance waits.
//!
//! A change log's table is read as it will be once its refill is published. A repair in place ends only after a comparison
//! has found those rows equal, so that comparison cannot wait for the end marker.

use super::audit::{Reads, may_have_rows, may_overlap};
use crate::{
    config::{Mode, Settings},
    described::Described,
    error::Failure,
    mirror::State,
    refill::Refill,
    staging::RESYNC_BRANCH,
};
use levada_connector_api::{ConnectorError, Result, Value, verify::Column};
use levada_iceberg::{
    Error, Field, MAIN_BRANCH, Schema, Table, TableMetadata, Type,
    catalog::{Catalog, CatalogError, LoadedTable, TableIdent},
    storage::StorageError,
};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The name of the table of each scan in this process.
static SCANNED: Mutex<Vec<String>> = Mutex::new(Vec::new());

fn scanned() -> MutexGuard<'static, Vec<String>> {
    SCANNED.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Whether a verification is reading a table. Its maintenance then waits, because it could delete the snapshot's files.
pub(crate) fn is_being_read(table: &str) -> bool {
    scanned().iter().any(|name| name == table)
}

/// Marks a table as being read until it is dropped.
struct Pin<'a>(&'a str);

impl<'a> Pin<'a> {
    fn new(table: &'a str) -> Self {
        scanned().push(table.to_owned());
        Self(table)
    }
}

impl Drop for Pin<'_> {
    fn drop(&mut self) {
        let mut names = scanned();
        if let Some(index) = names.iter().position(|name| name == self.0) {
            names.swap_remove(index);
        }
    }
}

/// Loads a table from the catalog, if it exists.
type Load<'a> = &'a dyn Fn() -> Result<Option<LoadedTable>, Failure>;

/// The rows that a sink has committed to a table.
pub(super) struct Snapshot<'a> {
    table: Table,
    /// The snapshots that have them.
    ids: Vec<i64>,
    schema: &'a Schema,
    load: Load<'a>,
    reads: &'a Reads,
    /// Whether a file without a key of the range can be skipped. A history's truncations concern every range.
    skips_files: bool,
    /// An audit has none, because erasure must not wait for its pace.
    _pin: Option<Pin<'a>>,
}

/// The fields of `schema` that `other` lacks under any name.
fn fields_beyond(schema: &Schema, other: &Schema) -> Vec<Field> {
    schema.fields.iter().filter(|field| !other.fields.iter().any(|own| is_same_field(own, field))).cloned().collect()
}

/// A scan reads by field id, so a rename does not matter.
fn is_same_field(one: &Field, other: &Field) -> bool {
    let has_same_type = match (&one.kind, &other.kind) {
        (Type::Struct(one), Type::Struct(other)) => {
            one.len() == other.len() && one.iter().zip(other).all(|(one, other)| is_same_field(one, other))
        }
        (one, other) => one == other,
    };
    one.id == other.id && has_same_type
}

pub(super) fn altered() -> ConnectorError {
    ConnectorError::fatal("it was created or altered during the run")
}

/// The schema and the descriptions with which the sink writes a table. During a refill, those are not the published ones.
pub(super) fn written_definition(
    loaded: &LoadedTable,
    name: &str,
    settings: &Settings,
) -> Result<(Schema, Described), Failure> {
    let refill = refill_of(loaded, name, settings);
    let schema = written_metadata(loaded, refill.as_ref()).schema()?.clone();
    Ok((schema, Described::read(&loaded.metadata, refill.map(|refill| refill.staging))))
}

fn written_metadata(loaded: &LoadedTable, refill: Option<&Refill>) -> Arc<TableMetadata> {
    let mut metadata = Arc::clone(&loaded.metadata);
    if let Some(refill) = refill {
        refill.staging.select_schema(&mut metadata);
    }
    metadata
}

fn refill_of(loaded: &LoadedTable, name: &str, settings: &Settings) -> Option<Refill> {
    match settings.keys.mode() {
        Mode::History | Mode::Current => Refill::of_branch(&loaded.metadata, &settings.table(name).branch),
        Mode::Plain | Mode::Mirror => None,
    }
}

impl<'a> Snapshot<'a> {
    /// Returns `None` if the table is missing or has no commit. Fails unless the schema `described` still has all its values.
    pub(super) fn open(
        name: &'a str,
        described: Option<&'a Schema>,
        settings: &Settings,
        load: Load<'a>,
        reads: &'a Reads,
    ) -> Result<Option<Self>, Failure> {
        let pin = (!reads.options.is_background).then(|| Pin::new(name));
        let loaded = load()?;
        let refill = loaded.as_ref().and_then(|loaded| refill_of(loaded, name, settings));
        let metadata = loaded.as_ref().map(|loaded| written_metadata(loaded, refill.as_ref()));
        let stored = metadata.as_ref().map(|metadata| metadata.schema()).transpose()?;

        // A migration since the barrier may have added a column, or dropped one from a current table.
        let added = match stored.zip(described) {
            _ if stored == described => Vec::new(),
            Some((now, then)) if settings.keys.mode() == Mode::Current => fields_beyond(now, then),
            Some((now, then)) if settings.keys.mode() == Mode::History && fields_beyond(then, now).is_empty() => {
                fields_beyond(now, then)
            }
            _ => return Err(altered().into()),
        };

        let Some(((loaded, metadata), schema)) = loaded.zip(metadata).zip(described) else { return Ok(None) };
        if settings.keys.mode() == Mode::Mirror && State::read(&metadata)?.is_some_and(|state| state.resync.is_some()) {
            return Err(ConnectorError::retriable("it is being resynchronized").into());
        }

        let table = Table::new(Arc::clone(&metadata), Arc::clone(&loaded.storage), settings.write_properties.clone())?;

        // A branch without a commit starts from the main branch.
        let published = metadata.head(&settings.table(name).branch).or_else(|| metadata.head(MAIN_BRANCH));
        let staged = refill.and_then(|_| metadata.head(RESYNC_BRANCH));

        // The staged rows are going to be added to a history, and to replace those of a current table.
        let heads =
            if settings.keys.mode() == Mode::History { [published, staged] } else { [staged.or(published), None] };
        let ids: Vec<_> = heads.into_iter().flatten().map(|head| head.snapshot_id).collect();
        if ids.is_empty() {
            return Ok(None);
        }

        let skips_files = settings.keys.mode() != Mode::History;
        let snapshot = Self { table, ids, schema, load, reads, skips_files, _pin: pin };

        // The comparison does not know the added columns, so it is right only if they are empty.
        if !added.is_empty() {
            let is_empty = |values: &[Value]| values.iter().all(|value| matches!(value, Value::Null));
            snapshot.scan(&added, &mut |values| if is_empty(values) { Ok(()) } else { Err(altered()) })?;
        }
        Ok(Some(snapshot))
    }

    /// The columns with the wanted names.
    pub(super) fn fields(&self, is_wanted: impl Fn(&str) -> bool) -> Vec<Field> {
        self.schema.fields.iter().filter(|field| is_wanted(&field.name)).cloned().collect()
    }

    /// Passes these columns of each row. If another process expires the snapshot meanwhile, the error is retriable.
    /// A missing or damaged file is a data error, by which the worker knows that the table is unreadable.
    pub(super) fn scan(&self, fields: &[Field], each: &mut dyn FnMut(&[Value]) -> Result<()>) -> Result<(), Failure> {
        let is_expired = |now: LoadedTable| self.ids.iter().any(|id| now.metadata.snapshot(*id).is_none());
        let failed = |error: Error| match error {
            Error::EqualityDeletes { .. } => Failure::from(ConnectorError::config(error.to_string())),
            _ if (self.load)().ok().flatten().is_some_and(is_expired) => {
                ConnectorError::retriable("its snapshot expired while it was read").into()
            }
            Error::Storage(StorageError::NotFound { .. }) | Error::Corrupt { .. } => {
                ConnectorError::data(error.to_string()).into()
            }
            error => error.into(),
        };

        let mut files = Vec::new();
        for id in &self.ids {
            files.extend(self.table.live_files_at(*id).map_err(failed)?.data);
        }

        if let Some(range) = self.reads.options.range.as_ref().filter(|_| self.skips_files)
            && let Some(key) = self.schema.fields.iter().find(|field| field.name == range.column)
        {
            files.retain(|live| may_have_rows(&live.file, key, range));
        }
        self.reads.admit(&files)?;

        let mut rows = self.table.scan_files(files, fields).map_err(failed)?;
        if let Some(range) = self.reads.options.range.clone().filter(|_| self.skips_files)
            && let Some(index) = fields.iter().position(|field| field.name == range.column)
        {
            let kind = fields[index].kind.clone();
            rows.select_row_groups(index, move |least, greatest| may_overlap(&kind, &range, least, greatest));
        }

        while let Some(values) = rows.next_row().map_err(failed)? {
            each(&values)?;
        }
        Ok(())
    }
}

/// The index of each column among `fields`, if it is there.
pub(super) fn places(columns: &[Column], fields: &[Field]) -> Vec<Option<usize>> {
    columns.iter().map(|column| fields.iter().position(|field| field.name == column.name)).collect()
}

pub(super) fn load(catalog: &dyn Catalog, ident: &TableIdent) -> Result<Option<LoadedTable>, Failure> {
    match catalog.load_table(ident) {
        Err(CatalogError::NotFound(_)) => Ok(None),
        loaded => Ok(Some(loaded?)),
    }
}
