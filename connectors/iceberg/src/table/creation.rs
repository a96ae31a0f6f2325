//! Defines a new table, and creates it in the catalog.

use super::Services;
use crate::{
    config::{Keys, TableSettings},
    error::{Failure, Rejection},
    event::Event,
    row::Mapper,
};
use levada_connector_api::ConnectorError;
use levada_iceberg::{
    PartitionSpec, Schema,
    catalog::{CatalogError, LoadedTable, NewTable, TableIdent},
    default_properties,
};

/// Fails if the sink may not create a missing table.
pub(super) fn check_allowed(keys: &Keys) -> Result<(), Failure> {
    if keys.auto_create {
        return Ok(());
    }

    let reason = "it does not exist; create it, or set iceberg.tables.auto-create-enabled=true";
    Err(if keys.dynamic { Rejection::new(reason).into() } else { ConnectorError::retriable(reason).into() })
}

/// A new table with the configured properties.
pub(super) fn definition((schema, spec): (Schema, PartitionSpec), services: &Services) -> NewTable {
    let mut properties = services.settings.create_properties.clone();
    default_properties(&mut properties);

    NewTable { schema, spec, properties }
}

/// Fails if a table with this schema would reject the event, which then must not define it.
pub(super) fn check_fit(
    schema: &Schema,
    event: &Event<'_>,
    table: &TableSettings,
    keys: &Keys,
) -> Result<(), Rejection> {
    Mapper::new(schema.clone(), "", &table.id_columns, keys).map(event, keys).map(drop)
}

/// Creates the table, or loads it if another task was first.
pub(super) fn create(ident: &TableIdent, new: &NewTable, services: &Services) -> Result<LoadedTable, Failure> {
    // A principal may have permission to create tables but not namespaces, so this error counts only if creating
    // the table fails too.
    let namespace = services.catalog.create_namespace(&ident.namespace);
    match (services.catalog.create_table(ident, new), namespace) {
        (Ok(loaded), _) => Ok(loaded),
        (Err(CatalogError::Conflict(_)), _) => Ok(services.catalog.load_table(ident)?),
        // The protocol has no error type for a namespace with too many levels.
        (Err(_), Err(CatalogError::Rejected(reason) | CatalogError::NotFound(reason))) if ident.namespace.len() > 1 => {
            Err(CatalogError::Rejected(format!(
                "{reason}. If the catalog accepts only one level of namespace, as Unity Catalog does, give the table \
                 a name with one dot: use iceberg.tables.name-template, and a RegexRouter transform for its ${{topic}}"
            ))
            .into())
        }
        (Err(_), Err(error)) | (Err(error), Ok(())) => Err(error.into()),
    }
}
