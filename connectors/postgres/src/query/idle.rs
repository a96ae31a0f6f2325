//! PostgreSQL's part of the check that skips the poll of an unchanged target.

use super::{
    config::{Mode, Settings},
    probe,
    statement::{self, Keys, Time, Upper},
};
use crate::{
    error::{Error, Result},
    net::{Sql, literal},
};
use levada_connector_api::ErrorKind;
use levada_connector_jdbc::query::{IdleCheck, Job, Signs};

/// Whether the job's poll can be skipped.
pub(super) async fn is_idle(sql: &Sql, job: &Job, check: &mut IdleCheck) -> Result<bool> {
    let Some(statement) = check.statement() else { return Ok(false) };
    match sql.row(&job.target.action(), statement).await {
        Ok(row) => Ok(check.is_idle(row.as_ref().map(probe::cells).unwrap_or_default())),
        Err(error @ Error::Server { .. }) if error.kind() != ErrorKind::Retriable => {
            tracing::debug!(%error, "the target is polled in full");
            check.reject();
            Ok(false)
        }
        Err(error) => Err(error),
    }
}

/// The statement for a job after its full poll. `identity` has the signs of the identity that the poll has read.
pub(super) fn statement(settings: &Settings, job: &Job, keys: &Keys, identity: Vec<String>) -> Option<String> {
    let table = literal(&job.target.from);
    let column = keys.incrementing.as_deref().unwrap_or_default();
    let mut catalog = identity;

    if job.target.table.is_some() {
        // A changed policy could hide just the new rows, so no poll is skipped while policies apply.
        catalog.push(format!("CASE WHEN row_security_active({table}) THEN clock_timestamp() END"));
    }
    if job.target.table.is_some() && settings.mode == Mode::Incrementing {
        catalog.push(format!(
            "(SELECT pg_sequence_last_value(s::regclass) FROM pg_get_serial_sequence({table}, {}) AS _s (s) \
             WHERE has_sequence_privilege(s, 'SELECT, USAGE'))",
            literal(column)
        ));
    }

    let id = statement::column(column);
    let row = if settings.has_fingerprints { "hashtext(ROW(_q.*)::text)".to_owned() } else { id.clone() };
    let time = Time::new(keys, &settings.zone, settings.utc);
    let new_rows = statement::conditions(settings.mode, &time, job.position, Upper::Open);
    Signs { new_rows, id, row, selects_row_first: settings.has_fingerprints, catalog }.statement(settings, job)
}
