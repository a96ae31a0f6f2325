//! Checks a sink's configuration against its server, for validation and `levada doctor`.

use super::{
    config::{Dialect, NullBehavior, Settings, without_effect},
    delete,
};
use crate::client::{Probed, check_credentials, finding, probe, settings_finding};
use levada_connector_api::{Config, config::KeyError};
use levada_http::{Call, shown};
use reqwest::{Method, Url, header::HeaderMap};

/// Errors that a retry does not fix.
pub(super) fn check(dialect: Dialect, config: &Config) -> Vec<KeyError> {
    found(dialect, config, false)
}

/// Transient problems. The connector is created anyway, and retries.
pub(super) fn advice(dialect: Dialect, config: &Config) -> Vec<KeyError> {
    let mut findings = without_effect(dialect, config);
    findings.extend(found(dialect, config, true));
    findings
}

fn found(dialect: Dialect, config: &Config, transient: bool) -> Vec<KeyError> {
    let key = match dialect {
        Dialect::Confluent => "http.api.url",
        Dialect::Aiven => "http.url",
    };
    // Errors of the configuration itself are reported by its own rules.
    if dialect.config_def().check(config).is_err() {
        return Vec::new();
    }
    let settings = match Settings::read(dialect, config) {
        Ok(settings) => settings,
        Err(error) if !transient => return vec![settings_finding(key, &error)],
        Err(_) => return Vec::new(),
    };
    if !transient {
        // Only validation rejects this, so that a stored sink still starts, and runs up to its first tombstone.
        if settings.on_null == NullBehavior::Delete
            && !settings.delete_without_key
            && let Err(unnamed) = delete::check_url(&settings.delete_url)
        {
            let key = if settings.delete_url == settings.url { key } else { "delete.url" };
            return vec![finding(key, unnamed.to_string())];
        }

        return check_credentials(&settings.client)
            .err()
            .map(|error| settings_finding(key, &error))
            .into_iter()
            .collect();
    }
    // A URL with placeholders depends on the record, and cannot be probed.
    let Some(url) = settings.url.fixed().and_then(|url| Url::parse(url).ok()) else { return Vec::new() };
    // OPTIONS has no side effects. Few servers support it, so only connection and authentication failures count.
    let call = Call { method: Method::OPTIONS, url, headers: HeaderMap::new(), body: bytes::Bytes::new() };
    match probe(&settings.client, &call, 1024) {
        Probed::Transient(text) => vec![finding(key, format!("{text}; records wait until it responds"))],
        Probed::HttpResponse(response) if matches!(response.status.as_u16(), 401 | 407) => {
            vec![finding(key, format!("{} responds with {}; check the credentials", shown(&call.url), response.text()))]
        }
        _ => Vec::new(),
    }
}
