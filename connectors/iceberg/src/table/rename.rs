//! Gives the table of a mirror or a change log the name of its source.
//!
//! A catalog may need two steps for that. So the table first stores the name that it leaves, and whoever finds it under
//! either name completes the rename before any other commit.

use super::{
    Services,
    target::{Link, Target},
};
use crate::{assignment::Assignment, error::Failure, mirror::State};
use levada_connector_api::ConnectorError;
use levada_iceberg::catalog::{Catalog, CatalogError, TableIdent};
use std::sync::Arc;

/// The link of a table that follows its source's name.
pub(super) trait Renamed: Link {
    /// Whether the table continues under its name if the catalog rejects the rename. Otherwise it stops.
    const OUTLASTS_REJECTION: bool = false;

    /// The name that the table has stored before its last rename.
    fn former_name(&self) -> Option<TableIdent>;

    /// Stores its present name as the former one, unless another commit is first. The buffer is empty.
    fn store_former_name(
        target: &mut Target<Self>,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<(), Failure>;
}

/// What a name denotes.
pub(super) enum Holder {
    Nobody,
    ThisTable,
    /// The reason why the table cannot have this name.
    Other(String),
}

pub(super) fn holder<L>(catalog: &dyn Catalog, name: &TableIdent, target: &Target<L>) -> Result<Holder, CatalogError> {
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

/// Removes the name that an interrupted rename has left behind.
pub(super) fn complete(target: &Target<impl Renamed>, catalog: &dyn Catalog) -> Result<(), CatalogError> {
    match target.link.former_name().filter(|former| *former != target.ident) {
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
pub(super) fn rename<L: Renamed>(
    target: &mut Target<L>,
    wanted: &TableIdent,
    services: &Services,
    assignment: &Assignment,
) -> Result<Option<String>, Failure> {
    let catalog = &*services.catalog;
    if let Holder::Other(reason) = holder(catalog, wanted, target)? {
        target.is_renaming = false;
        return Ok(Some(reason));
    }

    if target.link.former_name().as_ref() != Some(&target.ident) {
        L::store_former_name(target, services, assignment)?;
        if target.link.former_name().as_ref() != Some(&target.ident) {
            return Err(ConnectorError::retriable("it could not be renamed because of a concurrent commit").into());
        }
    }

    // Maintenance must not commit to the old name meanwhile.
    let turns = Arc::clone(&target.turns);
    let _turn = turns.wait(services.context.cancelled());
    target.is_renaming = true;

    // As for a new table, this error counts only if the next call fails too.
    let namespace = catalog.create_namespace(&wanted.namespace);
    if let Err(error) = catalog.rename_table(&target.ident, wanted) {
        let is_rejected = L::OUTLASTS_REJECTION && !error.is_transient();
        let error = namespace.err().unwrap_or(error);

        if is_rejected && matches!(holder(catalog, wanted, target)?, Holder::Nobody) {
            target.is_renaming = false;
            return Ok(Some(error.to_string()));
        }
        return Err(ConnectorError::retriable(format!("it could not be renamed to {wanted}: {error}")).into());
    }

    target.is_renaming = false;
    target.ident = wanted.clone();
    target.reload(services, assignment).map(|_| None)
}
