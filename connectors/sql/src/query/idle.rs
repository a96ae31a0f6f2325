//! The part of MySQL, MariaDB and SQLite in the check that skips the poll of an unchanged target.

use super::{counter, fence::Readable, probe, select::Select};
use crate::{
    connection::Connection,
    error::{Class, Error, Result},
};
use levada_connector_jdbc::{
    Backend,
    query::{IdleCheck, Job, MAX_COMPARED_COLUMNS, Signs, Upper},
};

/// Whether the job's poll can be skipped.
pub(super) async fn is_idle(connection: &mut Connection, job: &Job, check: &mut IdleCheck) -> Result<bool> {
    let Some(statement) = check.statement() else { return Ok(false) };
    let sql = format!("{}{statement}", counter::uncached(connection.backend));

    match connection.rows(&job.target.action(), sql).await {
        Ok(rows) => Ok(check.is_idle(rows.first().map(probe::cells).unwrap_or_default())),
        Err(error @ Error::Database { .. }) if error.class() != Class::Transient => {
            tracing::debug!(%error, "the target is polled in full");
            check.reject();
            Ok(false)
        }
        Err(error) => Err(error),
    }
}

/// The statement for a job after its full poll. `identity` has the signs of the identity that the poll has read.
pub(super) fn statement(select: &Select<'_>, job: &Job, identity: Vec<String>) -> Option<String> {
    let settings = select.settings;
    let mut catalog = identity;
    catalog.extend(counter::query(select).map(|query| format!("({query})")));

    // SQLite can give the last id to another row, which may differ in any column.
    let values = if select.has_digests {
        select.values()
    } else if settings.has_fingerprints {
        select.fingerprint_columns().into_iter().take(MAX_COMPARED_COLUMNS).map(|(_, value)| value).collect()
    } else {
        Vec::new()
    };

    let id = select.incrementing.clone().unwrap_or_default();
    let summary = |value: &String| match settings.url.backend {
        Backend::Sqlite => format!("quote({value})"),
        // Strings of different collations cannot be joined.
        _ => format!("IFNULL(CRC32({value}), -1)"),
    };
    let parts: Vec<_> = std::iter::once(id.clone()).chain(values.iter().map(summary)).collect();
    let row = format!("CONCAT_WS(' ', {})", parts.join(", "));

    let new_rows = select.clauses(job.position, Upper::Open, Readable::All);
    // `SELECT *` would lack an invisible column, and SQLite's `rowid`.
    Signs { new_rows, id, row, selects_row_first: false, catalog }.statement(settings, job)
}
