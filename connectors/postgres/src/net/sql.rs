//! The SQL client over our own streams, so that hosts and TLS are the same for every session.
//!
//! A query is sent when its future is first polled. So the queries of a `join!(biased; ..)` run in its order, and share one round
//! trip. A function that is joined like this has to start all its queries at once.

use super::{CHECK_CONNECTION, Dialer, Negotiated, SESSION, Stream, pooled::Pooled, session::Credentials};
use crate::{
    config::ChannelBinding,
    error::{Error, Result},
};
use bytes::Bytes;
use futures_util::{FutureExt as _, Stream as _};
use levada_connector_api::config::Secret;
use std::{future::poll_fn, io, pin::pin, task::Poll, time::Duration};
use tokio::{
    sync::Mutex,
    task::{JoinHandle, coop::unconstrained},
};
use tokio_postgres::{Client, SimpleQueryMessage, SimpleQueryRow, Statement, config as client};

/// The lock that a statement takes on a table.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Lock {
    /// The application's queries queue behind it.
    AccessExclusive,
    /// Only DDL and maintenance queue behind it.
    ShareUpdateExclusive,
}

/// An SQL session, driven by a task of the current runtime.
pub(crate) struct Sql {
    client: Client,
    driver: JoinHandle<()>,
    timeout: Option<Duration>,
    pooled: Option<Pooled>,
    /// Behind a pooler, queries take turns, because it may release the server connection after the first response.
    turn: Mutex<()>,
    /// The text and the result of [`Self::prepare_copy`].
    prepared_copy: Mutex<Option<(String, Statement)>>,
}

impl Drop for Sql {
    fn drop(&mut self) {
        self.driver.abort();
    }
}

impl Credentials {
    /// The SQL client's configuration for these credentials, on a stream that the dialer opens.
    pub(crate) fn client(&self) -> tokio_postgres::Config {
        let mut config = tokio_postgres::Config::new();
        config.user(&self.user).dbname(&self.database);
        // The dialer has already negotiated TLS. With these settings, the client sends nothing and calls `Negotiated`.
        config.ssl_mode(client::SslMode::Require).ssl_negotiation(client::SslNegotiation::Direct);
        config.channel_binding(match self.channel_binding {
            ChannelBinding::Disable => client::ChannelBinding::Disable,
            ChannelBinding::Prefer => client::ChannelBinding::Prefer,
            ChannelBinding::Require => client::ChannelBinding::Require,
        });
        if let Some(password) = &self.password {
            config.password(password.reveal());
        }
        config
    }
}

/// Authenticates on a stream. A task of the current runtime drives the session.
pub(crate) async fn open(
    config: &tokio_postgres::Config,
    stream: Stream,
    token: Option<Secret>,
) -> Result<(Client, JoinHandle<()>)> {
    let mut config = config.clone();
    if let Some(token) = token {
        config.password(token.reveal());
    }

    let connected = config.connect_raw(stream, Negotiated).await;
    let (client, connection) = connected.map_err(|error| {
        // The client has no type for this error, so this is the one place that decodes it.
        let lacks_password =
            std::error::Error::source(&error).is_some_and(|cause| cause.to_string() == "password missing");
        if lacks_password { Error::NoPassword } else { Error::sql("the session is rejected", &error) }
    })?;
    let driver = tokio::spawn(async move {
        if let Err(error) = connection.await {
            tracing::debug!(%error, "an SQL session ended");
        }
    });
    Ok((client, driver))
}

impl Sql {
    /// Opens a session with an `application_name` and additional start-up options. Queries take at most `timeout`, and so does the
    /// next row of a copy.
    pub(crate) async fn connect_with(
        dialer: &Dialer,
        credentials: &Credentials,
        timeout: Option<Duration>,
        application: &str,
        options: &str,
    ) -> Result<Self> {
        Self::connect_except(dialer, credentials, timeout, (application, options), "").await
    }

    /// Like [`Self::connect_with`], but the settings in `kept`, separated by commas, retain the server's values.
    pub(crate) async fn connect_except(
        dialer: &Dialer,
        credentials: &Credentials,
        timeout: Option<Duration>,
        (application, options): (&str, &str),
        kept: &str,
    ) -> Result<Self> {
        credentials.check()?;
        let mut config = credentials.client();
        config.application_name(application);
        let common = SESSION.iter().filter(|(name, _)| kept.split(',').all(|kept| kept != *name));
        let common = common
            .map(|(name, value)| format!("-c {name}={}", value.replace(' ', "\\ ")))
            .collect::<Vec<_>>()
            .join(" ");
        let options = format!("{common} {options}");
        let with_options = Pooled::with_options(&config, &options);
        let (client, driver) =
            match Box::pin(dialer.session(async |stream, token| open(&with_options, stream, token).await)).await {
                Err(error) if Pooled::rejects_options(&error) => {
                    Box::pin(dialer.session(async |stream, token| open(&config, stream, token).await)).await?
                }
                other => other?,
            };
        let mut sql =
            Self { client, driver, timeout, pooled: None, turn: Mutex::default(), prepared_copy: Mutex::default() };
        if sql.row("the session can't be prepared", Pooled::PREPARE_IF_DIRECT).await?.is_none() {
            sql.pooled = Some(Pooled::new(&options));
            return Ok(sql);
        }

        match sql.rows("the session can't be prepared", CHECK_CONNECTION).await {
            Ok(_) | Err(Error::Server { .. }) => Ok(sql),
            Err(error) => Err(error),
        }
    }

