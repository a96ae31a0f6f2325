//! JDBC URLs: `jdbc:postgresql://host:port,host:port/database?parameter=value`, the same for MySQL, and `jdbc:sqlite:FILE`.

use crate::{
    authentication::{self, Authentication, Method},
    backend::{Backend, split_scheme},
};
use levada_connector_api::{
    Config, ConnectorConfig,
    config::{HIDDEN, KeyError},
};

const URL_KEY: &str = "connection.url";

/// Host and port of `host:port`. An IPv6 address with a port is in brackets.
pub fn split_port(host: &str) -> Option<(&str, &str)> {
    host.rsplit_once(':').filter(|(name, _)| !name.contains(':') || name.ends_with(']'))
}

/// A parsed URL. It holds secrets, so its `Debug` output omits the parameters' values (invariant 12).
#[derive(Clone, Default)]
pub struct JdbcUrl {
    /// The kind of database.
    pub backend: Backend,
    /// `host:port,host:port`, as it was written.
    pub hosts: String,
    /// Database, or SQLite's file; empty when it is not named.
    pub database: String,
    /// Parameters in order, decoded.
    parameters: Vec<(String, String)>,
}

impl std::fmt::Debug for JdbcUrl {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let names: Vec<_> = self.parameters.iter().map(|(name, _)| name).collect();
        f.debug_struct("JdbcUrl").field("hosts", &self.hosts).field("parameters", &names).finish_non_exhaustive()
    }
}

/// Parameters that have an effect, and those of the Java driver that change nothing here.
const KNOWN: [&str; 16] = [
    "user",
    "password",
    "ssl",
    "sslmode",
    "sslrootcert",
    "sslcert",
    "sslkey",
    "channelBinding",
    "connectTimeout",
    "currentSchema",
    "ApplicationName",
    "options",
    "tcpKeepAlive",
    "socketTimeout",
    "targetServerType",
    "prepareThreshold",
];
const HARMLESS: [&str; 3] = ["reWriteBatchedInserts", "stringtype", "preferQueryMode"];
const KNOWN_MYSQL: [&str; 30] = [
    "connectionTimeZone",
    "serverTimezone",
    "forceConnectionTimeZoneToSession",
    "timezone",
    "sslmode",
    "user",
    "password",
    "socketTimeout",
    "connectTimeout",
    "sslMode",
    "useSSL",
    "useSsl",
    "requireSSL",
    "verifyServerCertificate",
    "trustServerCertificate",
    "disableSslHostnameVerification",
    "sslrootcert",
    "sslcert",
    "sslkey",
    "serverSslCert",
    "trustCertificateKeyStoreUrl",
    "trustCertificateKeyStorePassword",
    "clientCertificateKeyStoreUrl",
    "clientCertificateKeyStorePassword",
    "trustStore",
    "trustStorePassword",
    "keyStore",
    "keyStorePassword",
    "rewriteBatchedStatements",
    "allowPublicKeyRetrieval",
];
const KNOWN_SQLITE: [&str; 4] = ["busy_timeout", "journal_mode", "synchronous", "foreign_keys"];

impl JdbcUrl {
    /// Parses a URL. The error never contains it.
    pub fn parse(text: &str) -> Result<Self, String> {
        Self::split(text)?.checked()
    }

    /// Parses `connection.url`. The keys of the authentication take precedence over its parameters.
    pub fn of_config(config: &Config) -> Result<Self, String> {
        let mut url = Self::split(config.get(URL_KEY).map_or("", String::as_str))?;

        for name in ["authentication", "aws.region"] {
            let value =
                config.get(&format!("connection.{name}")).map(|value| value.trim()).filter(|value| !value.is_empty());
            url.parameters.extend(value.map(|value| (name.to_owned(), value.to_owned())));
        }

        // Like a password in the URL, this one takes precedence over a driver's spelling.
        let has_password = config.get("connection.password").is_some_and(|password| !password.is_empty());
        if has_password && url.get("authentication").is_none() {
            url.parameters.push(("authentication".to_owned(), "password".to_owned()));
        }
        url.checked()
    }

