//! Finds the table of a topic. A record's name for it is only a hint, because the table may have an earlier or a later one.
//!
//! A mirrored table stores its [`Owner`]. A change log's table stores its [`Home`] before it leaves that.

use crate::{
    home::{Home, home_of, spare_name},
    mirror::{Owner, State},
};
use levada_iceberg::{
    catalog::{Catalog, CatalogError, LoadedTable, TableIdent},
    parallel,
};
use parking_lot::Mutex;
use std::collections::{HashMap, HashSet};

/// Tables that are loaded at a time. Each load holds a table's metadata in memory.
const LOADS: usize = 8;

/// The result of a search.
pub(crate) struct Located {
    /// The table's name. If it is missing, that under which it is to be created.
    pub ident: TableIdent,
    pub table: Option<LoadedTable>,
}

impl Located {
    /// A table that has only this name.
    pub(crate) fn at(catalog: &dyn Catalog, ident: &TableIdent) -> Result<Self, CatalogError> {
        Ok(Self { ident: ident.clone(), table: unless_missing(catalog.load_table(ident))? })
    }
}

/// Finds a change log's table by its home. Unless it `is_expected`, another table that cannot be loaded is not taken for it,
/// because one damaged table in a shared catalog would keep all new ones from being created.
pub(crate) fn locate(
    directory: &Mutex<Directory>,
    catalog: &dyn Catalog,
    home: &TableIdent,
    is_expected: bool,
) -> Result<Located, CatalogError> {
    let at_home = Located::at(catalog, home)?;
    if !catalog.renames_in_place() || at_home.table.as_ref().is_some_and(|table| has_home(table, home)) {
        return Ok(at_home);
    }

    let mut directory = directory.lock();
    if let Some((ident, table)) = directory.find_renamed(catalog, home, None)? {
        return Ok(Located { ident, table: Some(table) });
    }
    if is_expected {
        directory.confirm_miss()?;
    }

    Ok(Located { ident: if at_home.table.is_some() { spare_name(home) } else { at_home.ident }, table: None })
}

/// Like [`locate`], for a reader, which learns of no rename. `hint` is the table's likely name.
pub(crate) fn read(
    directory: &Mutex<Directory>,
    catalog: &dyn Catalog,
    home: &TableIdent,
    hint: Option<&TableIdent>,
) -> Result<Option<LoadedTable>, CatalogError> {
    let at_home = unless_missing(catalog.read_table(home))?;
    if !catalog.renames_in_place() || at_home.as_ref().is_some_and(|table| has_home(table, home)) {
        return Ok(at_home);
    }

    let mut directory = directory.lock();
    let was_listed = directory.listed.is_some();
    let found = match directory.find_renamed(catalog, home, hint) {
        Ok(None) | Err(CatalogError::Conflict(_)) if was_listed => {
            directory.listed = None;
            directory.find_renamed(catalog, home, None)
        }
        found => found,
    };

    match found? {
        Some((_, table)) => Ok(Some(table)),
        None => directory.confirm_miss().map(|()| None),
    }
}

fn has_home(table: &LoadedTable, name: &TableIdent) -> bool {
    home_of(&table.metadata, name) == *name
}

fn unless_missing(loaded: Result<LoadedTable, CatalogError>) -> Result<Option<LoadedTable>, CatalogError> {
    match loaded {
        Err(CatalogError::NotFound(_)) => Ok(None),
        loaded => loaded.map(Some),
    }
}

/// The mirrored and the renamed tables of a catalog, which are listed when a hint fails.
#[derive(Debug, Default)]
pub(crate) struct Directory {
    listed: Option<Vec<(TableIdent, Owner)>>,
    /// The error of a table that the list may lack, because it could not be loaded.
    unread: Option<CatalogError>,
    /// The topics for which the list may be wrong.
    outdated: HashSet<String>,
    /// The last name of the table of each revoked topic. Most topics return after a rebalance.
    remembered: HashMap<String, TableIdent>,
    /// Whether the last search failed because the catalog rejects its listing.
    is_unlistable: bool,
    /// How many tables its searches have loaded.
    loads: u64,
}

impl Directory {
    /// Must be called when a topic's table may have been created or renamed, and is going to be searched for.
    pub(crate) fn outdate(&mut self, topic: &str) {
        if self.listed.is_some() {
            self.outdated.insert(topic.to_owned());
        }
    }

    /// Discards the list if it may be wrong for a topic.
    pub(crate) fn refresh_for(&mut self, topic: &str) {
        if self.outdated.contains(topic) {
            self.outdated.clear();
            self.listed = None;
        }
    }

    /// Notes the name that a topic's table has now.
    pub(crate) fn remember(&mut self, topic: &str, ident: TableIdent) {
        self.outdate(topic);
        self.remembered.insert(topic.to_owned(), ident);
    }

    /// Whether the last search failed only because the catalog rejects its listing.
    pub(crate) fn is_unlistable(&self) -> bool {
        self.is_unlistable
    }

    /// How many tables its searches have loaded.
    pub(crate) fn loads(&self) -> u64 {
        self.loads
    }

