//! Recognizes the tables of a change log without a record, by their fingerprints in the consumer group's offsets. Behind a
//! user's transforms, nothing else shows their names.

use crate::{
    assignment::Owned,
    table::{Services, Writer, fingerprint},
};
use levada_iceberg::catalog::{CatalogError, TableIdent};
use std::collections::BTreeMap;

/// The [homes](crate::home) of the catalog's tables, by fingerprint. Those of renamed tables cost a load of each table, so they
/// are included only if a `wanted` one is missing.
pub(crate) fn list<'a>(
    mut wanted: impl Iterator<Item = &'a u32>,
    services: &Services,
) -> Result<BTreeMap<u32, TableIdent>, CatalogError> {
    let entry = |ident: TableIdent| (fingerprint_of(&ident, services), ident);
    let mut listed: BTreeMap<_, _> = services.catalog.list_tables()?.into_iter().map(entry).collect();

    if services.catalog.renames_in_place() && wanted.any(|fingerprint| !listed.contains_key(fingerprint)) {
        listed.extend(services.directory.lock().homes(&*services.catalog)?.into_iter().map(entry));
    }
    Ok(listed)
}

/// The table that a partition's end marker or announcement concerns. A transform that routes by a value leaves the marker's topic as it
/// is, so the table that is `named` after that topic counts only unless another one is known to have the last records.
pub(crate) fn of_end_marker(named: Writer, owned: &Owned, services: &Services) -> Result<Writer, CatalogError> {
    let last = owned.table_offsets.iter().max_by_key(|(_, offset)| **offset).map(|(fingerprint, _)| *fingerprint);
    let Some(last) = last.filter(|last| *last != fingerprint_of(named.home(), services)) else { return Ok(named) };

    services.directory.lock().refresh_for(&owned.partition.topic);
    let written = match list([&last].into_iter(), services) {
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
