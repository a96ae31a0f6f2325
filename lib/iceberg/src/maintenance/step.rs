//! One bounded step of maintenance.

use crate::{
    Commit, Error, Result, Table,
    catalog::{Catalog, CatalogError, TableIdent},
};
use std::collections::BTreeMap;

/// What a step may do.
pub struct Maintenance<'a> {
    /// The branch whose files are rewritten.
    pub branch: &'a str,
    /// The current time.
    pub now_ms: i64,
    /// Entries for the summary of a rewrite's snapshot. The rewrite is abandoned if a concurrent commit changes one of
    /// them.
    pub summary: BTreeMap<String, String>,
    /// Whether files are rewritten.
    pub rewrite: bool,
    /// Whether snapshots expire.
    pub expire: bool,
    /// The maximum live data that the step rewrites. Files stop growing at half of this.
    pub max_rewrite_bytes: u64,
    /// Polled during the work, which ends with [`Error::Cancelled`] when it returns true.
    pub cancelled: &'a dyn Fn() -> bool,
}

/// What a step did.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Maintained {
    /// Data files that were replaced or dropped.
    pub rewritten_data_files: usize,
    /// Delete files that were merged, applied or dropped.
    pub rewritten_delete_files: usize,
    /// Snapshots that expired.
    pub expired_snapshots: usize,
    /// Files of any kind that were deleted from storage after their snapshots expired.
    pub deleted_files: usize,
}

/// A step in progress.
pub(super) struct Step<'a> {
    pub table: &'a mut Table,
    pub options: &'a Maintenance<'a>,
    pub done: Maintained,
    pub catalog: &'a dyn Catalog,
    pub ident: &'a TableIdent,
}

impl Step<'_> {
    pub(super) fn check_cancelled(&self) -> Result<()> {
        if (self.options.cancelled)() { Err(Error::Cancelled) } else { Ok(()) }
    }

    /// The outer error comes from the catalog. The inner one arises after the commit was applied.
    pub(super) fn commit(&mut self, commit: &Commit) -> Result<Result<()>, CatalogError> {
        let loaded = self.catalog.commit(self.ident, &commit.requirements, &commit.updates)?;
        Ok(self.table.refresh(loaded.metadata, loaded.storage))
    }

    pub(super) fn reload(&mut self) -> Result<()> {
        let loaded = self.catalog.load_table(self.ident)?;
        if loaded.metadata.table_uuid != self.table.metadata.table_uuid {
            return Err(Error::Conflict(format!("the table {} was replaced", self.ident)));
        }
        self.table.refresh(loaded.metadata, loaded.storage)
    }
}
