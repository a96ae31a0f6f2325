//! Views: read-only transactions with a consistent snapshot, and their positions in the binlog.
//!
//! MariaDB reports the position of a snapshot. MySQL does not, so a view is exact only if nothing was logged while it began.
//! Otherwise writes are blocked for that moment, by the global read lock or else by locks on the captured tables.

use super::{
    catalog::{UNKNOWN_CODES, describe, list_tables},
    facts::Server,
    log::{executed_gtids, log_end, query_gtids},
};
use crate::{
    binlog::TableName,
    config::{LockingMode, SourceConfig},
    error::{During, Error, Result},
    flavor::Flavor,
    machine::{Purpose, ReadCommand, ReadResponse, View},
    net::{Session, quote_text},
    position::{LogPosition, Position},
    table::{Definition, Scope, quote_table},
};
use std::time::Duration;
use tokio::time::{Instant, sleep};

const OPENING: &str = "starting a snapshot";
const BEGIN: &str = "START TRANSACTION WITH CONSISTENT SNAPSHOT, READ ONLY";
/// How long a chunk waits for a lock or for running commits. The servers accept no shorter lock timeout.
const CHUNK_WAIT: Duration = Duration::from_secs(1);
const COMMIT_POLL: Duration = Duration::from_millis(2);
/// Errors for a missing privilege, and for a server that forbids the statement.
const DENIED_CODES: [u16; 5] = [1044, 1045, 1142, 1227, 1290];

/// Executes the commands that read tables.
pub(crate) struct Viewer {
    /// The session of the view.
    session: Option<Session>,
    /// The session that holds a lock.
    lock: Option<Session>,
    /// What the running query does, for errors.
    action: String,
    locking: LockingMode,
    lock_timeout: Duration,
    streams: bool,
}

impl Viewer {
    pub(crate) fn new(config: &SourceConfig) -> Self {
        Self {
            session: None,
            lock: None,
            action: String::new(),
            locking: config.initial.locking,
            lock_timeout: config.snapshot.lock_timeout.max(CHUNK_WAIT),
            streams: config.streams(),
        }
    }

    /// Fetches the next row of the running query.
    pub(crate) async fn fetch(&mut self) -> Result<ReadResponse> {
        let Some(session) = &mut self.session else { return Ok(ReadResponse::Row(None)) };
        let row = session.next_row().await.during(&self.action);
        self.settle(row.map(ReadResponse::Row))
    }

    /// Executes a command. `control` is a session without a transaction.
    pub(crate) async fn run(
        &mut self,
        command: ReadCommand,
        server: &Server,
        control: &mut Session,
        scope: &Scope,
    ) -> Result<ReadResponse> {
        let response = match command {
            ReadCommand::OpenView { purpose, streamed } => {
                let view = self.open(purpose, streamed, server, control, scope).await;
                view.map(|view| ReadResponse::Opened(Box::new(view)))
            }
            ReadCommand::OpenTable { name, with_ddl } => {
                self.action = format!("reading table {name}");
                self.open_table(&name, with_ddl, control).await.map(|table| ReadResponse::Table(table.map(Box::new)))
            }
            ReadCommand::Select(sql) => {
                match view_session(&mut self.session)?.start_query(&sql).await.during(&self.action) {
                    Ok(_) => return self.fetch().await,
                    Err(error) => Err(error),
                }
            }
            ReadCommand::Fetch => return self.fetch().await,
            ReadCommand::LogEnd => log_end(control).await.map(ReadResponse::LogEnd),
            ReadCommand::CloseView => {
                self.unlock().await;
                if let Some(session) = &mut self.session {
                    session.execute("COMMIT").await.during("ending a snapshot")?;
                }
                Ok(ReadResponse::Closed(self.log_end(control).await?))
            }
        };
        self.settle(response)
    }

    /// Turns the server's rejection into a response, and ends the view.
    fn settle(&mut self, response: Result<ReadResponse>) -> Result<ReadResponse> {
        response.or_else(|error| {
            (self.session, self.lock) = (None, None);
            let is_rejection = error.code().is_some() || matches!(error, Error::Busy(_) | Error::Setup(_));
            if is_rejection { Ok(ReadResponse::Failed(Box::new(error))) } else { Err(error) }
        })
    }

