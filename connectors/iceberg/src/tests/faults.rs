//! A catalog that fails on demand, in each way that a real one can.

use super::requests::Requests;
use levada_iceberg::{
    TableRequirement, TableUpdate,
    catalog::{Catalog, CatalogError, HadoopCatalog, LoadedTable, NewTable, TableIdent},
};
use parking_lot::Mutex;
use std::{
    collections::VecDeque,
    fmt, fs,
    path::Path,
    sync::{Arc, Barrier},
};

/// What happens to one commit.
pub(super) enum Fault {
    /// It is not applied, and the response says so.
    Unavailable,
    /// It is not applied, and the response is lost.
    LostRequest,
    /// It is applied, and the response is lost.
    LostResponse,
    /// The response is lost, and it is applied just before the next commit.
    Delayed,
    /// This runs first, so that the commit may conflict.
    Race(Box<dyn FnOnce() + Send>),
}

type Request = (TableIdent, Vec<TableRequirement>, Vec<TableUpdate>);

pub(super) struct FaultyCatalog {
    pub inner: HadoopCatalog,
    /// The faults of the next commits.
    pub faults: Mutex<VecDeque<Fault>>,
    /// A table whose commits all fail with this error.
    pub broken: Mutex<Option<(TableIdent, CatalogError)>>,
    /// Whether a rename fails after it has created the new name.
    pub interrupts_renames: Mutex<bool>,
    /// Whether it counts as a REST catalog or Glue, in which a change log's tables are renamed.
    pub renames_in_place: Mutex<bool>,
    /// How often the tables were listed.
    pub listings: Mutex<usize>,
    /// Each creation of a table waits here for the others.
    pub creations: Mutex<Option<Arc<Barrier>>>,
    /// Set if the loads, the commits and the requests for files are counted.
    pub requests: Mutex<Option<Requests>>,
    delayed: Mutex<Option<Request>>,
}

impl FaultyCatalog {
    pub(super) fn new(directory: &Path) -> Self {
        Self {
            inner: HadoopCatalog::in_directory(directory),
            faults: Mutex::default(),
            broken: Mutex::default(),
            interrupts_renames: Mutex::default(),
            renames_in_place: Mutex::default(),
            listings: Mutex::default(),
            creations: Mutex::default(),
            requests: Mutex::default(),
            delayed: Mutex::default(),
        }
    }

    pub(super) fn inject(&self, fault: Fault) {
        self.faults.lock().push_back(fault);
    }

    fn counted(&self, table: LoadedTable) -> LoadedTable {
        match &*self.requests.lock() {
            Some(requests) => requests.count(table),
            None => table,
        }
    }
}

impl fmt::Debug for FaultyCatalog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}

impl Catalog for FaultyCatalog {
    fn commit(
        &self,
        table: &TableIdent,
        requirements: &[TableRequirement],
        updates: &[TableUpdate],
    ) -> Result<LoadedTable, CatalogError> {
        if let Some((_, error)) = self.broken.lock().as_ref().filter(|(broken, _)| broken == table) {
            return Err(error.clone());
        }
        let delayed = self.delayed.lock().take();
        if let Some((table, requirements, updates)) = delayed {
            // The outcome of the delayed commit is ignored, because its caller has already timed out.
            let _ = self.inner.commit(&table, &requirements, &updates);
        }
        let (fault, unknown) = (self.faults.lock().pop_front(), CatalogError::Unknown("timeout".to_owned()));
        match fault {
            None => {}
            Some(Fault::Unavailable) => return Err(CatalogError::Unavailable("the catalog is down".to_owned())),
            Some(Fault::LostRequest) => return Err(unknown),
            Some(Fault::LostResponse) => return self.inner.commit(table, requirements, updates).and(Err(unknown)),
            Some(Fault::Delayed) => {
                *self.delayed.lock() = Some((table.clone(), requirements.to_vec(), updates.to_vec()));
                return Err(unknown);
            }
            Some(Fault::Race(rival)) => rival(),
        }
        self.inner.commit(table, requirements, updates).map(|loaded| self.counted(loaded))
    }

    fn check(&self) -> Result<(), CatalogError> {
        self.inner.check()
    }

    fn load_table(&self, table: &TableIdent) -> Result<LoadedTable, CatalogError> {
        self.inner.load_table(table).map(|loaded| self.counted(loaded))
    }

    fn create_namespace(&self, namespace: &[String]) -> Result<(), CatalogError> {
        self.inner.create_namespace(namespace)
    }

    fn create_table(&self, table: &TableIdent, new: &NewTable) -> Result<LoadedTable, CatalogError> {
        let barrier = self.creations.lock().clone();
        if let Some(barrier) = barrier {
            barrier.wait();
        }
        self.inner.create_table(table, new)
    }

    fn renames_in_place(&self) -> bool {
        *self.renames_in_place.lock()
    }

    fn rename_table(&self, from: &TableIdent, to: &TableIdent) -> Result<(), CatalogError> {
        if !*self.interrupts_renames.lock() {
            return self.inner.rename_table(from, to);
        }
        let file = self.inner.load_table(from)?.metadata_location.unwrap();
        let content = fs::read(&file).unwrap();
        self.inner.rename_table(from, to)?;
        fs::write(file, content).unwrap();
        Err(CatalogError::Unavailable("the store is down".to_owned()))
    }

    fn drop_table(&self, table: &TableIdent) -> Result<(), CatalogError> {
        self.inner.drop_table(table)
    }

    fn list_name(&self, name: &[String]) -> Result<levada_iceberg::catalog::Listing, CatalogError> {
        *self.listings.lock() += usize::from(name.is_empty());

        // A server lists the tables of a namespace at once.
        let mut listing = self.inner.list_name(name)?;
        for child in listing.children.iter().filter(|_| self.renames_in_place()) {
            listing.tables.extend(self.inner.list_name(child)?.tables);
        }
        Ok(listing)
    }
}
