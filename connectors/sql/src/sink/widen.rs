//! Gives inferred columns of integers a type with fractions, unless that would round a stored value.

use super::{ddl::NewColumn, rebuild};
use crate::{
    catalog::{Column, Table},
    column_type::Kind,
    connection::Connection,
    error::{Class, Error, Result},
    literal,
};
use levada_connector_jdbc::Backend;
use levada_formats::typing::MAX_SAFE_INTEGER;

/// Alters those of the `wanted` columns for which that is safe, and returns whether there were any.
pub(super) async fn integers(connection: &mut Connection, table: &Table, mut wanted: Vec<NewColumn>) -> Result<bool> {
    wanted.retain(|new| table.columns.iter().any(|own| own.name == new.column.name && is_ordinary(table, own)));
    if wanted.is_empty() {
        return Ok(false);
    }

    // The lock keeps other tasks from adding a large integer between the check and the change.
    let action = format!("the columns of table {} cannot be widened", table.name);
    let widened = async {
        if connection.is_sqlite() {
            connection.begin().await?;
        } else {
            connection.run(&action, format!("LOCK TABLES {} WRITE", table.sql)).await?;
        }
        alter(connection, &action, table, wanted).await
    }
    .await;

    let end = match (connection.is_sqlite(), &widened) {
        (true, Ok(_)) => "COMMIT",
        (true, Err(_)) => "ROLLBACK",
        (false, _) => "UNLOCK TABLES",
    };
    let ended = connection.run(&action, end).await;

    match widened {
        // A privilege is missing, or something depends on the type. The fractions then get a second column.
        Err(error @ Error::Database { .. }) if error.class() != Class::Transient => {
            tracing::info!(%error, "a column keeps its type");
            Ok(false)
        }
        Err(error) => Err(error),
        Ok(has_changed) => ended.map(|_| has_changed),
    }
}

/// Whether a column is as the sink creates it. A new definition would drop what a user has added.
fn is_ordinary(table: &Table, column: &Column) -> bool {
    let is_key = table.unique_keys.iter().any(|key| key.columns.contains(&column.name));
    !(is_key || column.not_null || column.has_default || column.numbered || column.generated)
}

async fn alter(connection: &mut Connection, action: &str, table: &Table, wanted: Vec<NewColumn>) -> Result<bool> {
    // Another task may have been first.
    match table.verify(connection).await {
        Err(Error::Altered(_)) => return Ok(true),
        verified => verified?,
    }
    if connection.is_sqlite() && is_referenced(connection, action, table).await? {
        return Ok(false);
    }

    let mut exact = Vec::new();
    for new in wanted {
        let name = connection.backend.quote(&new.column.name);
        let sql = format!(
            "SELECT 1 FROM {} WHERE {name} NOT BETWEEN -{MAX_SAFE_INTEGER} AND {MAX_SAFE_INTEGER} LIMIT 1",
            table.sql
        );
        if !matches!(new.column.kind.kind, Kind::Double) || connection.rows(action, sql).await?.is_empty() {
            exact.push(new);
        }
    }
    if exact.is_empty() {
        return Ok(false);
    }

    if connection.is_sqlite() {
        rebuild::rebuild(connection, table, |text| {
            for new in &exact {
                text.retype(&new.column.name, &new.column.kind.declared);
            }
        })
        .await?;
    } else {
        let clauses: Vec<_> = exact.iter().map(|new| format!("MODIFY {}", new.definition)).collect();
        connection.run(action, format!("ALTER TABLE {} {}", table.sql, clauses.join(", "))).await?;
    }
    Ok(true)
}

/// Whether a foreign key refers to a SQLite table. Rebuilding the table would then delete the rows that refer to it.
async fn is_referenced(connection: &mut Connection, action: &str, table: &Table) -> Result<bool> {
    let sql = format!(
        "SELECT 1 FROM sqlite_schema AS s, pragma_foreign_key_list(s.name) AS k \
         WHERE s.type = 'table' AND k.\"table\" = {} COLLATE NOCASE LIMIT 1",
        literal::string(Backend::Sqlite, &table.name.name)
    );
    Ok(!connection.rows(action, sql).await?.is_empty())
}
