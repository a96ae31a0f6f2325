//! Follows the timeline of a standby. Its stream continues without notice when it or its upstream server is promoted, and
//! an offset with the earlier timeline would later look like one of a primary that has diverged (invariant 17).

use crate::{
    catalog::number,
    cdc::shared::Shared,
    error::{Error, Result},
    net::Sql,
};

/// The name of a WAL file begins with its timeline. During recovery only the control file shows it, once the standby has
/// written a page of that timeline.
const QUERY: &str = "SELECT CASE WHEN pg_is_in_recovery() THEN (pg_control_recovery()).min_recovery_end_timeline \
     ELSE ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::int END";

/// Passes the server's timeline to the stream. Fails only if the session is broken.
pub(super) async fn follow(shared: &Shared, sql: &Sql) -> Result<()> {
    match sql.row("the server's timeline can't be read", QUERY).await {
        Ok(Some(row)) => shared.set_timeline(number(&row, 0)?),
        Ok(None) => {}
        Err(error @ Error::Server { .. }) => tracing::debug!(%error, "the timeline is not followed"),
        Err(error) => return Err(error),
    }
    Ok(())
}