    fn split(text: &str) -> Result<Self, String> {
        let Some((backend, rest)) = split_scheme(text) else {
            return Err("it must begin with jdbc:postgresql:, jdbc:mysql:, jdbc:mariadb: or jdbc:sqlite:".into());
        };
        let form = backend.form();
        let (place, query) = rest.split_once('?').unwrap_or((rest, ""));
        // MariaDB's name for trying the hosts in order.
        let place = place.strip_prefix("sequential:").filter(|_| backend == Backend::MariaDb).unwrap_or(place);
        let (hosts, database) = match (backend, place.strip_prefix("//")) {
            (Backend::Sqlite, _) => ("", place),
            (_, Some(place)) => place.split_once('/').unwrap_or((place, "")),
            (Backend::Postgres, None) => ("localhost", place),
            (_, None) => return Err(form.to_owned()),
        };
        if hosts.contains('@') {
            return Err(
                "user and password do not go before the host; use connection.user and connection.password".into()
            );
        }
        let ports = hosts.split(',').filter_map(|host| split_port(host.trim()));
        if ports.map(|(_, port)| port.parse::<u16>()).any(|port| port.is_err()) {
            return Err(format!("a port in it is not a number up to 65535; {form}"));
        }
        let mut parameters = Vec::new();
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let decoded = |text| decode(text).ok_or_else(|| format!("a % in it is not followed by two digits; {form}"));
            parameters.push((decoded(name)?, decoded(value)?));
        }
        if backend == Backend::Sqlite {
            // Only a `file:` URI has escapes.
            let uri = database.strip_prefix("file:").map(|path| path.strip_prefix("//").unwrap_or(path));
            let path = uri.map_or(Some(database.to_owned()), |path| decode(&path.replace('+', "%2B"))).ok_or(form)?;
            let url = Self { backend, hosts: String::new(), database: path, parameters };
            if url.database.is_empty() || url.database.starts_with(':') || url.get("mode") == Some("memory") {
                return Err(format!("it names no file, and a database in memory would be lost; {form}"));
            }
            return Ok(url);
        }
        let database = decode(database).ok_or(form)?;
        let hosts = if hosts.is_empty() { "localhost" } else { hosts };
        let url = Self { backend, hosts: hosts.to_owned(), database, parameters };
        if url.get("authentication").is_some_and(|method| Method::parse(method).is_none()) {
            return Err("its authentication must be one of: password, aws-iam, gcp-iam, azure-entra".into());
        }
        if backend != Backend::Postgres {
            return Ok(url);
        }
        let modes = ["disable", "allow", "prefer", "require", "verify-ca", "verify-full"];
        if url.get("sslmode").is_some_and(|mode| !modes.contains(&mode)) {
            return Err(format!("its sslmode must be one of: {}", modes.join(", ")));
        }
        if url.get("channelBinding").is_some_and(|mode| !["disable", "prefer", "require"].contains(&mode)) {
            return Err("its channelBinding must be one of: disable, prefer, require".into());
        }
        Ok(url)
    }

    /// Checks what depends on the authentication.
    fn checked(self) -> Result<Self, String> {
        let authentication = self.authentication();
        if let Some((name, reason)) = authentication.conflict(|name| self.given(name)) {
            return Err(format!("its parameter {name} can't be used: {reason}"));
        }
        if authentication.has_token() && self.backend == Backend::Sqlite {
            return Err("SQLite takes no token; remove connection.authentication".into());
        }

        let verifies = self.backend == Backend::Postgres && self.sslmode().starts_with("verify-");
        if verifies && !authentication.has_token() && self.given("sslrootcert").is_none() {
            return Err("its sslmode needs sslrootcert, the file of the certificates to trust".into());
        }
        Ok(self)
    }

    /// How its connections authenticate.
    pub fn authentication(&self) -> Authentication {
        Authentication::select("connection.aws.region", |name| self.given(name))
    }

    fn given(&self, name: &str) -> Option<String> {
        self.get(name).filter(|value| !value.is_empty()).map(str::to_owned)
    }

    /// The user: that of the key, or else of the URL.
    pub fn user<'a>(&'a self, of_key: Option<&'a str>) -> Option<&'a str> {
        [of_key, self.get("user")].into_iter().flatten().find(|user| !user.is_empty())
    }

    /// The database. PostgreSQL's default is the user's name.
    pub fn database_for<'a>(&'a self, user: Option<&'a str>) -> &'a str {
        user.filter(|_| self.database.is_empty() && self.backend == Backend::Postgres).unwrap_or(&self.database)
    }

    /// A parameter.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.parameters.iter().rev().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    /// PostgreSQL's TLS mode. `ssl=true` is the Java driver's older spelling of full verification.
    pub fn sslmode(&self) -> &str {
        let verifies = self.get("ssl").is_some_and(|ssl| ssl != "false") || self.authentication().has_token();
        self.get("sslmode").unwrap_or(if verifies { "verify-full" } else { "prefer" })
    }

    /// Parameters that have no effect here.
    pub(super) fn without_effect(&self) -> Vec<&str> {
        let known = |name: &str| match self.backend {
            Backend::Postgres => KNOWN.contains(&name) || HARMLESS.contains(&name),
            Backend::MySql | Backend::MariaDb => KNOWN_MYSQL.contains(&name),
            Backend::Sqlite => KNOWN_SQLITE.contains(&name),
        };
        let selected = self.authentication();
        let others =
            self.parameters.iter().filter(|(name, value)| !authentication::is_parameter(name, value, &selected));
        others.map(|(name, _)| name.as_str()).filter(|name| !known(name)).collect()
    }
}

