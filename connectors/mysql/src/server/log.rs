//! The state of the server's binlog.

use crate::{
    binlog::{GtidSet, TableName},
    error::{During, Error, Result},
    flavor::Flavor,
    net::{Row, Session, quote_text},
    position::LogPosition,
};

const READING: &str = "reading the binlog's position, which needs the REPLICATION CLIENT privilege";

/// The position in two neighbouring columns of a row.
fn position_of(row: &Row) -> Option<LogPosition> {
    Some(LogPosition { file: row.text(0)?.into(), offset: row.number(1)? })
}

/// The statement of [`log_status`] and [`log_end`].
pub(super) fn status_query(session: &Session) -> &'static str {
    let server = session.server();
    let is_renamed = server.flavor == Flavor::MySql && server.number >= (8, 2, 0);
    if is_renamed { "SHOW BINARY LOG STATUS" } else { "SHOW MASTER STATUS" }
}

/// The file, the position, `binlog_do_db` and `binlog_ignore_db`. `None` if the server has no binlog.
pub(super) async fn log_status(session: &mut Session) -> Result<Option<Row>> {
    Ok(session.query(status_query(session)).await.during(READING)?.pop())
}

/// The end of the binlog.
pub(crate) async fn log_end(session: &mut Session) -> Result<LogPosition> {
    Ok(log_status(session).await?.as_ref().and_then(position_of).unwrap_or_default())
}

/// The end of each file, oldest first.
pub(crate) async fn log_files(session: &mut Session) -> Result<Vec<LogPosition>> {
    Ok(session.query("SHOW BINARY LOGS").await.during(READING)?.iter().filter_map(position_of).collect())
}

/// The first events from a position on, within its file. There are none if the server rejects the statement.
pub(super) async fn log_events(session: &mut Session, from: &LogPosition) -> Result<Vec<Row>> {
    const MAX_EVENTS: usize = 2000;
    let sql = format!("SHOW BINLOG EVENTS IN {} FROM {} LIMIT {MAX_EVENTS}", quote_text(&from.file), from.offset);
    match session.query(&sql).await {
        Err(error) if error.code().is_some() => Ok(Vec::new()),
        events => events.during("listing the binlog's events"),
    }
}

/// Whether MySQL's binlog certainly has no change of `tables` between two positions that are close to each other.
pub(super) async fn is_unchanged(
    session: &mut Session,
    tables: &[TableName],
    from: &LogPosition,
    to: &LogPosition,
) -> Result<bool> {
    if from == to || from.file != to.file {
        return Ok(from == to);
    }
    let events = log_events(session, from).await?;
    let endings: Vec<_> = tables.iter().map(|table| format!("({table})").to_lowercase()).collect();
    let is_harmless = |event: &&Row| match (event.text(2).unwrap_or_default(), event.text(5)) {
        ("Table_map", Some(info)) => !endings.iter().any(|ending| info.to_lowercase().ends_with(ending)),
        ("Query", info) => info == Some("BEGIN"),
        (kind, _) => ["Gtid", "Anonymous_Gtid", "Xid", "Rows_query"].contains(&kind) || kind.contains("_rows"),
    };
    Ok(events.iter().take_while(is_harmless).any(|event| event.number(4) == Some(to.offset)))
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
