//! Reports published tables without a replica identity, because the server rejects the application's UPDATEs and
//! DELETEs on them.
//!
//! This is a finding and does not lower the health, because a table that only gets inserts works as it is.

use crate::{
    catalog::{self, TableId},
    cdc::{server::Published, settings::Settings},
    error::Result,
    net::Sql,
};
use levada_connector_api::Diagnostic;

/// The maximum number of tables that are named.
const MAX_NAMED_TABLES: usize = 20;
/// Tables with a lower OID belong to PostgreSQL itself, and are never published.
const FIRST_USER_OID: u32 = 16_384;

/// Replaces the findings with those for the publication's current state `now`.
pub(super) async fn report(settings: &Settings, sql: &Sql, now: &Published) -> Result<()> {
    let publication = &settings.config.streaming.publication_name;
    let mut tables = catalog::unidentified(sql, publication).await?;
    tables.retain(|oid, _| now.tables().map_or(*oid >= FIRST_USER_OID, |published| published.contains_key(oid)));
    let mut texts: Vec<_> = tables.values().map(|table| text(table, publication)).collect();
    texts.sort_unstable();
    settings.problems.set("keyless tables", texts.into_iter().take(MAX_NAMED_TABLES).map(Diagnostic::note).collect());
    Ok(())
}

fn text(table: &TableId, publication: &str) -> String {
    format!(
        "PostgreSQL rejects every UPDATE and DELETE on table {table}: the table is in publication {publication} \
         and has neither a primary key nor another replica identity. Unless rows are only ever inserted, run as \
         its owner: ALTER TABLE {} REPLICA IDENTITY FULL;",
        table.quoted()
    )
}
