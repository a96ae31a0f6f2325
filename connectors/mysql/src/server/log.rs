//! The state of the server's binlog.

use crate::{
    binlog::GtidSet,
    error::{During, Error, Result},
    flavor::Flavor,
    net::{Row, Session},
    position::LogPosition,
};

const READING: &str = "reading the binlog's position, which needs the REPLICATION CLIENT privilege";

/// The position in two neighbouring columns of a row.
fn position_of(row: &Row) -> Option<LogPosition> {
    Some(LogPosition { file: row.text(0)?.into(), offset: row.number(1)? })
}

/// The file, the position, `binlog_do_db` and `binlog_ignore_db`. `None` if the server has no binlog.
pub(super) async fn log_status(session: &mut Session) -> Result<Option<Row>> {
    let server = session.server();
    let is_renamed = server.flavor == Flavor::MySql && server.number >= (8, 2, 0);
    let sql = if is_renamed { "SHOW BINARY LOG STATUS" } else { "SHOW MASTER STATUS" };
    Ok(session.query(sql).await.during(READING)?.pop())
}

/// The end of the binlog.
pub(crate) async fn log_end(session: &mut Session) -> Result<LogPosition> {
    Ok(log_status(session).await?.as_ref().and_then(position_of).unwrap_or_default())
}

/// The end of each file, oldest first.
pub(crate) async fn log_files(session: &mut Session) -> Result<Vec<LogPosition>> {
    Ok(session.query("SHOW BINARY LOGS").await.during(READING)?.iter().filter_map(position_of).collect())
}

/// The GTIDs of the committed transactions. `None` unless all new transactions get one.
pub(super) async fn executed_gtids(session: &mut Session) -> Result<Option<GtidSet>> {
    let sql = match session.server().flavor {
        Flavor::MySql => "SELECT IF(@@global.gtid_mode = 'ON', @@global.gtid_executed, NULL)",
        Flavor::MariaDb => "SELECT @@global.gtid_binlog_pos",
    };
    query_gtids(session, sql).await
}

/// The GTID set that a query returns.
pub(super) async fn query_gtids(session: &mut Session, sql: &str) -> Result<Option<GtidSet>> {
    let rows = session.query(sql).await.during("reading the server's GTIDs")?;
    let gtids = rows.first().and_then(|row| row.text(0)).map(|text| GtidSet::parse(session.server().flavor, text));
    gtids.transpose().map_err(|error| Error::Data(format!("the server's GTIDs cannot be read: {error}")))
}
