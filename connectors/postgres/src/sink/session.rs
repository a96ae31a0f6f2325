//! A session with the server, for statements with text parameters and for COPY.

use super::config::Settings;
use crate::{
    error::{Error, Result},
    jdbc,
    net::{self, Dialer, Pooled, Role, SESSION},
};
use bytes::{Buf, Bytes, BytesMut};
use futures_util::{
    Sink as _,
    future::{join, maybe_done},
};
use serde::de::DeserializeOwned;
use std::{
    borrow::Cow,
    collections::HashMap,
    future::poll_fn,
    pin::pin,
    sync::{Mutex, MutexGuard, PoisonError},
    task::Poll,
};
use tokio::task::JoinHandle;
use tokio_postgres::{
    CancelToken, Client, SimpleQueryMessage, SimpleQueryRow, Statement,
    types::{IsNull, ToSql, Type, to_sql_checked},
};

/// The maximum number of cached prepared statements. At this size the cache is cleared (invariant 9).
const MAX_STATEMENTS: usize = 512;

/// A parameter as text, as the server's input functions read it.
#[derive(Debug)]
struct Text<'a>(&'a [u8]);

impl ToSql for Text<'_> {
    fn to_sql(
        &self,
        _: &Type,
        out: &mut BytesMut,
    ) -> std::result::Result<IsNull, Box<dyn std::error::Error + Sync + Send>> {
        out.extend_from_slice(self.0);
        Ok(IsNull::No)
    }

    fn accepts(kind: &Type) -> bool {
        *kind == Type::TEXT
    }

    to_sql_checked!();
}

/// A statement with text parameters. `action` describes its failure.
pub(super) struct Request {
    pub action: String,
    pub sql: String,
    pub parameters: Vec<Vec<u8>>,
}

/// A session, driven by a task of the current runtime.
pub(super) struct Session {
    client: Client,
    driver: JoinHandle<()>,
    pid: i32,
    statements: Mutex<HashMap<String, Statement>>,
    /// Set behind a pooler, where no setting, named statement or temporary table may outlive its transaction (invariant 14).
    pooled: Option<Pooled>,
    /// Whether the server has denied [`Self::act_as_replica`], so that triggers fire for mirrored rows.
    pub lacks_replica_role: bool,
    /// Whether the user may create temporary tables.
    pub may_stage: bool,
    /// Whether the user may run PL/pgSQL blocks.
    pub may_run_blocks: bool,
}

impl Drop for Session {
    fn drop(&mut self) {
        self.driver.abort();
    }
}

impl Session {
    /// Connects to a server that accepts writes.
    pub(super) async fn connect(settings: &Settings, dialer: &Dialer) -> Result<Self> {
        let url = &settings.url;
        settings.login.check()?;
        let mut config = settings.login.client();
        config.application_name(url.get("ApplicationName").unwrap_or("levada"));
        let (options, any) = (options(settings), matches!(url.get("targetServerType"), Some("any")));
        let (with_options, config) = (&Pooled::with_options(&config, &options), &config);
        let open = |host: Dialer| async move {
            let (session, role) = match Box::pin(Self::open(with_options, &host)).await {
                Err(error) if Pooled::rejects_options(&error) => Box::pin(Self::open(config, &host)).await?,
                other => other?,
            };
            Ok((session, if any { Role::Primary } else { role }))
        };
        let mut session = net::find_primary(dialer, open).await?;
        if session.rows("the session can't be prepared", Pooled::PREPARE_IF_DIRECT).await?.is_empty() {
            (session.pooled, session.pid) = (Some(Pooled::new(&options)), 0);
        } else if url.get("prepareThreshold") == Some("0") {
            session.pooled = Some(Pooled::new(""));
        }
        session.enable_connection_check(settings).await;
        Ok(session)
    }

    /// Authenticates on one host.
    async fn open(config: &tokio_postgres::Config, host: &Dialer) -> Result<(Self, Role)> {
        host.session(async move |stream, token| {
            let (client, driver) = net::open(config, stream, token).await?;
            let mut session = Self {
                client,
                driver,
                pid: 0,
                statements: Mutex::default(),
                pooled: None,
                lacks_replica_role: false,
                may_stage: false,
                may_run_blocks: false,
            };
            let query = format!(
                "SELECT {}, pg_backend_pid(), has_database_privilege(current_database(), 'TEMP'), \
                 (SELECT has_language_privilege(oid, 'USAGE') FROM pg_catalog.pg_language WHERE lanname = 'plpgsql')",
                Role::SQL
            );
            let rows = session.rows("the server's role can't be read", &query).await?;
            let field = |index: usize| rows.first().and_then(|row| row.get(index));
            session.pid = field(1).and_then(|pid| pid.parse().ok()).unwrap_or(0);
            session.may_stage = field(2) == Some("t");
            session.may_run_blocks = field(3) == Some("t");
            Ok((session, Role::parse(field(0))))
        })
        .await
    }

