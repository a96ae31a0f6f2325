//! The SQL client over our own streams, so that hosts and TLS are the same for every session.

use super::{Dialer, SESSION, Stream, session::Credentials};
use crate::{
    config::SourceConfig,
    error::{Error, Result},
};
use bytes::Bytes;
use futures_util::Stream as _;
use std::{future::poll_fn, io, pin::pin, task::Poll, time::Duration};
use tokio::task::JoinHandle;
use tokio_postgres::{Client, NoTls, SimpleQueryMessage, SimpleQueryRow, Statement};

/// An SQL session, driven by a task of the current runtime.
pub(crate) struct Sql {
    client: Client,
    driver: JoinHandle<()>,
    timeout: Option<Duration>,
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
        // The dialer has already set up TLS, if the mode requires it.
        config.ssl_mode(tokio_postgres::config::SslMode::Disable);
        if let Some(password) = &self.password {
            config.password(password.reveal());
        }
        config
    }
}

/// Authenticates on a stream. A task of the current runtime drives the session.
pub(crate) async fn open(config: &tokio_postgres::Config, stream: Stream) -> Result<(Client, JoinHandle<()>)> {
    let connected = config.connect_raw(stream, NoTls).await;
    let (client, connection) = connected.map_err(|error| Error::sql("the session is rejected", &error))?;
    let driver = tokio::spawn(async move {
        if let Err(error) = connection.await {
            tracing::debug!(%error, "an SQL session ended");
        }
    });
    Ok((client, driver))
}

impl Sql {
    /// Opens a session. Queries take at most `timeout`, and so does the next row of a copy.
    pub(crate) async fn connect(dialer: &Dialer, credentials: &Credentials, timeout: Option<Duration>) -> Result<Self> {
        Self::connect_with(dialer, credentials, timeout, "levada", "").await
    }

    /// Like [`Self::connect`], with an `application_name` and additional start-up options.
    pub(crate) async fn connect_with(
        dialer: &Dialer,
        credentials: &Credentials,
        timeout: Option<Duration>,
        application: &str,
        options: &str,
    ) -> Result<Self> {
        Self::connect_except(dialer, credentials, timeout, (application, options), "").await
    }

    /// Like [`Self::connect_with`], but the setting `kept` retains the server's value.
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
        let common = SESSION.iter().filter(|(name, _)| *name != kept);
        let common = common
            .map(|(name, value)| format!("-c {name}={}", value.replace(' ', "\\ ")))
            .collect::<Vec<_>>()
            .join(" ");
        config.options(format!("{common} {options}").trim_end());
        let (client, driver) = dialer.session(async |stream| open(&config, stream).await).await?;
        Ok(Self { client, driver, timeout })
    }

    /// Rows of a query, values as text; `action` names it in errors.
    pub(crate) async fn rows(&self, action: &str, sql: &str) -> Result<Vec<SimpleQueryRow>> {
        let query = self.client.simple_query(sql);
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

    /// The first row of a query.
    pub(crate) async fn row(&self, action: &str, sql: &str) -> Result<Option<SimpleQueryRow>> {
        Ok(self.rows(action, sql).await?.into_iter().next())
    }

    /// Executes statements that return no rows.
    pub(crate) async fn execute(&self, action: &str, sql: &str) -> Result<()> {
        self.rows(action, sql).await.map(drop)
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
        self.with_idle_timeout(action, self.client.prepare(sql)).await?.map_err(|error| Error::sql(action, &error))
    }

    /// Whether the server has ended it.
    pub(crate) fn is_closed(&self) -> bool {
        self.client.is_closed()
    }

    /// Runs `COPY ... TO STDOUT` and hands each row's bytes, without its line end, to `each`.
    pub(crate) async fn copy_out(
        &self,
        action: &str,
        sql: &str,
        mut each: impl AsyncFnMut(Bytes) -> Result<()>,
    ) -> Result<()> {
        let stream = self.with_idle_timeout(action, self.client.copy_out(sql)).await?;
        let stream = stream.map_err(|error| Error::sql(action, &error))?;
        let mut stream = pin!(stream);
        loop {
            // Most rows are already buffered, and need no timer.
            let next = match poll_fn(|cx| Poll::Ready(stream.as_mut().poll_next(cx))).await {
                Poll::Ready(next) => next,
                Poll::Pending => self.with_idle_timeout(action, poll_fn(|cx| stream.as_mut().poll_next(cx))).await?,
            };
            let Some(row) = next else { break };
            let row = row.map_err(|error| Error::sql(action, &error))?;
            let end = row.len() - usize::from(row.last() == Some(&b'\n'));
            each(row.slice(..end)).await?;
        }
        Ok(())
    }
}

const STATEMENT_FAILED: &str = "a statement of database.initial.statements failed";

fn initial_statements(config: &SourceConfig) -> Vec<String> {
    // `;;` is a semicolon within a statement.
    let mark = "\u{0}";
    let statements = config.connection.initial_statements.as_deref().unwrap_or_default().replace(";;", mark);
    statements.split(';').map(str::trim).filter(|text| !text.is_empty()).map(|text| text.replace(mark, ";")).collect()
}

fn query_timeout(config: &SourceConfig) -> Option<Duration> {
    Some(config.connection.query_timeout).filter(|timeout| !timeout.is_zero())
}

/// Opens an SQL session, with the configured statements run.
pub(crate) async fn connect(config: &SourceConfig, dialer: &Dialer, credentials: &Credentials) -> Result<Sql> {
    let sql = Sql::connect(dialer, credentials, query_timeout(config)).await?;
    for statement in initial_statements(config) {
        sql.execute(STATEMENT_FAILED, &statement)
            .await
            .map_err(|error| error.with_key("database.initial.statements"))?;
    }
    Ok(sql)
}

/// Opens an SQL session for validation, which must change nothing. Of the configured statements, it runs only those
/// that change a setting such as the role, and checks the syntax of the others.
pub(crate) async fn connect_to_validate(
    config: &SourceConfig,
    dialer: &Dialer,
    credentials: &Credentials,
) -> Result<Sql> {
    const SYNTAX_ERROR: &str = "42601";
    let sql = Sql::connect(dialer, credentials, query_timeout(config)).await?;
    // A semicolon may separate further statements.
    for statement in initial_statements(config).iter().filter(|statement| !statement.contains(';')) {
        let command = statement.split_whitespace().next().unwrap_or_default();
        let checked = if command.eq_ignore_ascii_case("set") || command.eq_ignore_ascii_case("reset") {
            sql.execute(STATEMENT_FAILED, statement).await
        } else {
            match sql.describe(STATEMENT_FAILED, statement).await {
                // It may use a table that an earlier statement would have created.
                Err(Error::Server { code, .. }) if code != SYNTAX_ERROR => Ok(()),
                described => described.map(drop),
            }
        };
        checked.map_err(|error| error.with_key("database.initial.statements"))?;
    }
    Ok(sql)
}