/// Validates a key that holds a URL.
pub(super) fn check(text: &str) -> Result<(), String> {
    JdbcUrl::split(text).map(drop)
}

/// The keys that [`JdbcUrl::of_config`] reads beside the URL.
#[derive(Clone, Debug, ConnectorConfig)]
#[config(rule = check_with_keys)]
#[expect(dead_code, reason = "the values are read by name, like the parameters of the URL")]
pub(crate) struct AuthenticationKeys {
    /// `password`, or a token of the node's cloud identity: `aws-iam`, `gcp-iam` or `azure-entra`. With a token, TLS always
    /// verifies the server's certificate and name.
    #[config(key = "connection.authentication", group = "Cloud identity", display = "Authentication")]
    method: Option<Method>,
    /// The region for `aws-iam`. By default, it is read from the host name, or else from `AWS_REGION`.
    #[config(key = "connection.aws.region", importance = "low", group = "Cloud identity")]
    region: Option<String>,
}

/// Reports what [`check`] can't know from the URL alone.
fn check_with_keys(config: &Config) -> Vec<KeyError> {
    let is_well_formed = config.get(URL_KEY).is_some_and(|url| check(url).is_ok());
    let reason = JdbcUrl::of_config(config).err().filter(|_| is_well_formed);
    reason.map(|reason| KeyError::invalid(URL_KEY, HIDDEN, &reason)).into_iter().collect()
}

fn decode(text: &str) -> Option<String> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.bytes();
    while let Some(byte) = rest.next() {
        let byte = match byte {
            b'%' => {
                let digits = [rest.next()?, rest.next()?];
                u8::from_str_radix(std::str::from_utf8(&digits).ok()?, 16).ok()?
            }
            b'+' => b' ',
            byte => byte,
        };
        bytes.push(byte);
    }
    String::from_utf8(bytes).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_urls() {
        let url = JdbcUrl::parse("jdbc:postgresql://a:1,[::1]:2/d%20b?user=u&password=p%26q&sslmode=require").unwrap();
        assert_eq!((url.hosts.as_str(), url.database.as_str()), ("a:1,[::1]:2", "d b"));
        assert_eq!((url.get("password"), url.sslmode()), (Some("p&q"), "require"));
        assert!(!format!("{url:?}").contains("p&q"));
        assert!(JdbcUrl::parse("jdbc:postgresql://a:1,b:x/d").unwrap_err().contains("a port in it"));
        let short = JdbcUrl::parse("jdbc:postgresql:shop?loginTimeout=3").unwrap();
        assert_eq!((short.hosts.as_str(), short.database.as_str()), ("localhost", "shop"));
        assert_eq!(short.without_effect(), ["loginTimeout"]);
        assert_eq!(JdbcUrl::parse("jdbc:postgresql://h/").unwrap().database, "");
        for (url, file) in [("jdbc:sqlite:a+b%.db", "a+b%.db"), ("jdbc:sqlite:file:///a+%20b.db?cache=x", "/a+ b.db")] {
            assert_eq!(JdbcUrl::parse(url).unwrap().database, file);
        }
    }

    #[test]
    fn errors_do_not_contain_the_url() {
        for (wrong, reason) in [
            ("jdbc:oracle:thin:u/secret@h", "jdbc:sqlite:"),
            ("jdbc:mysql:loadbalance://h/d", "expected jdbc:mysql://"),
            ("jdbc:sqlite::memory:", "names no file"),
            ("jdbc:postgresql://u:secret@h/d", "connection.password"),
            ("jdbc:postgresql://h/d?sslmode=sure", "sslmode"),
            ("jdbc:postgresql://h/d?sslmode=verify-full", "sslrootcert"),
            ("jdbc:postgresql://h/d?password=%zz", "two digits"),
        ] {
            let error = JdbcUrl::parse(wrong).unwrap_err();
            assert!(error.contains(reason) && !error.contains("secret"), "{wrong}: {error}");
        }
    }
}
