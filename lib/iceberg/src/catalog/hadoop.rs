//! A catalog without a server, in the layout of Java's `HadoopCatalog`: a table is the directory `WAREHOUSE/NAMESPACE/TABLE`.

use super::{
    identifier::{MAX_LEVELS, TableIdent, check_namespace},
    interface::{Catalog, Listing, LoadedTable, NewTable},
    last_versions::LastVersions,
    metadata_file::{self, translate},
    versions::{Appended, Listed, Sighting, Version, Versions},
};
use crate::{
    TableMetadata, TableRequirement, TableUpdate,
    catalog_error::CatalogError,
    now_ms,
    storage::{
        Buckets, Conditions, Directories, Grant, Grants, LocalAccess, LocalStorage, Location, Router, S3Settings,
        Storage, StorageError,
    },
};
use parking_lot::Mutex;
use std::{
    fs,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

/// How often a commit whose requirements still hold is applied to a newer version.
const MAX_ATTEMPTS: usize = 20;

/// Tables in a local directory, or in an object store with conditional writes.
#[derive(Debug)]
pub struct HadoopCatalog {
    warehouse: String,
    storage: Arc<dyn Directories>,
    /// Whether the store is known to reject a write to an existing file.
    is_exclusive: AtomicBool,
    /// Empty for a directory, which is cheap to list and to read.
    last_versions: LastVersions,
    /// See [`Catalog::keep_versions_since`].
    kept_ms: Mutex<Option<i64>>,
}

impl HadoopCatalog {
    /// A catalog in a directory with an absolute path, without restrictions on local files.
    pub fn in_directory(directory: &Path) -> Self {
        Self {
            warehouse: directory.to_string_lossy().trim_end_matches('/').to_owned(),
            storage: Arc::new(LocalStorage::new(LocalAccess::UNRESTRICTED)),
            is_exclusive: AtomicBool::new(true),
            last_versions: LastVersions::default(),
            kept_ms: Mutex::default(),
        }
    }

    pub(super) fn new(warehouse: &str, local: LocalAccess, buckets: Arc<Buckets>, s3: S3Settings) -> Self {
        let grants = Arc::new(Grants::new(move || Ok(Grant::configured(s3.clone()))));
        Self {
            warehouse: warehouse.to_owned(),
            storage: Arc::new(Router::new(local, buckets, grants)),
            is_exclusive: AtomicBool::new(!is_in_bucket(warehouse)),
            last_versions: LastVersions::default(),
            kept_ms: Mutex::default(),
        }
    }

    fn location(&self, table: &TableIdent) -> Result<String, CatalogError> {
        table.check()?;
        Ok(format!("{}/{}/{}", self.warehouse, table.namespace.join("/"), table.name))
    }

    fn missing(&self, table: &TableIdent) -> CatalogError {
        CatalogError::NotFound(format!("the table {table} does not exist in {}", self.warehouse))
    }

    fn current(&self, table: &TableIdent, location: &str) -> Result<(Version, TableMetadata), CatalogError> {
        self.parse(table, location, Versions::new(&*self.storage, location).current()?)
    }

    /// The version that this catalog has last committed, if it is still the newest.
    fn confirm_last_version(&self, location: &str) -> Result<Option<Version>, CatalogError> {
        let Some(known) = self.last_versions.get(location) else { return Ok(None) };
        if !Versions::new(&*self.storage, location).is_newest(&known)? {
            self.last_versions.take(location);
            return Ok(None);
        }

        self.last_versions.confirm(location, known.number);
        Ok(Some(known))
    }

    /// The version that a commit builds on. It is forgotten, so that a failed commit is followed by a listing.
    fn base(&self, table: &TableIdent, location: &str) -> Result<(Version, TableMetadata), CatalogError> {
        let is_recent = |known: Version| known.seen.as_ref().is_some_and(Sighting::is_recent);
        if !self.last_versions.get(location).is_some_and(is_recent) {
            self.confirm_last_version(location)?;
        }

        match self.last_versions.take(location) {
            Some(known) => self.parse(table, location, Some(known)),
            None => self.current(table, location),
        }
    }

    fn parse(
        &self,
        table: &TableIdent,
        location: &str,
        version: Option<Version>,
    ) -> Result<(Version, TableMetadata), CatalogError> {
        let version = version.ok_or_else(|| self.missing(table))?;
        let metadata = TableMetadata::parse(&version.content, &version.location).map_err(translate)?;
        // Reject a copied or moved table. Paths in its metadata are absolute, so maintenance would delete the
        // original's files.
        if !is_same_place(&metadata.location, location) {
            return Err(CatalogError::Config(format!(
                "the table {table} in {location} was moved or copied from {}, which its metadata still refers to; \
                 set iceberg.catalog.warehouse to the original directory, or use a new table",
                metadata.location
            )));
        }
        Ok((version, metadata))
    }

    fn loaded(&self, version: Version, metadata: TableMetadata) -> LoadedTable {
        let storage: Arc<dyn Storage> = Arc::<dyn Directories>::clone(&self.storage);
        LoadedTable { metadata: Arc::new(metadata), metadata_location: Some(version.location), storage }
    }

    /// Fails if the store lacks `If-None-Match`, as some S3 stores do.
    fn require_exclusive_writes(&self, location: &str) -> Result<(), CatalogError> {
        if self.is_exclusive.load(Ordering::Relaxed) {
            return Ok(());
        }

        let conditions = self.storage.probe_conditions(&format!("{location}/metadata"))?;
        require_conditions(&self.warehouse, conditions)?;
        self.is_exclusive.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Commits `metadata` as the version after `base`. `None` means that another writer was first.
    fn append(
        &self,
        location: &str,
        base: Option<&Version>,
        metadata: &TableMetadata,
    ) -> Result<Option<Version>, CatalogError> {
        self.require_exclusive_writes(location)?;
        // Java derives the metadata file's name from the codec. Do the same, because concurrent writers conflict only
        // if they use the same name.
        let (content, is_compressed) = metadata_file::encode(metadata)?;
        let versions = Versions::new(&*self.storage, location);
        let Some(Appended { version, published }) = versions.append(base, content, is_compressed)? else {
            return Ok(None);
        };
        let completed = published.and_then(|listed| {
            let is_newest = listed.last_key_value().is_some_and(|(newest, _)| *newest == version.number);
            let deletes = metadata_file::deletes_old(metadata);
            let kept = if deletes { versions.delete_old(listed, metadata.metadata_log.len())? } else { Listed::new() };
            if is_newest && is_in_bucket(location) {
                self.last_versions.remember(location, &version, kept);
            }
            Ok(())
        });
        if let Err(error) = completed {
            tracing::warn!(%error, "the commit is applied, but the version hint or old metadata files were not updated");
        }
        Ok(Some(version))
    }
}

/// Rejects a store without conditional writes, where concurrent commits would overwrite each other.
pub(super) fn require_conditions(warehouse: &str, conditions: Conditions) -> Result<(), CatalogError> {
    let fault = match conditions {
        Conditions::Honoured => return Ok(()),
        Conditions::Ignored => "ignores conditional writes (If-None-Match), so commits could be lost",
        Conditions::Unsupported => "does not implement conditional writes (If-None-Match), which each commit needs",
    };
    Err(CatalogError::Config(format!(
        "the store of {warehouse} {fault}; set iceberg.catalog.type=rest, or a local directory in iceberg.catalog.warehouse"
    )))
}

fn is_in_bucket(location: &str) -> bool {
    matches!(Location::parse(location), Ok(Location::Object(_)))
}

fn is_same_place(one: &str, other: &str) -> bool {
    match (Location::parse(one.trim_end_matches('/')), Location::parse(other)) {
        (one, other) if one == other => true,
        (Ok(Location::Local(one)), Ok(Location::Local(other))) => {
            fs::canonicalize(one).is_ok_and(|one| fs::canonicalize(other).is_ok_and(|other| one == other))
        }
        _ => false,
    }
}

impl Catalog for HadoopCatalog {
    fn check(&self) -> Result<(), CatalogError> {
        // Nothing has such a name, so the listing is short.
        Ok(self.storage.list(&self.warehouse, ".levada-check").map(drop)?)
    }

    fn keep_versions_since(&self, time_ms: Option<i64>) {
        *self.kept_ms.lock() = time_ms;
    }

    fn lacks_bucket(&self) -> bool {
        matches!(self.storage.file_names(&self.warehouse), Err(StorageError::NoBucket(_)))
    }

    fn load_table(&self, table: &TableIdent) -> Result<LoadedTable, CatalogError> {
        let location = self.location(table)?;
        if let Some(unchanged) = self.confirm_last_version(&location)? {
            let (version, metadata) = self.parse(table, &location, Some(unchanged))?;
            return Ok(self.loaded(version, metadata));
        }

        let (version, metadata) = self.current(table, &location)?;
        if let Err(error) = Versions::new(&*self.storage, &location).repair_hint(version.number) {
            tracing::warn!(%error, "the version hint is out of date, so some readers miss the last commit");
        }
        Ok(self.loaded(version, metadata))
    }

    fn read_table(&self, table: &TableIdent) -> Result<LoadedTable, CatalogError> {
        let (version, metadata) = self.current(table, &self.location(table)?)?;
        Ok(self.loaded(version, metadata))
    }

    /// A namespace is a directory, which appears with its first table.
    fn create_namespace(&self, namespace: &[String]) -> Result<(), CatalogError> {
        check_namespace(namespace)
    }

    fn create_table(&self, table: &TableIdent, new: &NewTable) -> Result<LoadedTable, CatalogError> {
        let location = self.location(table)?;
        let exists = || CatalogError::Conflict(format!("the table {table} already exists"));
        if !Versions::new(&*self.storage, &location).list()?.is_empty() {
            return Err(exists());
        }
        let metadata = TableMetadata::new(&location, &new.schema, &new.spec, new.properties.clone(), now_ms());
        match self.append(&location, None, &metadata.map_err(translate)?) {
            Ok(Some(_)) => self.load_table(table),
            Ok(None) => Err(exists()),
            Err(CatalogError::Unknown(message)) => Err(CatalogError::Unavailable(message)),
            Err(error) => Err(error),
        }
    }

    fn commit(
        &self,
        table: &TableIdent,
        requirements: &[TableRequirement],
        updates: &[TableUpdate],
    ) -> Result<LoadedTable, CatalogError> {
        let location = self.location(table)?;
        for _ in 0..MAX_ATTEMPTS {
            let (base, current) = self.base(table, &location)?;
            requirements.iter().try_for_each(|requirement| requirement.check(&current)).map_err(translate)?;
            let kept_ms = *self.kept_ms.lock();
            let metadata = current.apply_keeping(updates, &base.location, now_ms(), kept_ms).map_err(translate)?;
            if let Some(version) = self.append(&location, Some(&base), &metadata)? {
                return Ok(self.loaded(version, metadata));
            }
        }
        Err(CatalogError::Conflict(format!("other writers keep changing the table {table}")))
    }

    fn release_table(&self, table: &TableIdent) {
        if let Ok(location) = self.location(table) {
            self.last_versions.take(&location);
        }
    }

    fn renames_in_place(&self) -> bool {
        false
    }

    /// Only the metadata moves. It refers to the existing files by their absolute paths, so they stay where they are.
    fn rename_table(&self, from: &TableIdent, to: &TableIdent) -> Result<(), CatalogError> {
        let (source, location) = (self.location(from)?, self.location(to)?);
        let (_, metadata) = self.current(from, &source)?;
        if Versions::new(&*self.storage, &location).list()?.is_empty() {
            let moved = TableMetadata { location: location.clone(), metadata_log: Vec::new(), ..metadata.clone() };
            self.append(&location, None, &moved)?;
        }
        // On a file system that ignores case, both names may denote one directory.
        let moved = self.load_table(to)?.metadata;
        if moved.table_uuid != metadata.table_uuid {
            return Err(CatalogError::Conflict(format!("the table {to} already exists")));
        }
        if moved.location == metadata.location { Ok(()) } else { self.drop_table(from) }
    }

    fn drop_table(&self, table: &TableIdent) -> Result<(), CatalogError> {
        let location = self.location(table)?;
        self.last_versions.take(&location);

        let existed = Versions::new(&*self.storage, &location).delete_all()?;
        if existed { Ok(()) } else { Err(self.missing(table)) }
    }

    /// Each name is a directory, which may be a table.
    fn list_name(&self, levels: &[String]) -> Result<Listing, CatalogError> {
        let directory = levels.iter().fold(self.warehouse.clone(), |path, level| format!("{path}/{level}"));
        let mut children = self.storage.list(&directory, "")?.directories;

        let mut tables = Vec::new();
        if let [namespace @ .., name] = levels
            && !namespace.is_empty()
            && children.iter().any(|child| child == "metadata")
            && !Versions::new(&*self.storage, &directory).list()?.is_empty()
        {
            tables.push(TableIdent { namespace: namespace.to_vec(), name: name.clone() });
            // A table's directory may also be a namespace.
            children.retain(|child| !matches!(child.as_str(), "data" | "metadata"));
        } else if levels.len() > MAX_LEVELS {
            children.clear();
        }

        Ok(Listing { tables, children: children.into_iter().map(|child| [levels, &[child]].concat()).collect() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Field, PartitionSpec, Schema, Type};
    use std::{collections::BTreeMap, thread};

    fn create(catalog: &HadoopCatalog, name: &str) -> Result<TableIdent, CatalogError> {
        let schema = Schema::new(vec![Field::new(1, "id", true, Type::Long)], Vec::new());
        let properties = BTreeMap::from([("write.metadata.previous-versions-max".to_owned(), "1".to_owned())]);
        let table = TableIdent::parse(name)?;
        catalog.create_table(&table, &NewTable { schema, spec: PartitionSpec::default(), properties }).map(|_| table)
    }

    fn set(key: &str) -> [TableUpdate; 1] {
        [TableUpdate::SetProperties { updates: BTreeMap::from([(key.to_owned(), String::new())]) }]
    }

    #[test]
    fn concurrent_writers_lose_no_commit() {
        let home = tempfile::tempdir().unwrap();
        let catalog = HadoopCatalog::in_directory(home.path());
        let table = TableIdent::parse("a.t").unwrap();
        let write = |writer: usize| {
            let _ = create(&catalog, "a.t");
            for round in 0..15 {
                while let Err(error) = catalog.commit(&table, &[], &set(&format!("key {writer} {round}"))) {
                    assert!(error.is_transient(), "{error}");
                }
            }
        };
        thread::scope(|scope| {
            for writer in 0..4 {
                scope.spawn(move || write(writer));
            }
        });
        let hint = fs::read_to_string(home.path().join("a/t/metadata/version-hint.text")).unwrap();
        let loaded = catalog.load_table(&table).unwrap();
        assert_eq!(loaded.metadata.properties.keys().filter(|key| key.starts_with("key ")).count(), 60);
        assert!(loaded.metadata_location.unwrap().ends_with(&format!("/v{hint}.metadata.json")));
        assert!(fs::read_dir(home.path().join("a/t/metadata")).unwrap().count() < 20);
    }

    #[test]
    fn failed_requirements_and_existing_tables_are_conflicts() {
        let home = tempfile::tempdir().unwrap();
        let catalog = HadoopCatalog::in_directory(home.path());
        let table = create(&catalog, "a.t").unwrap();
        assert!(matches!(create(&catalog, "a.t"), Err(CatalogError::Conflict(_))));
        let other = [TableRequirement::AssertTableUuid { uuid: "other".to_owned() }];
        assert!(matches!(catalog.commit(&table, &other, &set("key")), Err(CatalogError::Conflict(_))));
        assert!(!catalog.load_table(&table).unwrap().metadata.properties.contains_key("key"));
    }

    #[test]
    fn a_load_completes_an_interrupted_commit() {
        let home = tempfile::tempdir().unwrap();
        let catalog = HadoopCatalog::in_directory(home.path());
        let (table, hint) = (create(&catalog, "a.t").unwrap(), home.path().join("a/t/metadata/version-hint.text"));
        catalog.commit(&table, &[], &set("key")).unwrap();
        fs::write(&hint, "1").unwrap();
        assert!(catalog.load_table(&table).unwrap().metadata.properties.contains_key("key"));
        assert_eq!(fs::read_to_string(&hint).unwrap(), "2");
    }

    #[test]
    fn tables_are_listed_and_dropped_and_a_moved_one_is_rejected() {
        let home = tempfile::tempdir().unwrap();
        let catalog = HadoopCatalog::in_directory(home.path());
        let tables = ["a.t", "a.b c.%41", "a.t.inner"].map(|name| create(&catalog, name).unwrap());
        assert_eq!(catalog.list_tables().unwrap(), tables);
        catalog.drop_table(&tables[0]).unwrap();
        assert_eq!(catalog.list_tables().unwrap(), tables[1..]);
        assert!(matches!(catalog.load_table(&tables[0]), Err(CatalogError::NotFound(_))));
        fs::rename(home.path().join("a/t/inner"), home.path().join("a/moved")).unwrap();
        let error = catalog.load_table(&TableIdent::parse("a.moved").unwrap()).unwrap_err();
        assert!(error.to_string().contains("moved or copied"), "{error}");
    }
}
