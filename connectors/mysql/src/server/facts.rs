//! Sessions on one server, and what that server says about itself.

use super::{
    log::{executed_gtids, log_files, log_status},
    replication::is_replica,
};
use crate::{
    binlog::GtidSet,
    config::SourceConfig,
    error::{During, Error, Result},
    flavor::Flavor,
    machine::ServerFacts,
    net::{BinlogStream, ConnectOptions, DumpRequest, DumpStart, Session},
};
use levada_connector_api::Str;
use levada_table_sync::setup::survey::MYSQL_INSTANCE;
use std::{
    collections::BTreeMap,
    time::{Duration, SystemTime},
};

/// The interval at which an idle server reports its position.
const HEARTBEAT: Duration = Duration::from_secs(1);
/// A session must outlast a paused task, and a snapshot in another session.
const LONG_TIMEOUTS: &str = "SET SESSION wait_timeout = 604800, net_write_timeout = 604800";
/// The servers wait for a metadata lock for a day or more by default.
pub(super) const LOCK_TIMEOUT: &str = "SET SESSION lock_wait_timeout = 10";
/// The server sorts a table whose key has a prefix or a descending column. By default, it compares only 1 KiB of a value, so a
/// read that continues after a key would skip rows. MySQL also needs room for a row's JSON values.
const WHOLE_SORTS: &str = "SET SESSION max_sort_length = 8192, sort_buffer_size = 67108864";
const VARIABLES: &str = "SHOW GLOBAL VARIABLES WHERE Variable_name IN ('log_bin', 'binlog_format', 'binlog_row_image', \
    'binlog_row_metadata', 'gtid_mode', 'log_slave_updates', 'log_replica_updates', 'lower_case_table_names', 'read_only')";

/// Opens sessions, and makes sure that they all reach the same server (invariant 17).
pub(crate) struct Server {
    options: ConnectOptions,
    statements: Vec<String>,
    replica_id: u32,
    pub identity: Str,
    /// Distinguishes it from a clone that has kept its identity.
    instance: Str,
    pub flavor: Flavor,
}

impl Server {
    /// Opens the first session. `class` is the database that the connector's class is named for.
    pub(crate) async fn open(config: &SourceConfig, class: Flavor) -> Result<(Self, Session)> {
        let mut options = config.connection.options(class);
        options.max_packet_bytes = (config.binlog.max_event_bytes as usize).saturating_add(1);
        let (session, [identity, instance]) = connect(&options).await?;
        let (statements, replica_id) = (config.connection.statements(), config.binlog.server_id as u32);
        Ok((Self { options, statements, replica_id, identity, instance, flavor: session.server().flavor }, session))
    }

    pub(crate) async fn session(&self) -> Result<Session> {
        let (session, [identity, instance]) = connect(&self.options).await?;
        if (&identity, &instance) != (&self.identity, &self.instance) {
            return Err(Error::Transient(format!(
                "database.hostname has led to server {} and then to server {instance}; it must name one server at a time",
                self.instance
            )));
        }
        Ok(session)
    }

    /// A session that reads tables.
    pub(crate) async fn reading_session(&self) -> Result<Session> {
        let mut session = self.session().await?;
        session.execute(WHOLE_SORTS).await.during("setting up a session")?;
        for sql in &self.statements {
            session.execute(sql).await.during("running database.initial.statements")?;
        }
        // The codecs depend on these settings, whatever those statements have done. Without this mode, MySQL rejects
        // the query that continues a read after a key such as February 30.
        let sql = "SET NAMES utf8mb4, character_set_results = NULL, time_zone = '+00:00', \
                   sql_mode = 'ALLOW_INVALID_DATES'";
        session.execute(sql).await.during("setting up a session")?;
        session
            .execute("SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ")
            .await
            .during("setting up a session")?;
        Ok(session)
    }

    /// Requests the binlog.
    pub(crate) async fn dump(&self, start: DumpStart) -> Result<BinlogStream> {
        let request = DumpRequest { server_id: self.replica_id, start, heartbeat: HEARTBEAT, stop_at_end: false };
        self.session().await?.dump(&request).await.during("requesting the binlog")
    }
}

/// A session, and the identity and the instance of its server.
async fn connect(options: &ConnectOptions) -> Result<(Session, [Str; 2])> {
    let mut session = Box::pin(Session::connect(options)).await.during("connecting")?;
    session.execute(LONG_TIMEOUTS).await.during("setting up a session")?;
    session.execute(LOCK_TIMEOUT).await.during("setting up a session")?;
    let identity = if session.server().flavor == Flavor::MySql { "@@server_uuid" } else { "@@server_id" };
    let rows = session.query(&format!("SELECT {identity}, {MYSQL_INSTANCE}")).await.during("identifying the server")?;
    Ok((session, [0, 1].map(|index| rows.first().and_then(|row| row.text(index)).unwrap_or_default().into())))
}

/// Reads the server's settings. The state of its binlog is read only if it has one, and `streams` says that it is needed.
pub(crate) async fn facts(server: &Server, session: &mut Session, streams: bool) -> Result<ServerFacts> {
    const ACTION: &str = "reading the server's settings";
    let rows = session.query(VARIABLES).await.during(ACTION)?;
    let variables: BTreeMap<_, _> =
        rows.iter().filter_map(|row| Some((row.text(0)?.to_owned(), row.text(1)?.to_owned()))).collect();
    let mut facts = ServerFacts {
        flavor: server.flavor,
        identity: server.identity.clone(),
        variables,
        files: Vec::new(),
        executed: None,
        purged: None,
        logged_databases: Vec::new(),
        ignored_databases: Vec::new(),
        databases: Vec::new(),
        is_replica: false,
        ahead_micros: 0,
    };
    if !streams || facts.variable("log_bin") != "ON" {
        return Ok(facts);
    }
    let status = log_status(session).await?;
    let list = |index| {
        let text = status.as_ref().and_then(|row| row.text(index)).unwrap_or_default();
        text.split(',').filter(|name| !name.is_empty()).map(str::to_owned).collect()
    };
    (facts.logged_databases, facts.ignored_databases) = (list(2), list(3));
    let rows = session.query("SHOW DATABASES").await.during(ACTION)?;
    facts.databases = rows.iter().filter_map(|row| row.text(0)).map(str::to_owned).collect();
    facts.files = log_files(session).await?;
    facts.executed = executed_gtids(session).await?;
    if facts.executed.is_some() && facts.flavor == Flavor::MySql {
        let rows = session.query("SELECT @@global.gtid_purged").await.during(ACTION)?;
        facts.purged = rows.first().and_then(|row| GtidSet::parse(Flavor::MySql, row.text(0)?).ok());
    }
    facts.is_replica = is_replica(session).await?;

    let worker_ms = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as i64;
    facts.ahead_micros = time_ms(session).await?.map_or(0, |server_ms| (server_ms - worker_ms).max(0) * 1000);
    Ok(facts)
}

/// The time of the server's clock, in milliseconds since 1970.
pub(crate) async fn time_ms(session: &mut Session) -> Result<Option<i64>> {
    const QUERY: &str = "SELECT TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(3)) DIV 1000";

    let rows = session.query(QUERY).await.during("reading the server's time")?;
    Ok(rows.first().and_then(|row| row.text(0)?.parse().ok()))
}
