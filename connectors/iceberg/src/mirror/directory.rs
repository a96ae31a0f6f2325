//! Finds the table of a topic. A record's name for it is only a hint, because the table may have an earlier or a later one.

use super::{Owner, State};
use levada_iceberg::{
    catalog::{Catalog, CatalogError, LoadedTable, TableIdent},
    parallel,
};
use std::collections::{HashMap, HashSet};

/// Tables that are loaded at a time. Each load holds a table's metadata in memory.
const LOADS: usize = 8;

/// The mirrored tables of a catalog, which are listed when a hint fails.
#[derive(Debug, Default)]
pub(crate) struct Directory {
    listed: Option<Vec<(TableIdent, Owner)>>,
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

    pub(crate) fn find(
        &mut self,
        catalog: &dyn Catalog,
        owner: &Owner,
        hint: Option<&TableIdent>,
    ) -> Result<Option<(TableIdent, LoadedTable)>, CatalogError> {
        let load_own = |ident: &TableIdent| -> Result<_, CatalogError> {
            let own = load_mirrored(catalog, ident)?.filter(|(_, other)| other.is(owner));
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
        if self.outdated.contains(&owner.topic) {
            self.outdated.clear();
            self.listed = None;
        }
        let listed = match &mut self.listed {
            Some(listed) => listed,
            absent => {
                let listed = list(catalog, &mut self.loads);
                self.is_unlistable = matches!(listed, Err(CatalogError::Rejected(_)));
                absent.insert(listed?)
            }
        };
        let Some((ident, _)) = listed.iter().find(|(_, other)| other.is(owner)) else { return Ok(None) };
        self.loads += 1;

        // A table that was listed and now cannot be read must not count as missing.
        let (ident, loaded) = (ident.clone(), catalog.load_table(ident));
        match loaded {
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

fn list(catalog: &dyn Catalog, loads: &mut u64) -> Result<Vec<(TableIdent, Owner)>, CatalogError> {
    let tables = catalog.list_tables()?;
    *loads += tables.len() as u64;

    let owners = parallel::try_map(tables, LOADS, |ident| {
        Ok::<_, CatalogError>(load_mirrored(catalog, &ident)?.map(|(_, owner)| (ident, owner)))
    })?;
    Ok(owners.into_iter().flatten().collect())
}

/// `None` also for a table that this connector may not read, and so has not written.
fn load_mirrored(catalog: &dyn Catalog, ident: &TableIdent) -> Result<Option<(LoadedTable, Owner)>, CatalogError> {
    match catalog.load_table(ident) {
        Ok(loaded) => Ok(owner_of(&loaded).map(|owner| (loaded, owner))),
        Err(error) if error.is_transient() => Err(error),
        Err(_) => Ok(None),
    }
}

fn owner_of(loaded: &LoadedTable) -> Option<Owner> {
    Some(State::read(&loaded.metadata).ok()??.owner)
}
