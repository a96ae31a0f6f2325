//! Follows a table whose counter lies before the position, because it was recreated, truncated or restored.

use super::select::Select;
use crate::{connection::Connection, error::Result, literal};
use levada_connector_jdbc::{Backend, query::Job};

/// The query for the last id that the table has assigned, if it has a counter.
pub(super) fn query(select: &Select<'_>) -> Option<String> {
    let table = select.target.table.as_ref()?;
    if !select.is_by_counter() || select.has_digests {
        return None;
    }

    let backend = select.settings.url.backend;
    let schema = literal::string(backend, &table.schema);
    let name = literal::string(backend, &table.name);
    Some(if backend == Backend::Sqlite {
        format!("SELECT coalesce((SELECT seq FROM sqlite_sequence WHERE name = {name}), 0)")
    } else {
        format!(
            "SELECT auto_increment - 1 FROM information_schema.tables WHERE table_schema = {schema} AND table_name = {name}"
        )
    })
}

/// What has to precede that query, because MySQL 8 would return a cached counter.
pub(super) fn uncached(backend: Backend) -> &'static str {
    if backend == Backend::MySql { "/*!80003 SET information_schema_stats_expiry = 0 */; " } else { "" }
}

/// Goes back to the counter of an `AUTO_INCREMENT` or `AUTOINCREMENT` column, if it and all rows lie before the position.
pub(super) async fn follow(connection: &mut Connection, select: &Select<'_>, job: &mut Job) -> Result<()> {
    let target = select.target;
    let Some((query, last)) = query(select).zip(job.last_read_id(select.settings)) else { return Ok(()) };
    let sql = format!("{}{query}", uncached(connection.backend));

    let mut number = async |sql: String| {
        connection.rows(&target.action(), sql).await.map(|rows| rows.first().and_then(|row| row.number(0)))
    };
    let Some(counter) = number(sql).await?.filter(|counter| *counter < last) else { return Ok(()) };
    // A greater id was set explicitly, and would be read again on every poll.
    if number(select.greatest_id_below(i64::MAX)).await?.is_none_or(|greatest| greatest <= counter) {
        job.follow_counter(counter);
    }
    Ok(())
}