    /// Makes the server check during a statement that the client is still connected, if it supports that.
    async fn enable_connection_check(&self, settings: &Settings) {
        let name = "client_connection_check_interval";
        if !self.keeps_state() || settings.url_sets(name) {
            return;
        }
        // Servers before version 14 lack this setting, and some operating systems do not support it.
        let sql = format!("SELECT set_config(name, '10s', false) FROM pg_settings WHERE name = '{name}'");
        if let Err(error) = self.client.simple_query(&sql).await {
            tracing::debug!(%error, "the server does not check whether its clients are still connected");
        }
    }

    /// Skips foreign keys and ordinary triggers, as logical replication does, if the user may. Each table has its own topic,
    /// so a row can arrive before the row that it references.
    pub(super) async fn act_as_replica(&mut self) -> Result<()> {
        const SETTING: &str = "session_replication_role = replica";
        const ACTION: &str = "session_replication_role can't be set";

        // The URL's options take precedence.
        let is_settled = "SELECT 1 FROM pg_settings WHERE name = 'session_replication_role' \
                          AND (source IN ('client', 'session') OR setting = 'replica')";
        if !self.rows(ACTION, is_settled).await?.is_empty() {
            return Ok(());
        }

        // Supabase allows the statement, but not `set_config`. A second statement gives `SET LOCAL` its transaction.
        let sql = if self.keeps_state() { format!("SET {SETTING}") } else { format!("SET LOCAL {SETTING}; SELECT") };
        match (self.run(ACTION, &sql).await, &mut self.pooled) {
            (Ok(()), Some(pooled)) => pooled.add(SETTING),
            (Ok(()), None) => {}
            (Err(error), _) if error.code() == Some("42501") => self.lacks_replica_role = true,
            (Err(error), _) => return Err(error),
        }
        Ok(())
    }

    /// The token for cancelling this session's statement from another connection.
    pub(crate) fn cancel_token(&self) -> CancelToken {
        self.client.cancel_token()
    }

    /// The id of the backend process.
    pub(super) fn pid(&self) -> i32 {
        self.pid
    }

    /// Whether the connection is closed.
    pub(crate) fn is_closed(&self) -> bool {
        self.client.is_closed()
    }

    /// Whether session state survives the end of a transaction.
    pub(crate) fn keeps_state(&self) -> bool {
        self.pooled.is_none()
    }

    fn with_settings<'a>(&self, sql: &'a str) -> Cow<'a, str> {
        self.pooled.as_ref().map_or(sql.into(), |pooled| pooled.query(sql).into())
    }

    /// Runs a query and returns its rows as text. `action` describes a failure.
    pub(super) async fn rows(&self, action: &str, sql: &str) -> Result<Vec<SimpleQueryRow>> {
        let messages =
            self.client.simple_query(&self.with_settings(sql)).await.map_err(|error| Error::sql(action, &error))?;
        let row = |message| match message {
            SimpleQueryMessage::Row(row) => Some(row),
            _ => None,
        };
        Ok(messages.into_iter().filter_map(row).collect())
    }

    /// Runs a query that returns one JSON document in each row.
    pub(super) async fn documents<T: DeserializeOwned>(&self, action: &str, sql: &str) -> Result<Vec<T>> {
        let rows = self.rows(action, sql).await?;
        let invalid = |error| Error::Protocol(format!("{action}: {error}"));
        rows.iter().map(|row| serde_json::from_str(row.get(0).unwrap_or_default()).map_err(invalid)).collect()
    }

    /// Runs statements that return no rows.
    pub(super) async fn run(&self, action: &str, sql: &str) -> Result<()> {
        self.client.batch_execute(&self.with_settings(sql)).await.map_err(|error| Error::sql(action, &error))
    }

    /// Lets statements and transactions take any time, whatever the role or the database sets.
    pub(super) async fn lift_time_limits(&mut self) -> Result<()> {
        let sql = format!(
            "SELECT name, set_config(name, '0', {}) FROM pg_settings \
             WHERE name IN ('statement_timeout', 'transaction_timeout')",
            self.pooled.is_some()
        );
        let lifted = self.rows("the time limits can't be lifted", &sql).await?;

        if let Some(pooled) = &mut self.pooled {
            for name in lifted.iter().filter_map(|row| row.get(0)) {
                pooled.add(&format!("{name} = 0"));
            }
        }
        Ok(())
    }

    /// Runs one statement outside a transaction, and lets it wait for locks. Behind a pooler, the server's settings apply.
    pub(super) async fn run_long(&self, action: &str, sql: &str) -> Result<()> {
        if self.keeps_state() {
            self.run(action, "SET lock_timeout = 0").await?;
        }
        self.client.batch_execute(sql).await.map_err(|error| Error::sql(action, &error))
    }

    /// Runs a statement with text parameters, and returns the number of affected rows.
    pub(super) async fn execute(&self, action: &str, sql: &str, parameters: &[Vec<u8>]) -> Result<u64> {
        let failed = |error| Error::sql(action, &error);
        let texts: Vec<_> = parameters.iter().map(|text| Text(text)).collect();
        let known = self.statements().get(sql).cloned();
        if let Some(statement) = known {
            let texts: Vec<_> = texts.iter().map(|text| text as &(dyn ToSql + Sync)).collect();
            return self.client.execute(&statement, &texts).await.map_err(failed);
        }
        let typed: Vec<_> = texts.iter().map(|text| (text as &(dyn ToSql + Sync), Type::TEXT)).collect();
        let unnamed = self.client.execute_typed(sql, &typed);
        if !self.keeps_state() {
            return unnamed.await.map_err(failed);
        }
        // The first execution does not wait until the statement is prepared for the next one.
        let (prepared, count) = join(self.statement(action, sql, parameters.len()), unnamed).await;
        prepared.and(count.map_err(failed))
    }

    /// Runs statements in order, in one round trip. `awaits` gets the number that comes with the statement which the server is
    /// working on.
    pub(super) async fn pipeline(&self, requests: &[(usize, Request)], awaits: impl Fn(usize)) -> Result<()> {
        let executions = requests.iter().map(|(_, it)| self.execute(&it.action, &it.sql, &it.parameters));
        in_order(executions, |index| awaits(requests[index].0)).await
    }

    fn statements(&self) -> MutexGuard<'_, HashMap<String, Statement>> {
        self.statements.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn statement(&self, action: &str, sql: &str, parameters: usize) -> Result<Statement> {
        let known = self.statements().get(sql).cloned();
        if let Some(known) = known {
            return Ok(known);
        }
        let prepared = self.client.prepare_typed(sql, &vec![Type::TEXT; parameters]).await;
        let statement = prepared.map_err(|error| Error::sql(action, &error))?;
        let mut statements = self.statements();
        if statements.len() >= MAX_STATEMENTS {
            statements.clear();
        }
        statements.insert(sql.to_owned(), statement.clone());
        Ok(statement)
    }

    /// Clears the prepared statements, after their tables have changed.
    pub(crate) fn forget_statements(&self) {
        self.statements().clear();
    }

    /// Runs `COPY ... FROM STDIN` with the chunks from `next`, until it returns `None`.
    pub(crate) async fn copy_in(
        &self,
        action: &str,
        sql: &str,
        mut next: impl FnMut() -> Result<Option<Bytes>>,
    ) -> Result<u64> {
        let failed = |error| Error::sql(action, &error);
        let statement = self.statement(action, sql, 0).await?;
        let sink = self.client.copy_in::<_, Bytes>(&statement).await.map_err(failed)?;
        let mut sink = pin!(sink);
        while let Some(piece) = next()? {
            if piece.has_remaining() {
                // If the server rejects the data, the stream closes, and `finish` returns the reason.
                if poll_fn(|cx| sink.as_mut().poll_ready(cx)).await.is_err() {
                    break;
                }
                if sink.as_mut().start_send(piece).is_err() {
                    break;
                }
            }
        }
        sink.finish().await.map_err(failed)
    }
}

