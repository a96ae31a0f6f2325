//! What every catalog can do.

use super::identifier::TableIdent;
use crate::{
    PartitionSpec, Schema, TableMetadata, TableRequirement, TableUpdate, catalog_error::CatalogError, parallel,
    storage::Storage,
};
use std::{collections::BTreeMap, fmt::Debug, mem, sync::Arc};

/// A table as its catalog has it.
#[derive(Clone, Debug)]
pub struct LoadedTable {
    /// Its metadata.
    pub metadata: Arc<TableMetadata>,
    /// The file with that metadata, if the catalog names it.
    pub metadata_location: Option<String>,
    /// Access to its files. It renews the catalog's credentials by itself.
    pub storage: Arc<dyn Storage>,
}

/// A table to create, in the version of its property `format-version`, by default 2. The catalog may assign other field ids.
#[derive(Clone, Debug)]
pub struct NewTable {
    /// Its columns.
    pub schema: Schema,
    /// Its partitioning.
    pub spec: PartitionSpec,
    /// Its properties.
    pub properties: BTreeMap<String, String>,
}

/// What one name of a catalog has.
#[derive(Debug, Default)]
pub struct Listing {
    /// The tables that were found.
    pub tables: Vec<TableIdent>,
    /// The longer names that may have further tables.
    pub children: Vec<Vec<String>>,
}

/// Finds, creates and changes tables.
pub trait Catalog: Debug + Send + Sync {
    /// Checks that the catalog can be reached and accepts the credentials. Creates nothing.
    fn check(&self) -> Result<(), CatalogError>;

    /// Whether the catalog is stored in a bucket that does not exist.
    fn lacks_bucket(&self) -> bool {
        false
    }

    /// Loads a table's current metadata.
    fn load_table(&self, table: &TableIdent) -> Result<LoadedTable, CatalogError>;

    /// Like [`Self::load_table`], for a reader. It completes no interrupted commit.
    fn read_table(&self, table: &TableIdent) -> Result<LoadedTable, CatalogError> {
        self.load_table(table)
    }

    /// Creates a namespace and its parents, where they are missing.
    fn create_namespace(&self, namespace: &[String]) -> Result<(), CatalogError>;

    /// Creates a table in an existing namespace. If the table exists, the error is [`CatalogError::Conflict`].
    fn create_table(&self, table: &TableIdent, new: &NewTable) -> Result<LoadedTable, CatalogError>;

    /// Applies all `updates` atomically if all `requirements` hold, and at most once.
    fn commit(
        &self,
        table: &TableIdent,
        requirements: &[TableRequirement],
        updates: &[TableUpdate],
    ) -> Result<LoadedTable, CatalogError>;

    /// Has later commits keep each table's metadata file of this time, and the later ones. A server decides that itself.
    fn keep_versions_since(&self, _time_ms: Option<i64>) {}

    /// Frees what the client keeps about a table that it is not going to use for now.
    fn release_table(&self, _table: &TableIdent) {}

    /// Whether a renamed table keeps its location and its earlier metadata files.
    fn renames_in_place(&self) -> bool {
        true
    }

    /// Gives a table another name, in an existing namespace. If another table has that name, the error is
    /// [`CatalogError::Conflict`].
    ///
    /// Only a REST catalog does this atomically. In the others, a failure can leave the table under both names. Nothing
    /// may then be committed to `from` until a repeated call has succeeded.
    fn rename_table(&self, from: &TableIdent, to: &TableIdent) -> Result<(), CatalogError>;

    /// Removes a table from the catalog. Its data files remain.
    fn drop_table(&self, table: &TableIdent) -> Result<(), CatalogError>;

    /// One part of the search for all tables. That begins with the empty name, and continues with the children.
    fn list_name(&self, name: &[String]) -> Result<Listing, CatalogError>;

    /// The tables of all namespaces, sorted.
    fn list_tables(&self) -> Result<Vec<TableIdent>, CatalogError> {
        let mut tables = Vec::new();
        let mut names = vec![Vec::new()];
        while !names.is_empty() {
            for listing in parallel::try_map(mem::take(&mut names), parallel::REQUESTS, |name| self.list_name(&name))? {
                tables.extend(listing.tables);
                names.extend(listing.children);
            }
        }

        tables.sort();
        tables.dedup();
        Ok(tables)
    }
}
