//! Loads the tables of one sink from its own catalog.

use super::{names, served::History};
use crate::{
    config::{Routing, Settings},
    described,
    directory::{self, Directory},
    doctor::Impatient,
    offsets, stored_offsets,
};
use levada_connector_api::{Bytes, Config, ConnectorError, Result};
use levada_iceberg::{
    MAIN_BRANCH, MetadataLogEntry, TableMetadata,
    catalog::{Catalog, CatalogError, LoadedTable, TableIdent},
    parallel,
    storage::{Storage, StorageError},
};
use levada_table_sync::target::warehouse::{Entry, LoadError, Origin, Selection, ServedTime, Warehouse};
use levada_telemetry::secrets::is_secret_key;
use parking_lot::Mutex;
use serde::Serialize;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

/// The table property that says why a table may not show the commit of the others.
const OUT_OF_STEP: &str = "levada.out-of-step";
/// Tables that are loaded at a time, to find those of a sink without a preset.
const LOADS: usize = 8;

/// Opens the warehouse of the sink with this configuration. It sends no request.
pub fn open_warehouse(config: &Config) -> Result<Arc<dyn Warehouse>> {
    let settings = Settings::read(config)?;
    let catalog = settings.catalog.open(Arc::new(Impatient))?;

    let sink = stored_offsets::name(config).to_owned();
    Ok(Arc::new(Reader {
        sink,
        settings,
        catalog,
        directory: Mutex::default(),
        written: Mutex::default(),
        has_found_file: AtomicBool::new(false),
    }))
}

struct Reader {
    sink: String,
    settings: Settings,
    catalog: Arc<dyn Catalog>,
    directory: Mutex<Directory>,
    /// The tables in which a sink without a preset has been found to have offsets.
    written: Mutex<BTreeSet<TableIdent>>,
    /// Whether a file that a `metadata-log` names has been found in the store.
    has_found_file: AtomicBool,
}

/// The specification's `LoadTableResult`.
#[derive(Serialize)]
#[serde(rename_all = "kebab-case")]
struct Body {
    #[serde(skip_serializing_if = "Option::is_none")]
    metadata_location: Option<String>,
    metadata: TableMetadata,
}

impl Body {
    fn of_head(head: LoadedTable) -> Self {
        Self { metadata_location: head.metadata_location, metadata: Arc::unwrap_or_clone(head.metadata) }
    }

    /// Makes a transaction of DuckDB 1.5 fail if it is older than the table's only served version. With an empty `metadata-log`,
    /// it would read another version. The entry has the time of the table itself, so no reader opens its file.
    fn bar_earlier_transactions(&mut self) {
        let metadata = &mut self.metadata;
        if metadata.metadata_log.is_empty() && metadata.snapshot_log.len() == 1 {
            let metadata_file = self.metadata_location.clone().unwrap_or_else(|| metadata.location.clone());
            metadata.metadata_log.push(MetadataLogEntry { metadata_file, timestamp_ms: metadata.last_updated_ms });
        }
    }
}

impl Warehouse for Reader {
    fn store_properties(&self) -> BTreeMap<String, String> {
        self.settings.catalog.store_properties()
    }

    fn tables(&self, origins: &[Origin]) -> Result<Vec<Entry>> {
        if self.settings.keys.mode().has_preset() {
            return Ok(names::of_origins(&self.settings, origins));
        }

        let candidates = match &self.settings.routing {
            Routing::Field(_) | Routing::Template(..) => self.catalog.list_tables()?,
            _ => self.settings.keys.tables.iter().filter_map(|name| TableIdent::parse(name).ok()).collect(),
        };
        let found = parallel::try_map(candidates, LOADS, |table| {
            Ok::<_, CatalogError>(self.has_written(&table)?.then_some(table))
        })?;

        let written: BTreeSet<_> = found.into_iter().flatten().collect();
        self.written.lock().clone_from(&written);
        Ok(written.into_iter().map(names::of_stored).collect())
    }

    fn load(&self, table: &Entry, selection: &Selection) -> Result<Bytes, LoadError> {
        let head = self.head(table)?;
        let storage = Arc::clone(&head.storage);
        let preferred = preferred(&head.metadata, selection);

        let mut body = match (selection.times.last(), selection.preferred_ms.zip(preferred)) {
            (None, _) => Body::of_head(head),
            (Some(_), Some((time_ms, preferred))) => at_moment(&head, time_ms, &preferred)?,
            (Some(last), None) => at_moment(&head, last.snapshot_ms, selection)?,
        };

        // DuckDB fails on a logged file that it cannot read.
        if !self.has_logged_files(&body.metadata, &*storage) {
            body.metadata.metadata_log.clear();
        }
        if selection.begins_late {
            body.bar_earlier_transactions();
        }

        // ClickHouse rejects a location without a scheme.
        if body.metadata.location.starts_with('/') {
            body.metadata.location.insert_str(0, "file://");
        }

        // The descriptions can be larger than the rest, and no engine reads them.
        body.metadata.properties.retain(|key, _| !is_credential(key) && !key.starts_with(described::PROPERTY));
        body.metadata.properties.extend(selection.out_of_step.clone().map(|reason| (OUT_OF_STEP.to_owned(), reason)));
        let json = serde_json::to_vec(&body).map_err(|error| ConnectorError::fatal(error.to_string()))?;
        Ok(json.into())
    }
}

impl Reader {
    /// Whether a table has offsets of this sink. One that the sink may not read has none.
    fn has_written(&self, table: &TableIdent) -> Result<bool, CatalogError> {
        if self.written.lock().contains(table) {
            return Ok(true);
        }

        let key = offsets::key(&self.sink, &self.settings.table(&table.to_string()).branch);
        match self.catalog.read_table(table) {
            Ok(loaded) => Ok(loaded.metadata.properties.contains_key(&key)),
            Err(error) if error.is_transient() => Err(error),
            Err(_) => Ok(false),
        }
    }