    /// Rows of a query, values as text; `action` names it in errors.
    pub(crate) async fn rows(&self, action: &str, sql: &str) -> Result<Vec<SimpleQueryRow>> {
        // Without `unconstrained`, the runtime could defer this query's place in the queue.
        let _turn = if self.pooled.is_some() { Some(unconstrained(self.turn.lock()).await) } else { None };
        let with_settings = self.pooled.as_ref().map(|pooled| pooled.query(sql));
        let query = self.client.simple_query(with_settings.as_deref().unwrap_or(sql));
        let response = match self.timeout {
            None => query.await,
            Some(timeout) => match tokio::time::timeout(timeout, query).await {
                Ok(response) => response,
                Err(_) => {
                    return Err(Error::server(action, "57014", "it took longer than database.query.timeout.ms"));
                }
            },
        };
        let messages = response.map_err(|error| Error::sql(action, &error))?;
        let row = |message| match message {
            SimpleQueryMessage::Row(row) => Some(row),
            _ => None,
        };
        Ok(messages.into_iter().filter_map(row).collect())
    }

    /// Runs transactions in one round trip, up to the first that fails, and hands their rows to `each` as they arrive. Each
    /// is written from `BEGIN` to `COMMIT`, and ends with a row whose first value is null. `action` names it by its index.
    pub(crate) async fn run_transactions(
        &self,
        action: impl Fn(usize) -> String,
        transactions: &[String],
        mut each: impl FnMut(&SimpleQueryRow) -> Result<()>,
    ) -> Result<()> {
        let turn = if self.pooled.is_some() { Some(unconstrained(self.turn.lock()).await) } else { None };
        let with_settings = |sql: &String| self.pooled.as_ref().map_or_else(|| sql.clone(), |pooled| pooled.query(sql));
        let query = transactions.iter().map(with_settings).collect::<Vec<_>>().join("; ");

        let mut index = 0;
        let mut current = action(index);
        let messages = self.client.simple_query_raw(&query).await.map_err(|error| Error::sql(&current, &error))?;
        let mut messages = pin!(messages);

        while let Some(message) =
            self.with_idle_timeout(&current, poll_fn(|cx| messages.as_mut().poll_next(cx))).await?
        {
            match message {
                Ok(SimpleQueryMessage::Row(row)) => {
                    each(&row)?;
                    if matches!(row.try_get(0), Ok(None)) {
                        index += 1;
                        current = action(index);
                    }
                }
                Ok(_) => {}
                Err(error) => {
                    drop(turn);
                    return self.end_implicit(&current, true, Err(Error::sql(&current, &error))).await;
                }
            }
        }
        Ok(())
    }

    /// The first row of a query.
    pub(crate) async fn row(&self, action: &str, sql: &str) -> Result<Option<SimpleQueryRow>> {
        Ok(self.rows(action, sql).await?.into_iter().next())
    }

    /// Executes statements that return no rows.
    pub(crate) async fn execute(&self, action: &str, sql: &str) -> Result<()> {
        self.rows(action, sql).await.map(drop)
    }

    /// Sends a statement whose outcome does not matter. Later statements still follow it.
    pub(crate) async fn send(&self, action: &str, sql: &str) -> Result<()> {
        let executed = self.execute(action, sql);
        if self.pooled.is_some() { executed.await } else { executed.now_or_never().unwrap_or(Ok(())) }
    }

    /// Executes DDL in one transaction, with a short lock timeout (invariant 14). The error after that time is retriable.
    pub(crate) async fn alter(&self, action: &str, lock: Lock, sql: &str) -> Result<()> {
        let timeout_ms = match lock {
            Lock::AccessExclusive => 300,
            // Autovacuum yields after `deadlock_timeout`, which is one second by default.
            Lock::ShareUpdateExclusive => 1500,
        };
        self.execute(action, &format!("SET LOCAL lock_timeout = {timeout_ms}; {sql}")).await
    }

    /// Changes settings for all further statements. Each is written as after `SET`.
    pub(crate) async fn set(&mut self, action: &str, settings: &[&str]) -> Result<()> {
        let Some(pooled) = &mut self.pooled else {
            return self.execute(action, &format!("SET {}", settings.join("; SET "))).await;
        };
        for setting in settings {
            pooled.add(setting);
        }
        self.execute(action, "SELECT").await
    }

    /// Gives a prepared statement a transaction if it has none behind a pooler, so that it has one server connection and the
    /// settings. Returns whether [`Self::end_implicit`] has anything to end.
    async fn begin_implicit(&self, action: &str) -> Result<bool> {
        let is_needed = self.pooled.as_ref().is_some_and(|pooled| !pooled.is_in_transaction());
        if is_needed {
            self.execute(action, "BEGIN").await?;
        }
        Ok(is_needed)
    }