/// Sends all requests, which the client does at their first poll, and then waits for each. Returns the first error.
async fn in_order<T>(
    requests: impl Iterator<Item = impl Future<Output = Result<T>>>,
    awaits: impl Fn(usize),
) -> Result<()> {
    let mut requests: Vec<_> = requests.map(|request| Box::pin(maybe_done(request))).collect();
    poll_fn(|context| {
        for request in &mut requests {
            let _ = request.as_mut().poll(context);
        }
        Poll::Ready(())
    })
    .await;
    for (index, mut request) in requests.into_iter().enumerate() {
        awaits(index);
        request.as_mut().await;
        request.as_mut().take_output().transpose()?;
    }
    Ok(())
}

/// Cancels the statement that an abandoned session may still be running.
pub(crate) async fn cancel(token: &CancelToken, dialer: &Dialer) -> Result<()> {
    let asked = async |stream, _| {
        let sent = token.cancel_query_raw(stream, net::Negotiated).await;
        sent.map_err(|error| Error::sql("a statement can't be cancelled", &error))
    };
    dialer.without_token().session(asked).await
}

/// Timeouts after which the server ends a session whose client is gone, so that its locks do not block the next session
/// for long. All are below or near the time limit for a batch.
fn limits(settings: &Settings) -> [(&'static str, String); 6] {
    let limit = settings.batch_limit().as_millis().min(1 << 30);
    [
        ("idle_in_transaction_session_timeout", limit.to_string()),
        ("lock_timeout", (limit * 3 / 4).to_string()),
        // Longer than the sink's own limit, at which it cancels the statement.
        ("statement_timeout", (limit * 2).min(1 << 30).to_string()),
        ("tcp_keepalives_idle", "60".to_owned()),
        ("tcp_keepalives_interval", "10".to_owned()),
        ("tcp_keepalives_count", "6".to_owned()),
    ]
}

/// The session options for the startup message. The user's options come last, and so take precedence.
fn options(settings: &Settings) -> String {
    let limits = limits(settings);
    let common =
        SESSION.into_iter().filter(|(name, _)| *name != "timezone" && !limits.iter().any(|(limit, _)| limit == name));
    let own = limits.iter().map(|(name, value)| (*name, value.as_str())).chain([("timezone", settings.zone.as_str())]);
    jdbc::session_options(&settings.url, common.chain(own))
}
