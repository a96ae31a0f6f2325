//! Opens and supervises the sink's sessions.

use super::{
    config::{Dialect, Settings},
    failure::Failure,
    first_load::Loads,
    session::{self, Session},
    stages::Stages,
};
use crate::{
    catalog,
    error::Error,
    net::{Dialer, connect_to_primary_except},
    problems::Problems,
    stall_probe::{self, ProbeTarget},
};
use levada_connector_api::{Config, SinkTaskContext};
use levada_connector_jdbc::sink::{
    self, EntryPoints,
    database::{Database, RetryEvent},
    event::Placeholder,
};
use std::{
    cell::RefCell,
    fmt::Display,
    io,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};
use tokio::{sync::OnceCell, time::timeout};
use tokio_postgres::CancelToken;

/// The time limit for cancelling the statement of an interrupted batch.
const CANCEL_TIMEOUT: Duration = Duration::from_secs(5);

/// The JDBC sink, instantiated for PostgreSQL.
pub(crate) fn entry_points() -> EntryPoints {
    EntryPoints::of::<Postgres>()
}

/// The sink's target database.
pub(super) struct Postgres {
    pub settings: Settings,
    pub placeholder: Placeholder,
    /// The decimal places of `money` in the database's locale, once a table has needed them.
    pub money_scale: OnceCell<u8>,
    has_time_limits: bool,
}

/// A session, its staging tables and its first loads.
pub(super) struct Connection {
    /// Shared, so that requests can be pipelined.
    pub session: Arc<Session>,
    pub stages: Stages,
    pub loads: Loads,
}

impl Connection {
    pub(super) fn new(session: Arc<Session>) -> Self {
        Self { session, stages: Stages::default(), loads: Loads::default() }
    }
}

/// Opens a task's sessions, and can diagnose or cancel the current one from a second session.
pub(super) struct Supervisor {
    probe: ProbeTarget,
    problems: Arc<Problems>,
    cancel_token: RefCell<Option<CancelToken>>,
}

/// Reads the decimal places of `money` once. The sink's own sessions have the C locale.
pub(super) async fn money_scale(database: &Postgres) -> Result<u8, Failure> {
    let read = async || -> Result<u8, Failure> {
        let settings = &database.settings;
        let (hosts, options) = (Dialer::new(&settings.connection)?, settings.url.get("options").unwrap_or_default());
        let sql = Box::pin(connect_to_primary_except(&hosts, &settings.login, None, options, "lc_monetary")).await?;
        Ok(catalog::money_scale(&sql).await?)
    };
    database.money_scale.get_or_try_init(read).await.copied()
}

impl Database for Postgres {
    type Error = Failure;
    type Dialer = Supervisor;
    type Connection = Connection;

    const RETRY_UNIT: &'static str = "times in a row";

    fn new(dialect: Dialect, config: &Config) -> Result<Self, Failure> {
        let settings = Settings::read(dialect, config)?;
        Ok(Self {
            placeholder: Placeholder::new(&settings.placeholder),
            money_scale: OnceCell::new(),
            has_time_limits: true,
            settings,
        })
    }

    fn lift_time_limits(&mut self) {
        self.has_time_limits = false;
    }

    fn settings(&self) -> &sink::Settings {
        &self.settings
    }

    fn dialer(&self, problems: Arc<Problems>) -> Result<Supervisor, Failure> {
        let probe = ProbeTarget {
            dialer: Dialer::new(&self.settings.connection)?,
            credentials: self.settings.login.clone(),
            server: self.settings.connection.hostname.clone(),
            pid: Arc::default(),
        };
        Ok(Supervisor { probe, problems, cancel_token: RefCell::default() })
    }

    async fn connect(&self, supervisor: &Supervisor) -> Result<Connection, Failure> {
        supervisor.cancel_token.take();
        let mut session = Session::connect(&self.settings, &supervisor.probe.dialer).await?;
        if self.settings.mirror.is_some() {
            session.act_as_replica().await?;
        }
        if !self.has_time_limits {
            session.lift_time_limits().await?;
        }
        supervisor.probe.pid.store(session.pid(), Ordering::Relaxed);
        supervisor.cancel_token.replace(Some(session.cancel_token()));
        Ok(Connection::new(Arc::new(session)))
    }

    fn retries_connect(_supervisor: &Supervisor, _error: &Failure, context: &dyn SinkTaskContext) -> bool {
        !context.cancelled()
    }

    fn log_retry(event: RetryEvent, error: &dyn Display) {
        match event {
            RetryEvent::Claim => tracing::warn!(%error, "partitions can't be claimed yet"),
            RetryEvent::Replan => tracing::debug!(%error, "the batch is planned again"),
            RetryEvent::Immediate => tracing::debug!(%error, "a batch is retried at once"),
        }
    }

    async fn supervise<T>(
        &self,
        supervisor: &Supervisor,
        work: impl Future<Output = Option<Result<T, Failure>>>,
    ) -> Option<Result<T, Failure>> {
        let Supervisor { probe, problems, cancel_token } = supervisor;
        let limit = self.settings.batch_limit();
        let ended = if self.has_time_limits {
            timeout(limit, Box::pin(stall_probe::watched(probe, problems, work))).await
        } else {
            // TCP keepalive probes notice a lost server.
            Ok(work.await)
        };

        let interruption = match ended {
            Ok(Some(result)) => return Some(result),
            Ok(None) => None,
            Err(_) => {
                let text = format!("no end of a batch after {} s", limit.as_secs());
                Some(Err(Error::Broken(io::Error::new(io::ErrorKind::TimedOut, text)).into()))
            }
        };
        // Otherwise the server would keep running the interrupted statement, and hold its locks.
        if let Some(token) = cancel_token.take() {
            let cancelled = timeout(CANCEL_TIMEOUT, Box::pin(session::cancel(&token, &probe.dialer))).await;
            tracing::debug!(done = matches!(cancelled, Ok(Ok(()))), "a batch without an end is cancelled");
        }
        interruption
    }

    fn is_closed(connection: &Connection) -> bool {
        connection.session.is_closed()
    }

    fn reset(connection: &mut Connection) {
        connection.session.forget_statements();
        connection.stages.forget();
    }
}
