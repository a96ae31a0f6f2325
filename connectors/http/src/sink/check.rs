//! What is wrong with a configuration at its server, as validation and `levada doctor` tell it.

use super::config::{Dialect, Settings, without_effect};
use crate::client::{Probed, check_credentials, finding, probe};
use levada_connector_api::{Config, config::KeyError};
use levada_http::{Call, shown};
use reqwest::{Method, Url, header::HeaderMap};

/// Errors: what no waiting mends.
pub(super) fn check(dialect: Dialect, config: &Config) -> Vec<KeyError> {
    found(dialect, config, false)
}

/// What may pass by itself: a connector is made all the same, and tries again.
pub(super) fn advice(dialect: Dialect, config: &Config) -> Vec<KeyError> {
    let mut findings = without_effect(dialect, config);
    findings.extend(found(dialect, config, true));
    findings
}

fn found(dialect: Dialect, config: &Config, passing: bool) -> Vec<KeyError> {
    let key = match dialect {
        Dialect::Confluent => "http.api.url",
        Dialect::Aiven => "http.url",
    };
    // What its own rules say is told already.
    if dialect.config_def().check(config).is_err() {
        return Vec::new();
    }
    let settings = match Settings::read(dialect, config) {
        Ok(settings) => settings,
        Err(error) if !passing => return vec![finding(key, error.to_string())],
        Err(_) => return Vec::new(),
    };
    if !passing {
        return check_credentials(&settings.client).err().map(|text| finding(key, text)).into_iter().collect();
    }
    // With places in the URL the record decides where it goes.
    let Some(url) = settings.url.fixed().and_then(|url| Url::parse(url).ok()) else { return Vec::new() };
    // OPTIONS changes nothing on any server. Few know it, so only what concerns the way there counts.
    let call = Call { method: Method::OPTIONS, url, headers: HeaderMap::new(), body: bytes::Bytes::new() };
    match probe(&settings.client, &call, 1024) {
        Probed::Passing(text) => vec![finding(key, format!("{text}; records wait until it responds"))],
        Probed::HttpResponse(answer) if matches!(answer.status.as_u16(), 401 | 407) => {
            vec![finding(key, format!("{} responds with {}; check the credentials", shown(&call.url), answer.text()))]
        }
        _ => Vec::new(),
    }
}
