//! Builds the connection settings from a JDBC URL and the related keys.

use crate::{
    config::{ChannelBinding, ConnectionConfig, SslMode},
    net::{Credentials, LEVADA},
};
use levada_connector_api::config::{ConfigEnum, Secret};
use levada_connector_jdbc::JdbcUrl;
use std::time::Duration;

/// The options for the startup message: `settings`, and then those of the URL, which so take precedence.
pub(crate) fn session_options<'a>(url: &'a JdbcUrl, settings: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
    let settings = settings.into_iter().chain(url.get("currentSchema").map(|schema| ("search_path", schema)));
    let options =
        settings.map(|(name, value)| format!("-c {name}={}", value.replace('\\', "\\\\").replace(' ', "\\ ")));
    options.chain(url.get("options").map(str::to_owned)).collect::<Vec<_>>().join(" ")
}

/// The server's address and the credentials. The user and password keys take precedence over the URL, and the database
/// defaults to the user's name. Returns `None` if no user is given.
pub(crate) fn connection(
    url: &JdbcUrl,
    user: Option<&str>,
    password: Option<Secret>,
    query_timeout: Duration,
) -> Option<(ConnectionConfig, Credentials)> {
    let text = |text: Option<&str>| text.filter(|text| !text.is_empty()).map(str::to_owned);
    let user = text(user).or_else(|| text(url.get("user")))?;
    let password = password.or_else(|| text(url.get("password")).map(Secret::from));
    let database = text(Some(&url.database)).unwrap_or_else(|| user.clone());
    let mode = SslMode::VARIANTS.iter().find(|(name, _)| *name == url.sslmode());
    let binding = ChannelBinding::VARIANTS.iter().find(|(name, _)| url.get("channelBinding") == Some(*name));
    let connection = ConnectionConfig {
        hostname: url.hosts.clone(),
        port: 5432,
        user,
        password,
        dbname: database,
        sslmode: mode.map_or(SslMode::Prefer, |(_, mode)| *mode),
        sslcert: text(url.get("sslcert")),
        sslkey: text(url.get("sslkey")),
        sslpassword: None,
        sslrootcert: text(url.get("sslrootcert")),
        sslfactory: None,
        channel_binding: binding.map_or(ChannelBinding::Disable, |(_, binding)| *binding),
        connect_timeout_seconds: url.get("connectTimeout").and_then(|seconds| seconds.parse().ok()).unwrap_or(0),
        application_name: url.get("ApplicationName").unwrap_or(LEVADA).to_owned(),
        tcp_keep_alive: true,
        initial_statements: None,
        query_timeout,
        authentication: url.authentication(),
    };
    let credentials = Credentials::of(&connection);
    Some((connection, credentials))
}
