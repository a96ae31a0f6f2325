//! Opens a connection with known session settings from `connection.url` and the credentials.

use crate::{
    connection::{Client, Connection},
    error::{AUTHENTICATION_KEY, Class, Error, Result, URL_KEY},
    session_zone,
    sqlite_file::SqliteFile,
    tls,
    tunnel::{self, Password, Tunnel},
    watch::Watch,
};
use levada_connector_api::config::Secret;
use levada_connector_jdbc::{Backend, JdbcUrl, authentication::Login, split_port};
use levada_connector_support::{
    access::{Need, diagnose},
    local_files,
    problems::Problems,
};
use sqlx::{
    ConnectOptions as _, MySqlConnection,
    mysql::{MySqlConnectOptions, MySqlDatabaseError},
    sqlite::{SqliteConnectOptions, SqliteJournalMode},
};
use std::{io, path::PathBuf, str::FromStr, sync::Arc, time::Duration};
use tokio_rustls::rustls::ClientConfig;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The default of `socketTimeout`. A query may sort a large table before its first row.
const WRITE_TIMEOUT: Duration = Duration::from_secs(240);
const READ_TIMEOUT: Duration = Duration::from_secs(3600);
/// Without a strict mode the server truncates values silently, and without `NO_AUTO_VALUE_ON_ZERO` it replaces the key 0. The
/// timeouts release the locks of a connection whose client is gone.
const WRITE_SESSION: &str = "SET SESSION sql_mode = 'STRICT_ALL_TABLES,NO_AUTO_VALUE_ON_ZERO,NO_ENGINE_SUBSTITUTION', \
                             autocommit = 1, wait_timeout = 300, lock_wait_timeout = 180";

/// What a connection may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    Read,
    Write,
    /// Write, and create a missing SQLite file.
    Create,
}

/// A database's address and the credentials.
pub(crate) struct Endpoint<'a> {
    pub url: &'a JdbcUrl,
    pub user: Option<&'a str>,
    /// The name of the user's key.
    pub user_key: &'static str,
    pub password: Option<&'a Secret>,
}