    async fn end_implicit<T>(&self, action: &str, is_begun: bool, result: Result<T>) -> Result<T> {
        // After any other error the statement may still be running, and the session is dropped.
        if is_begun && matches!(result, Ok(_) | Err(Error::Server { .. })) {
            self.execute(action, "ROLLBACK").await?;
        }
        result
    }

    /// Waits for the next data of a COPY, with a timeout. The whole COPY may take long, but a vanished peer never sends
    /// anything.
    async fn with_idle_timeout<T>(&self, action: &str, sign: impl Future<Output = T>) -> Result<T> {
        let Some(timeout) = self.timeout else { return Ok(sign.await) };
        tokio::time::timeout(timeout, sign).await.map_err(|_| {
            let text = format!("{action}: no row for {} ms (database.query.timeout.ms)", timeout.as_millis());
            Error::Broken(io::Error::new(io::ErrorKind::TimedOut, text))
        })
    }

    /// Describes the columns of a query without running it. The server accepts only one statement.
    pub(crate) async fn describe(&self, action: &str, sql: &str) -> Result<Statement> {
        let is_begun = self.begin_implicit(action).await?;
        let prepared = self.with_idle_timeout(action, self.client.prepare(sql)).await?;
        self.end_implicit(action, is_begun, prepared.map_err(|error| Error::sql(action, &error))).await
    }

    /// Whether several copies may be in flight. A pooler may release its server connection after the first.
    pub(crate) fn can_pipeline(&self) -> bool {
        self.pooled.is_none()
    }

    /// Whether the server has ended it.
    pub(crate) fn is_closed(&self) -> bool {
        self.client.is_closed()
    }

    /// Saves the next [`Self::copy_out`] a round trip, if it has this text. That call reports any error.
    pub(crate) async fn prepare_copy(&self, sql: String) {
        if self.pooled.is_none()
            && let Ok(Ok(statement)) = self.with_idle_timeout("", self.client.prepare(&sql)).await
        {
            *self.prepared_copy.lock().await = Some((sql, statement));
        }
    }

    /// Runs `COPY ... TO STDOUT` and hands each row's bytes, without its line end, to `each`.
    pub(crate) async fn copy_out(
        &self,
        action: &str,
        sql: &str,
        each: impl AsyncFnMut(Bytes) -> Result<()>,
    ) -> Result<()> {
        let is_begun = self.begin_implicit(action).await?;
        let copied = async { self.copy_rows(action, &self.copy_statement(action, sql).await?, each).await }.await;
        self.end_implicit(action, is_begun, copied).await
    }

    /// Like [`Self::copy_out`], in a transaction of its own that first runs the statement `lock`. `COPY` alone takes its snapshot
    /// before its locks, so it would return no rows of a table that is rewritten while it waits.
    pub(crate) async fn copy_after_lock(
        &self,
        action: &str,
        lock: &str,
        sql: &str,
        each: impl AsyncFnMut(Bytes) -> Result<()>,
    ) -> Result<()> {
        let begin = format!("BEGIN ISOLATION LEVEL READ COMMITTED; {lock}");
        if !self.can_pipeline() {
            let copied = Box::pin(async {
                self.execute(action, &begin).await?;
                self.copy_out(action, sql, each).await
            });
            return self.end_implicit(action, true, copied.await).await;
        }

        // The three are sent together, so the server releases the lock however long `each` takes with the last rows.
        let statement = self.copy_statement(action, sql).await?;
        tokio::try_join!(
            biased;
            self.execute(action, &begin),
            Box::pin(self.copy_rows(action, &statement, each)),
            self.send(action, "COMMIT"),
        )?;
        Ok(())
    }

    /// The result of [`Self::prepare_copy`] if it has this text, or else a new statement.
    async fn copy_statement(&self, action: &str, sql: &str) -> Result<Statement> {
        let prepared = self.prepared_copy.lock().await.take().filter(|(text, _)| text == sql);
        if let Some((_, statement)) = prepared {
            return Ok(statement);
        }
        self.with_idle_timeout(action, self.client.prepare(sql)).await?.map_err(|error| Error::sql(action, &error))
    }

    async fn copy_rows(
        &self,
        action: &str,
        statement: &Statement,
        mut each: impl AsyncFnMut(Bytes) -> Result<()>,
    ) -> Result<()> {
        let stream = self.with_idle_timeout(action, self.client.copy_out(statement)).await?;
        let stream = stream.map_err(|error| Error::sql(action, &error))?;
        let mut stream = pin!(stream);
        loop {
            // Most rows are already buffered, and need no timer.
            let next = match poll_fn(|cx| Poll::Ready(stream.as_mut().poll_next(cx))).await {
                Poll::Ready(next) => next,
                Poll::Pending => self.with_idle_timeout(action, poll_fn(|cx| stream.as_mut().poll_next(cx))).await?,
            };
            let Some(row) = next else { break };
            let mut row = row.map_err(|error| Error::sql(action, &error))?;
            let end = row.len() - usize::from(row.last() == Some(&b'\n'));
            row.truncate(end);
            each(row).await?;
        }
        Ok(())
    }
}
