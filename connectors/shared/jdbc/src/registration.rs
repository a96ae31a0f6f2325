//! What the JDBC sink's drivers share in their registrations for `levada mirror`. Pure.

use super::url::JdbcUrl;
use levada_connector_api::{Config, Declaration};
use levada_table_sync::setup::{
    database::keys,
    url::{Parser, Result, Url, encoded, for_display, query, unknown_security},
};

/// The sink's class.
pub const JDBC_SINK: &str = "io.debezium.connector.jdbc.JdbcSinkConnector";

/// The key with which the sink takes over tables that have rows.
pub const ADOPTION_KEY: &str = "mirror.adopt.tables";
/// The keys that name the copies.
pub const NAMING_KEYS: &[&str] = &["collection.name.format", "table.name.format"];

/// The sink's keys for a database server. `scheme` is that of its JDBC driver.
pub fn server_keys(parser: Parser<'_>, scheme: &str, url: Url) -> Result<Config> {
    if url.hosts.contains(['/', '?', '@']) {
        return Err(parser.invalid("a sink cannot connect to a Unix socket; name a host"));
    }
    let address = format!("jdbc:{scheme}://{}/{}{}", url.hosts, encoded(&url.path), query(&url.parameters));
    Ok(keys(
        JDBC_SINK,
        [("connection.url", Some(address)), ("connection.username", url.user), ("connection.password", url.password)],
    ))
}

/// The address in a sink's configuration, with the scheme of its JDBC driver.
pub fn address(config: &Config) -> Option<String> {
    let url = config.get("connection.url")?.trim().trim_start_matches("jdbc:").trim_start_matches("aws-wrapper:");
    let shown = for_display(url);

    // A jar's driver may take a password where a URL has its host or its path (invariant 12).
    let (driver, rest) = url.split_once(':').unwrap_or_default();
    let has_login = driver == "oracle" && rest.rsplit_once('@').is_some_and(|(login, _)| login.contains('/'));
    let has_properties = driver != "sqlite" && shown.contains('=');
    Some(if has_login || has_properties { format!("{driver}:") } else { shown })
}

/// What a source and a sink declare about their connection.
pub(crate) fn declaration(config: &Config) -> Declaration {
    let shown = address(config).map(|address| address.replacen("postgresql://", "postgres://", 1));
    let mut declared = Declaration::default().with_address(shown);

    // A password in the URL would remain, and a file has none.
    let url = config.get("connection.url").filter(|url| !url.contains("sqlite:") && !url.contains('@'));
    if url.is_some() && JdbcUrl::of_config(config).is_ok_and(|url| url.get("password").is_none()) {
        declared.password_key = Some("connection.password".to_owned());
    }
    declared
}

/// Why the sink would ignore a security parameter of its URL. `of_driver` examines those that it knows.
pub fn ignored_security(config: &Config, of_driver: impl FnOnce(&JdbcUrl) -> Option<String>) -> Option<String> {
    let url = JdbcUrl::of_config(config).ok()?;
    of_driver(&url).or_else(|| unknown_security(url.without_effect().into_iter()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_has_no_password_in_the_syntax_of_any_driver() {
        for (url, shown) in [
            ("jdbc:oracle:thin:u/p;w@//h:1521/d", "oracle:"),
            ("jdbc:db2://h/d:password=pw;", "db2:"),
            ("jdbc:teradata://h/USER=u,PASSWORD=pw", "teradata:"),
            ("jdbc:mysql://(host=h,password=pw)/d", "mysql:"),
            ("jdbc:oracle:thin:@//h:1521/d", "oracle:thin:@//h:1521/d"),
            ("jdbc:postgresql://h/d?password=pw", "postgresql://h/d"),
            ("jdbc:sqlite:year=2026/d.db", "sqlite:year=2026/d.db"),
        ] {
            let config = Config::from([("connection.url".to_owned(), url.to_owned())]);
            assert_eq!(address(&config).as_deref(), Some(shown), "{url}");
        }
    }
}