impl Endpoint<'_> {
    /// Connects. Long waits are reported to `problems`.
    pub(crate) async fn connect(&self, access: Access, problems: Option<&Arc<Problems>>) -> Result<Connection> {
        let is_sqlite = self.url.backend == Backend::Sqlite;
        let default = if access == Access::Read { READ_TIMEOUT } else { WRITE_TIMEOUT };
        let watch = Watch {
            table: None,
            problems: problems.cloned().unwrap_or_else(|| Arc::new(Problems::new(drop))),
            address: Arc::from(if is_sqlite { &*self.url.database } else { &*self.url.hosts }),
            limit: self.duration("socketTimeout")?.unwrap_or(default),
        };
        if is_sqlite { Box::pin(self.open(access, watch)).await } else { Box::pin(self.dial(access, watch)).await }
    }

    /// SQLite's file, if connectors may use it, the node has the permissions for `need`, and its directory exists.
    pub(crate) fn file(&self, need: Need) -> Result<PathBuf> {
        let name = &self.url.database;
        let unusable = |error: io::Error| Error::setup(URL_KEY, format!("{name} cannot be used: {error}"));
        // Make the path absolute, so that SQLite cannot interpret it as a URI.
        let path = std::path::absolute(name).map_err(unusable)?;
        local_files::check(&path).map_err(unusable)?;
        if let Some(cause) = diagnose(&path, need) {
            return Err(Error::setup(URL_KEY, format!("{name} cannot be used: {cause}")));
        }

        match path.parent().filter(|directory| !directory.is_dir()) {
            Some(directory) => {
                Err(Error::setup(URL_KEY, format!("directory {} does not exist; create it", directory.display())))
            }
            None => Ok(path),
        }
    }

    fn parameter<T: FromStr>(&self, name: &str) -> Result<Option<T>> {
        let invalid = |_| Error::setup(URL_KEY, format!("its parameter {name} has an invalid value"));
        self.url.get(name).map(|value| value.parse().map_err(invalid)).transpose()
    }

    fn duration(&self, name: &str) -> Result<Option<Duration>> {
        Ok(self.parameter::<u32>(name)?.filter(|millis| *millis > 0).map(|millis| Duration::from_millis(millis.into())))
    }

    async fn open(&self, access: Access, watch: Watch) -> Result<Connection> {
        let path = self.file(if access == Access::Read { Need::Read } else { Need::Write })?;
        let is_new = !path.exists();
        if is_new && access != Access::Create {
            return Err(Error::setup(
                URL_KEY,
                format!("file {} does not exist; create it or correct the path", path.display()),
            ));
        }
        let mut options = SqliteConnectOptions::new()
            .filename(&path)
            .create_if_missing(access == Access::Create)
            .busy_timeout(self.duration("busy_timeout")?.unwrap_or(Duration::from_secs(30)))
            .foreign_keys(!matches!(self.url.get("foreign_keys"), Some("false" | "off" | "0")))
            .disable_statement_logging();
        if access == Access::Read {
            // Unlike a read-only connection, this one removes the `-wal` and `-shm` files when it closes.
            options = options.pragma("query_only", "ON");
        } else {
            // On macOS, a commit is durable only with `F_FULLFSYNC`. Other systems ignore this.
            options = options.pragma("fullfsync", "ON");

            // In WAL mode, readers and the sink do not block each other. An existing file keeps its mode.
            if let Some(mode) = self.parameter("journal_mode")?.or(is_new.then_some(SqliteJournalMode::Wal)) {
                options = options.journal_mode(mode);
            }
            if let Some(mode) = self.parameter("synchronous")? {
                options = options.synchronous(mode);
            }
        }
        let action = format!("{} cannot be opened", path.display());
        let opened = async {
            let client = watch.wait(Box::pin(options.connect())).await?.map_err(|error| Error::of(&action, error))?;
            let mut connection = Connection::new(Client::Sqlite(client), Backend::Sqlite, watch.clone());
            connection.rows(&action, "SELECT count(*) FROM sqlite_schema").await?;
            connection.file = Some(SqliteFile::new(path.clone()));
            Ok(connection)
        };
        opened.await.map_err(|error: Error| match error.class() {
            Class::Transient => error,
            _ => Error::setup(URL_KEY, error.to_string()),
        })
    }

    /// Tries the hosts in order. Among several, a writer skips those that are read-only, even if its user could write there.
    async fn dial(&self, access: Access, watch: Watch) -> Result<Connection> {
        let mut options =
            MySqlConnectOptions::new().username(self.user.unwrap_or_default()).pipes_as_concat(false).timezone(None);
        if !self.url.database.is_empty() {
            options = options.database(&self.url.database);
        }
        let (options, own_tls) = tls::configure(self.url, options.disable_statement_logging())?;
        let limit = self.duration("connectTimeout")?.unwrap_or(CONNECT_TIMEOUT);
        let mut last = Error::setup(URL_KEY, "it names no host");
        for address in self.url.hosts.split(',').map(str::trim) {
            let (host, port) = split_port(address).unwrap_or((address, "3306"));
            let options = options.clone().host(host.trim_matches(['[', ']'])).port(port.parse().unwrap_or(3306));
            let attempt = Watch { address: Arc::from(address), limit, ..watch.clone() };
            let prepared = async {
                let (client, tunnel) = self.authenticate(&options, own_tls.as_ref(), &attempt).await?;
                let mut connection = Connection::new(Client::MySql(client), self.url.backend, watch.clone());
                connection.tunnel = tunnel;
                if access != Access::Read && self.url.hosts.contains(',') && is_read_only(&mut connection).await? {
                    connection.close().await;
                    return Err(Error::ReadOnly(address.to_owned()));
                }
                prepare_session(&mut connection, self.url, access).await.map(|()| connection)
            };
            match Box::pin(prepared).await {
                Ok(connection) => return Ok(connection),
                Err(error) if error.class() == Class::Transient => last = error,
                Err(error) => return Err(error),
            }
        }
        Err(last)
    }

    /// Connects to the host of `options`, with the password or a token.
    async fn authenticate(
        &self,
        options: &MySqlConnectOptions,
        own_tls: Option<&Arc<ClientConfig>>,
        attempt: &Watch,
    ) -> Result<(MySqlConnection, Option<Tunnel>)> {
        let mut login =
            Login::new(&self.url.authentication(), options.get_host(), options.get_port(), options.get_username());

        loop {
            let token = login.token().await?;
            let password = token.as_ref().or(self.password).map(Secret::reveal).or_else(|| self.url.get("password"));
            let options = password.map_or_else(|| options.clone(), |password| options.clone().password(password));

            let connect = async {
                let Some(tls) = own_tls.cloned() else { return Ok((options.connect().await?, None)) };
                let password = Password { text: password.unwrap_or_default(), is_token: token.is_some() };
                let (client, tunnel) = tunnel::connect(options, tls, password).await?;
                Ok((client, Some(tunnel)))
            };
            match attempt.wait(Box::pin(connect)).await? {
                Err(error) if token.is_some() && is_access_denied(&error) => {
                    if !login.retry_after_rejection() {
                        let rejection = Error::of(&format!("cannot connect to {}", attempt.address), error);
                        let message = login.explain(self.url.backend, &rejection.to_string());
                        return Err(Error::NotAdmitted { key: AUTHENTICATION_KEY, message });
                    }
                }
                outcome => return outcome.map_err(|error| self.explain(&attempt.address, error)),
            }
        }
    }

    /// Attributes a connection error to a key.
    fn explain(&self, address: &str, error: sqlx::Error) -> Error {
        let is_tls = matches!(&error, sqlx::Error::Tls(_))
            || matches!(&error, sqlx::Error::Io(error) if error.kind() == io::ErrorKind::InvalidData);
        if is_tls {
            let fix = "check sslMode, the CA in sslrootcert, and the host name in the server's certificate";
            return Error::setup(URL_KEY, format!("TLS with {address} failed: {error}; {fix}"));
        }
        let user = self.user_key;
        if matches!(&error, sqlx::Error::Protocol(message) if message.contains("plugin")) {
            return Error::setup(
                user,
                format!("{error}; use an account with mysql_native_password or caching_sha2_password"),
            );
        }
        let error = Error::of(&format!("cannot connect to {address}"), error);
        match error.code() {
            Some(1045 | 1698) => {
                Error::setup("connection.password", format!("{error}; check {user} and connection.password"))
            }
            Some(1049) => Error::setup(URL_KEY, format!("{error}; create the database or correct its name")),
            Some(3159) => Error::setup(URL_KEY, format!("{error}; add sslMode=REQUIRED")),
            // No access to the database, a host that is not allowed, and an account that an administrator has locked.
            Some(1044 | 1130 | 3118 | 4151) => Error::NotAdmitted { key: user, message: error.to_string() },
            _ => error,
        }
    }
}

