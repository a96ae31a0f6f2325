//! Finds the tables whose storage engine keeps their rows elsewhere. The binlog names only the table that a statement
//! has written, so such rows change without events.

use crate::{
    binlog::TableName,
    error::{During, Result},
    kinds::UNLOGGED_ENGINE,
    net::{Session, quote_name, quote_text},
    table::quote_table,
};
use levada_connector_api::Diagnostic;
use levada_table_sync::source::scheduler::MAX_REPORTED_TABLES;
use std::collections::BTreeSet;

const ACTION: &str = "listing the storage engines";
const MERGE: &str = "MRG_MYISAM";

/// Describes the tables of such engines that are `captured`, or that write to a captured table.
pub(crate) async fn indirect_tables(session: &mut Session, captured: &[&TableName]) -> Result<Vec<Diagnostic>> {
    let databases: BTreeSet<_> = captured.iter().map(|name| quote_text(&name.database)).collect();
    if databases.is_empty() {
        return Ok(Vec::new());
    }
    let sql = format!(
        "SELECT TABLE_SCHEMA, TABLE_NAME, UPPER(ENGINE) FROM information_schema.TABLES WHERE TABLE_SCHEMA IN ({}) \
         AND UPPER(ENGINE) IN ('{MERGE}', 'FEDERATED', 'CONNECT', 'SPIDER') ORDER BY 1, 2",
        Vec::from_iter(databases).join(", ")
    );

    let mut found = Vec::new();
    for row in session.query(&sql).await.during(ACTION)? {
        let [database, table, engine] = [0, 1, 2].map(|index| row.text(index).unwrap_or_default().to_owned());
        let name = TableName { database, table };
        let is_captured = captured.contains(&&name);

        let text = if engine == MERGE && (is_captured || has_captured_member(session, &name, captured).await?) {
            format!(
                "table {name} has the MERGE engine: a write through it has no event for its MyISAM table, and a write \
                 to that table has none for {name}. Capture only the tables that the application writes to, or use a \
                 partitioned table"
            )
        } else if is_captured {
            format!(
                "table {name} has the {engine} engine, so the changes that are made where its rows are stored have no \
                 events. Exclude it, or capture its origin"
            )
        } else {
            continue;
        };

        found.push(Diagnostic::note(text).with_kind(UNLOGGED_ENGINE).with_table(name.to_string()));
        if found.len() == MAX_REPORTED_TABLES {
            break;
        }
    }
    Ok(found)
}

/// Only the definition lists the members. If the server does not show it, any table may be one.
async fn has_captured_member(session: &mut Session, merge: &TableName, captured: &[&TableName]) -> Result<bool> {
    let sql = format!("SHOW CREATE TABLE {}", quote_table(&merge.database, &merge.table));
    let rows = match session.query(&sql).await.during(ACTION) {
        Err(error) if error.code().is_some() => return Ok(true),
        rows => rows?,
    };

    let definition = String::from_utf8_lossy(rows.first().and_then(|row| row.bytes(1)).unwrap_or_default());
    let members = definition.rsplit_once(" UNION=").map_or("", |(_, members)| members);
    Ok(captured.iter().any(|name| members.contains(&quote_name(&name.table))))
}