    /// A connector that only takes a snapshot needs neither a binlog nor the privileges for it.
    async fn log_end(&mut self, control: &mut Session) -> Result<LogPosition> {
        match log_end(control).await {
            Err(error) if !self.streams && error.code().is_some() => Ok(LogPosition::default()),
            end => end,
        }
    }

    async fn open(
        &mut self,
        purpose: Purpose,
        streamed: Option<LogPosition>,
        server: &Server,
        control: &mut Session,
        scope: &Scope,
    ) -> Result<View> {
        let wait = if purpose == Purpose::Chunk { CHUNK_WAIT } else { self.lock_timeout };
        let mut session = match self.session.take() {
            Some(session) => session,
            None => server.reading_session().await?,
        };
        session.execute(&format!("SET SESSION lock_wait_timeout = {}", wait.as_secs())).await.during(OPENING)?;
        let needs_exact = purpose == Purpose::Snapshot { is_exact: true };
        if needs_exact && self.locking == LockingMode::Extended {
            self.lock = lock(server, scope, wait).await?;
        }
        let (mut position, overlaps_until) = if server.flavor == Flavor::MariaDb {
            let log = begin_on_mariadb(&mut session, streamed, wait).await?;
            let sql = format!("SELECT BINLOG_GTID_POS({}, {})", quote_text(&log.file), log.offset);
            // That function reads the whole file, and only the stream's first position needs it.
            let is_needed = purpose != Purpose::Chunk && self.streams;
            let gtids = if is_needed { query_gtids(control, &sql).await? } else { None };
            (Position { log, gtids, ..Position::default() }, None)
        } else if needs_exact && self.locking == LockingMode::Minimal {
            match self.begin_on_mysql(&mut session, control, Duration::ZERO).await {
                Ok((_, Some(_))) | Err(Error::Busy(_)) => {
                    self.lock = lock(server, scope, wait).await?;
                    self.begin_on_mysql(&mut session, control, wait).await?
                }
                begun => begun?,
            }
        } else {
            self.begin_on_mysql(&mut session, control, wait).await?
        };
        position.server = Some(server.identity.clone());
        if self.locking != LockingMode::Extended {
            self.unlock().await;
        }
        let tables = if purpose == Purpose::Chunk { Vec::new() } else { list_tables(control, scope).await? };
        session.execute("SAVEPOINT tables_unlocked").await.during(OPENING)?;
        self.session = Some(session);
        Ok(View { position, overlaps_until, tables })
    }

    /// Returns a position before which the view sees everything, and [`View::overlaps_until`].
    async fn begin_on_mysql(
        &mut self,
        session: &mut Session,
        control: &mut Session,
        wait: Duration,
    ) -> Result<(Position, Option<LogPosition>)> {
        let log = self.log_end(control).await?;
        if self.lock.is_none() && self.streams {
            await_commits(control, wait).await?;
        }
        let gtids = executed_gtids(control).await?;
        session.execute(BEGIN).await.during(OPENING)?;
        let end = if self.lock.is_some() { None } else { Some(self.log_end(control).await?).filter(|end| *end != log) };
        Ok((Position { log, gtids, ..Position::default() }, end))
    }

    async fn unlock(&mut self) {
        if let Some(session) = self.lock.take() {
            session.close().await;
        }
    }

    /// A database's or a table's name can contain a dot, so each one is tried as the separator.
    async fn open_table(&mut self, name: &str, with_ddl: bool, control: &mut Session) -> Result<Option<Definition>> {
        let session = view_session(&mut self.session)?;
        // This releases the metadata lock of the previous table, which would block its migrations.
        session.execute("ROLLBACK TO SAVEPOINT tables_unlocked").await.during(&self.action)?;
        for (database, table) in name.match_indices('.').map(|(dot, _)| (&name[..dot], &name[dot + 1..])) {
            match session
                .query(&format!("SELECT 1 FROM {} LIMIT 0", quote_table(database, table)))
                .await
                .during(&self.action)
            {
                Err(error) if error.code().is_some_and(|code| UNKNOWN_CODES.contains(&code)) => {}
                Err(error) => return Err(error),
                Ok(_) => {
                    let name = TableName { database: database.to_owned(), table: table.to_owned() };
                    return describe(control, &name, with_ddl).await;
                }
            }
        }
        Ok(None)
    }
}