    /// Whether the files of a `metadata-log` can be read. Some catalogs keep them to themselves.
    fn has_logged_files(&self, metadata: &TableMetadata, storage: &dyn Storage) -> bool {
        if self.has_found_file.load(Ordering::Relaxed) {
            return true;
        }

        let is_found = metadata.metadata_log.last().is_some_and(|entry| storage.size(&entry.metadata_file).is_ok());
        self.has_found_file.fetch_or(is_found, Ordering::Relaxed);
        is_found
    }

    fn head(&self, table: &Entry) -> Result<LoadedTable, LoadError> {
        let idents: Vec<_> = table.stored_names.iter().filter_map(|levels| names::ident(levels)).collect();
        if let Some(home) = idents.first().filter(|_| self.settings.keys.mode().is_change_log()) {
            let found = directory::read(&self.directory, &*self.catalog, home, idents.get(1));
            return found.map_err(ConnectorError::from)?.ok_or(LoadError::Missing);
        }

        for ident in idents {
            match self.catalog.read_table(&ident) {
                Err(CatalogError::NotFound(_)) => {}
                loaded => return Ok(loaded.map_err(ConnectorError::from)?),
            }
        }
        Err(LoadError::Missing)
    }
}

/// Whether a table property is named like a secret. A reader of the catalog may have no access to the store (invariant 12).
fn is_credential(key: &str) -> bool {
    is_secret_key(key) || key.ends_with("credential") || key.ends_with("sse.key")
}

/// The selection of a table's preferred time, unless its snapshot is gone.
fn preferred(head: &TableMetadata, selection: &Selection) -> Option<Selection> {
    let time_ms = selection.preferred_ms.filter(|time_ms| History::new(head, None).snapshot_at(*time_ms).is_ok())?;
    Some(Selection { times: vec![ServedTime::only(time_ms)], ..selection.clone() })
}

fn at_moment(head: &LoadedTable, time_ms: i64, selection: &Selection) -> Result<Body, LoadError> {
    // A table that has never had a row has no earlier state, and its columns may have been redefined.
    if head.metadata.head(MAIN_BRANCH).is_none() {
        return Ok(Body::of_head(head.clone()));
    }

    let history = History::new(&head.metadata, head.metadata_location.as_deref());
    let mut body = with_all_columns(head, &history, time_ms, selection)?;

    // The stored files have the columns that are left out.
    if history.withhold(&mut body.metadata, time_ms, &selection.withheld) {
        body.metadata.metadata_log.clear();
        body.metadata_location.take_if(|_| selection.withheld.contains_key(&time_ms));
    }
    Ok(body)
}

fn with_all_columns(
    head: &LoadedTable,
    history: &History<'_>,
    time_ms: i64,
    selection: &Selection,
) -> Result<Body, LoadError> {
    let snapshot = history.snapshot_at(time_ms).map_err(|obstacle| LoadError::Gone(obstacle.to_string()))?;

    // ClickHouse reads the file and ignores the response's metadata, so only a file with that snapshot is named.
    for (index, location) in history.files_at(time_ms) {
        let Some(metadata) = read_version(head, location)? else { continue };
        if metadata.head(MAIN_BRANCH).map(|shown| shown.snapshot_id) == snapshot {
            let metadata = history.show(metadata, snapshot, Some(index), selection);
            return Ok(Body { metadata_location: Some(location.to_owned()), metadata });
        }
    }

    let metadata = history.show(history.without_file(snapshot), snapshot, None, selection);
    Ok(Body { metadata_location: None, metadata })
}

/// `None` if the file is gone, or only the catalog may read it.
fn read_version(head: &LoadedTable, location: &str) -> Result<Option<TableMetadata>, ConnectorError> {
    if head.metadata_location.as_deref() == Some(location) {
        return Ok(Some(TableMetadata::clone(&head.metadata)));
    }

    match head.storage.read(location) {
        Ok(content) => Ok(TableMetadata::parse(&content, location).ok()),
        Err(error @ StorageError::Unavailable(_)) => Err(CatalogError::from(error).into()),
        Err(_) => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_connector_api::testkit::config;
    use serde_json::{Value, json};

    #[test]
    fn no_table_property_with_a_credential_is_served() {
        let directory = tempfile::tempdir().unwrap();
        let metadata = json!({
            "format-version": 2, "table-uuid": "u", "location": directory.path().join("app/t"),
            "last-sequence-number": 0, "last-updated-ms": 0, "last-column-id": 0,
            "schemas": [{"type": "struct", "schema-id": 0, "fields": []}], "current-schema-id": 0,
            "partition-specs": [{"spec-id": 0, "fields": []}], "default-spec-id": 0,
            "properties": {"owner": "a", "s3.secret-access-key": "b", "option.credential": "c", "s3.sse.key": "d"},
        });
        let files = directory.path().join("app/t/metadata");
        std::fs::create_dir_all(&files).unwrap();
        std::fs::write(files.join("v1.metadata.json"), metadata.to_string()).unwrap();
        std::fs::write(files.join("version-hint.text"), "1").unwrap();

        let keys = [
            ("iceberg.tables", "app.t"),
            ("iceberg.catalog.type", "hadoop"),
            ("iceberg.catalog.warehouse", directory.path().to_str().unwrap()),
        ];
        let table = names::of_stored(TableIdent::parse("app.t").unwrap());
        let body = open_warehouse(&config(keys)).unwrap().load(&table, &Selection::default()).unwrap();

        let body: Value = serde_json::from_slice(&body).unwrap();
        assert_eq!(body["metadata"]["properties"], json!({"owner": "a"}));
    }
}
