//! Gives a mirrored table the name of its source.
//!
//! A catalog may need two steps for that. So the table first stores the name that it leaves, and whoever finds it under
//! either name completes the rename before any other commit.

use super::steps::Planner;
use crate::{
    assignment::Assignment,
    error::Failure,
    mirror::{State, Tracked},
    table::{Services, target::Target},
};
use levada_connector_api::ConnectorError;
use levada_iceberg::catalog::{Catalog, CatalogError, TableIdent};
use std::sync::Arc;

/// What a name denotes.
enum Holder {
    Nobody,
    ThisTable,
    /// The reason why the table cannot have this name.
    Other(String),
}

fn holder(catalog: &dyn Catalog, name: &TableIdent, target: &Target<Tracked>) -> Result<Holder, CatalogError> {
    match catalog.load_table(name) {
        Ok(loaded) if loaded.metadata.table_uuid == target.uuid => Ok(Holder::ThisTable),
        Ok(loaded) => Ok(Holder::Other(match State::read(&loaded.metadata) {
            Ok(Some(State { owner, .. })) => {
                format!("the copy of topic {} has that name; rename one of the two source tables", owner.topic)
            }
            _ => "another table has that name; rename or drop that table".to_owned(),
        })),
        Err(CatalogError::NotFound(_)) => Ok(Holder::Nobody),
        Err(error) if error.is_transient() => Err(error),
        Err(error) => Ok(Holder::Other(error.to_string())),
    }
}

fn former_name(target: &Target<Tracked>) -> Option<TableIdent> {
    let (namespace, name) = target.link.state.former_name.clone()?;
    Some(TableIdent { namespace, name })
}

/// Removes the name that an interrupted rename has left behind.
pub(super) fn complete(target: &Target<Tracked>, catalog: &dyn Catalog) -> Result<(), CatalogError> {
    match former_name(target).filter(|former| *former != target.ident) {
        Some(former) if matches!(holder(catalog, &former, target)?, Holder::ThisTable) => {
            match catalog.rename_table(&former, &target.ident) {
                // A REST catalog that ignores case.
                Err(CatalogError::Conflict(_)) => Ok(()),
                outcome => outcome,
            }
        }
        _ => Ok(()),
    }
}

/// Renames a table, or returns why the name is not available. After an error, the table may have either name.
pub(super) fn rename(
    target: &mut Target<Tracked>,
    wanted: &TableIdent,
    services: &Services,
    assignment: &Assignment,
) -> Result<Option<String>, Failure> {
    let catalog = &*services.catalog;
    if let Holder::Other(reason) = holder(catalog, wanted, target)? {
        return Ok(Some(reason));
    }
    if former_name(target).as_ref() != Some(&target.ident) {
        let (metadata, TableIdent { namespace, name }) = (target.reload(services, assignment)?, target.ident.clone());
        let planner = Planner::new(target, &metadata, &services.settings.keys)?;
        let transition = planner.store(|state| state.former_name = Some((namespace, name)))?;
        transition.commit(target, &metadata, None, services, assignment)?;
        if former_name(target).as_ref() != Some(&target.ident) {
            return Err(ConnectorError::retriable("it could not be renamed because of a concurrent commit").into());
        }
    }
    // Maintenance must not commit to the old name meanwhile.
    let turns = Arc::clone(&target.turns);
    let _turn = turns.wait(services.context.cancelled());
    // As for a new table, this error counts only if the next call fails too.
    let namespace = catalog.create_namespace(&wanted.namespace);
    if let Err(error) = catalog.rename_table(&target.ident, wanted) {
        let error = namespace.err().unwrap_or(error);
        return Err(ConnectorError::retriable(format!("it could not be renamed to {wanted}: {error}")).into());
    }
    target.ident = wanted.clone();
    target.reload(services, assignment).map(|_| None)
}