fn is_access_denied(error: &sqlx::Error) -> bool {
    let rejection = error.as_database_error().and_then(|error| error.try_downcast_ref::<MySqlDatabaseError>());
    rejection.is_some_and(|rejection| matches!(rejection.number(), 1045 | 1698))
}

/// A replica has `read_only`, and a reader of a shared volume `innodb_read_only`.
async fn is_read_only(connection: &mut Connection) -> Result<bool> {
    let sql = "SHOW GLOBAL VARIABLES WHERE variable_name IN ('read_only', 'innodb_read_only')";
    Ok(connection.rows("the server's role cannot be read", sql).await?.iter().any(|row| row.text(1) != "OFF"))
}

async fn prepare_session(connection: &mut Connection, url: &JdbcUrl, access: Access) -> Result<()> {
    const ACTION: &str = "the session cannot be configured";
    let rows = connection.rows(ACTION, "SELECT VERSION(), @@max_allowed_packet, @@sql_mode, @@time_zone").await?;
    let Some(row) = rows.first() else { return Ok(()) };
    connection.backend = if row.text(0).contains("MariaDB") { Backend::MariaDb } else { Backend::MySql };
    connection.max_packet_bytes = row.number(1).and_then(|bytes| bytes.try_into().ok()).unwrap_or(1 << 20);
    session_zone::prepare(connection, url, row.text(3)).await?;
    if access != Access::Read {
        return connection.run(ACTION, WRITE_SESSION).await.map(drop);
    }
    // Keep the server's `sql_mode` for the user's query, except for the modes that prevent comparisons with zero dates.
    let modes = row.text(2);
    let modes: Vec<_> =
        modes.split(',').filter(|mode| !mode.starts_with("NO_ZERO_") && *mode != "TRADITIONAL").collect();
    let sql =
        format!("SET SESSION sql_mode = '{}', autocommit = 1; SET SESSION TRANSACTION READ ONLY", modes.join(","));
    connection.run(ACTION, sql).await.map(drop)
}