    /// The homes of the change logs' tables that have been renamed.
    pub(crate) fn homes(&mut self, catalog: &dyn Catalog) -> Result<Vec<TableIdent>, CatalogError> {
        let renamed = self.list(catalog)?.iter().filter(|(_, owner)| owner.connector.is_empty());
        let homes = renamed.map(|(_, owner)| TableIdent::split(&owner.topic)).collect();
        self.confirm_miss().map(|()| homes)
    }

    /// Fails if the table that a search has not found may be one that could not be loaded.
    fn confirm_miss(&mut self) -> Result<(), CatalogError> {
        let Some(error) = self.unread.take() else { return Ok(()) };

        self.listed = None;
        Err(error)
    }

    fn list(&mut self, catalog: &dyn Catalog) -> Result<&[(TableIdent, Owner)], CatalogError> {
        if self.listed.is_none() {
            self.unread = None;
            let tables = catalog.list_tables();
            self.is_unlistable = matches!(tables, Err(CatalogError::Rejected(_)));

            let tables = tables?;
            self.loads += tables.len() as u64;

            let unread = Mutex::new(None);
            let owners = parallel::try_map(tables, LOADS, |ident| match load_owned(catalog, &ident) {
                Ok(owned) => Ok(owned.map(|(_, owner)| (ident, owner))),
                Err(error) => {
                    *unread.lock() = Some(error);

                    // During an outage, each further load would wait for its own timeout.
                    catalog.check().map(|()| None)
                }
            })?;

            self.unread = unread.into_inner();
            self.listed = Some(owners.into_iter().flatten().collect());
        }
        Ok(self.listed.as_deref().unwrap_or_default())
    }

    /// A sink renames no change log's table in a catalog that it cannot list.
    fn find_renamed(
        &mut self,
        catalog: &dyn Catalog,
        home: &TableIdent,
        hint: Option<&TableIdent>,
    ) -> Result<Option<(TableIdent, LoadedTable)>, CatalogError> {
        match self.search(catalog, &owner_at(home), hint) {
            Err(error) if self.listed.is_none() && !error.is_transient() => Ok(None),
            found => found,
        }
    }

    /// Finds a mirrored table.
    pub(crate) fn find(
        &mut self,
        catalog: &dyn Catalog,
        owner: &Owner,
        hint: Option<&TableIdent>,
    ) -> Result<Option<(TableIdent, LoadedTable)>, CatalogError> {
        let found = self.search(catalog, owner, hint)?;
        if found.is_none() {
            self.confirm_miss()?;
        }
        Ok(found)
    }

    fn search(
        &mut self,
        catalog: &dyn Catalog,
        owner: &Owner,
        hint: Option<&TableIdent>,
    ) -> Result<Option<(TableIdent, LoadedTable)>, CatalogError> {
        let load_own = |ident: &TableIdent| -> Result<_, CatalogError> {
            let own = load_owned(catalog, ident)?.filter(|(_, other)| other.is(owner));
            Ok(own.map(|(loaded, _)| (ident.clone(), loaded)))
        };
        self.is_unlistable = false;
        let remembered = self.remembered.remove(&owner.topic);
        for ident in remembered.iter().chain(hint) {
            self.loads += 1;
            if let Some(found) = load_own(ident)? {
                return Ok(Some(found));
            }
        }
        self.refresh_for(&owner.topic);
        let Some((ident, _)) = self.list(catalog)?.iter().find(|(_, other)| other.is(owner)) else { return Ok(None) };
        let ident = ident.clone();
        self.loads += 1;

        // A table that was listed and now cannot be read must not count as missing.
        match catalog.load_table(&ident) {
            Ok(loaded) if owner_of(&loaded).is_some_and(|other| other.is(owner)) => Ok(Some((ident, loaded))),
            Ok(_) | Err(CatalogError::NotFound(_)) => {
                self.outdate(&owner.topic);
                Err(CatalogError::Conflict(format!(
                    "the table {ident} was renamed or dropped during the search for it"
                )))
            }
            Err(error) => Err(error),
        }
    }
}

/// `None` also for a table that this connector may not read, and so has not written.
fn load_owned(catalog: &dyn Catalog, ident: &TableIdent) -> Result<Option<(LoadedTable, Owner)>, CatalogError> {
    match catalog.load_table(ident) {
        Ok(loaded) => Ok(owner_of(&loaded).map(|owner| (loaded, owner))),
        Err(error) if error.is_transient() => Err(error),
        Err(_) => Ok(None),
    }
}

fn owner_of(loaded: &LoadedTable) -> Option<Owner> {
    let mirror = State::read(&loaded.metadata).ok().flatten().map(|state| state.owner);
    mirror.or_else(|| Some(owner_at(&Home::read(&loaded.metadata)?.name())))
}

/// Any sink continues a change log's table, so its home stands for its topic, and it has no connector.
fn owner_at(home: &TableIdent) -> Owner {
    Owner { topic: home.to_string(), ..Owner::default() }
}