fn view_session(session: &mut Option<Session>) -> Result<&mut Session> {
    session.as_mut().ok_or_else(|| Error::Busy("the snapshot's session has ended".to_owned()))
}

fn commits_are_slow() -> Error {
    Error::Busy(
        "transactions are in the binlog, but their commits do not finish. A semisynchronous replica may be offline; on a \
         MySQL server that is never idle, set gtid_mode=ON"
            .to_owned(),
    )
}

/// The stream can send a transaction before other sessions see it, so a view that is older than `streamed` is begun again.
async fn begin_on_mariadb(session: &mut Session, streamed: Option<LogPosition>, wait: Duration) -> Result<LogPosition> {
    let deadline = Instant::now() + wait;
    while Instant::now() < deadline {
        session.execute(BEGIN).await.during(OPENING)?;
        let rows = session.query("SHOW SESSION STATUS LIKE 'Binlog\\_snapshot\\_%'").await.during(OPENING)?;
        let status = |suffix: &str| rows.iter().find(|row| row.text(0).is_some_and(|name| name.ends_with(suffix)));
        let log = LogPosition {
            file: status("_file").and_then(|row| row.text(1)).unwrap_or_default().into(),
            offset: status("_position").and_then(|row| row.number(1)).unwrap_or(0),
        };
        if streamed.as_ref().is_none_or(|streamed| log >= *streamed) {
            return Ok(log);
        }
        sleep(COMMIT_POLL).await;
    }
    Err(commits_are_slow())
}

/// Waits until other sessions see the transactions that are in MySQL's binlog now. From its place in the binlog to the end of
/// its commit, a transaction owns a GTID or is counted as anonymous.
async fn await_commits(control: &mut Session, wait: Duration) -> Result<()> {
    let (deadline, mut owners, mut has_anonymous) = (Instant::now() + wait, None::<Vec<String>>, true);
    loop {
        let rows = control.query("SELECT @@global.gtid_owned").await.during(OPENING)?;
        let owned = rows.first().and_then(|row| row.text(0)).unwrap_or_default();
        // Each has the form NUMBER#THREAD.
        let current: Vec<_> = owned.split([':', ',']).filter(|part| part.contains('#')).map(str::to_owned).collect();
        let owners = owners.get_or_insert_with(|| current.clone());
        owners.retain(|owner| current.contains(owner));
        if has_anonymous {
            let rows =
                control.query("SHOW GLOBAL STATUS LIKE 'Ongoing_anonymous_transaction_count'").await.during(OPENING)?;
            has_anonymous = rows.first().and_then(|row| row.number::<u64>(1)).is_some_and(|count| count > 0);
        }
        if owners.is_empty() && !has_anonymous {
            return Ok(());
        }
        if Instant::now() > deadline {
            return Err(commits_are_slow());
        }
        sleep(COMMIT_POLL).await;
    }
}

/// Blocks writes to the captured tables until the returned session ends. `None` if the user may take no such lock.
async fn lock(server: &Server, scope: &Scope, wait: Duration) -> Result<Option<Session>> {
    const ACTION: &str = "blocking writes for the start of the snapshot (snapshot.locking.mode)";
    let is_denied = |error: &Error| error.code().is_some_and(|code| DENIED_CODES.contains(&code));
    let mut session = server.session().await?;
    session.execute(&format!("SET SESSION lock_wait_timeout = {}", wait.as_secs())).await.during(ACTION)?;
    match session.execute("FLUSH TABLES WITH READ LOCK").await.during(ACTION) {
        Err(error) if is_denied(&error) => {}
        locked => return locked.map(|_| Some(session)),
    }
    let tables = list_tables(&mut session, scope).await?;
    let locks: Vec<_> =
        tables.iter().map(|it| format!("{} READ", quote_table(&it.name.database, &it.name.table))).collect();
    if locks.is_empty() {
        return Ok(Some(session));
    }
    match session.execute(&format!("LOCK TABLES {}", locks.join(", "))).await.during(ACTION) {
        Err(error) if is_denied(&error) => Ok(None),
        Err(error) if error.code().is_some_and(|code| UNKNOWN_CODES.contains(&code)) => {
            Err(Error::Busy(error.to_string()))
        }
        locked => locked.map(|_| Some(session)),
    }
}
