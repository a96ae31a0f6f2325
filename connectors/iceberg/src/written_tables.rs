//! Recognizes the tables of a change log without a record, by their fingerprints in the consumer group's offsets. Behind a
//! user's transforms, nothing else shows their names.

use crate::{
    assignment::Owned,
    table::{Services, Writer, fingerprint},
};
use levada_iceberg::catalog::{CatalogError, TableIdent};
use std::collections::BTreeMap;

/// All tables of the catalog, by fingerprint.
pub(crate) fn list(services: &Services) -> Result<BTreeMap<u32, TableIdent>, CatalogError> {
    let idents = services.catalog.list_tables()?;
    Ok(idents.into_iter().map(|ident| (fingerprint_of(&ident, services), ident)).collect())
}

/// The table that a partition's end marker or announcement concerns. A transform that routes by a value leaves the marker's topic as it
/// is, so the table that is `named` after that topic counts only unless another one is known to have the last records.
pub(crate) fn of_end_marker(named: Writer, owned: &Owned, services: &Services) -> Result<Writer, CatalogError> {
    let last = owned.table_offsets.iter().max_by_key(|(_, offset)| **offset).map(|(fingerprint, _)| *fingerprint);
    let Some(last) = last.filter(|last| *last != fingerprint_of(named.ident(), services)) else { return Ok(named) };

    let written = match list(services) {
        Ok(mut listed) => listed.remove(&last),
        Err(error) if error.is_transient() => return Err(error),
        // The other tables need no permission to list.
        Err(_) => None,
    };
    Ok(written.map_or(named, |ident| Writer::of_topic(&owned.partition.topic, ident, services)))
}

fn fingerprint_of(ident: &TableIdent, services: &Services) -> u32 {
    fingerprint(ident, &services.settings.table(&ident.to_string()).branch)
}
