//! What is wrong with a configuration at its endpoint, as validation and `levada doctor` tell it: the first page is read,
//! and nothing of it is kept.

use super::{
    config::{Dialect, Settings},
    response,
    task::now_ms,
};
use crate::client::{Probed, check_credentials, finding, probe};
use levada_connector_api::{Config, config::KeyError};
use levada_http::{Auth, shown};
use reqwest::Method;

/// Errors: what no waiting mends.
pub(super) fn check(dialect: Dialect, config: &Config) -> Vec<KeyError> {
    found(dialect, config, false)
}

/// What may pass by itself, or is odd: a connector is made all the same, and tries again.
pub(super) fn advice(dialect: Dialect, config: &Config) -> Vec<KeyError> {
    found(dialect, config, true)
}

fn found(dialect: Dialect, config: &Config, passing: bool) -> Vec<KeyError> {
    let key = if dialect == Dialect::Castorm { "http.request.url" } else { "url" };
    // What its own rules say is told already.
    if dialect.config_def().check(config).is_err() {
        return Vec::new();
    }
    let settings = match Settings::read(dialect, config, now_ms()) {
        Ok(settings) => settings,
        Err(error) if !passing => return vec![finding(key, error.to_string())],
        Err(_) => return Vec::new(),
    };
    let Some(endpoint) = settings.endpoints.first() else { return Vec::new() };
    let call = settings.request.call(&endpoint.variables, &settings.paging, &settings.start, now_ms());
    let call = match call {
        Ok(Some(call)) => call,
        Ok(None) => return Vec::new(),
        Err(reason) if !passing => return vec![finding(key, reason)],
        Err(_) => return Vec::new(),
    };
    // A POST may do something, and without credentials there are none to refuse.
    if call.method != Method::GET || (!passing && matches!(settings.client.auth, Auth::None)) {
        let wrong = if passing { None } else { check_credentials(&settings.client).err() };
        return wrong.map(|text| finding(key, text)).into_iter().collect();
    }
    let answer = match probe(&settings.client, &call, settings.max_bytes) {
        Probed::Passing(text) if passing => {
            return vec![finding(key, format!("{text}; the request is retried until it responds"))];
        }
        Probed::Lasting(text) if !passing => return vec![finding(key, text)],
        Probed::HttpResponse(answer) => answer,
        _ => return Vec::new(),
    };
    let (place, status) = (shown(&call.url), answer.status.as_u16());
    if matches!(status, 401 | 407) {
        let text = format!("{place} responds with {}; check the credentials", answer.text());
        return if passing { Vec::new() } else { vec![finding(key, text)] };
    }
    if !passing {
        return Vec::new();
    }
    if !settings.process.as_ref().map_or(answer.status.is_success(), |codes| codes.contains(status)) {
        return vec![finding(key, format!("{place} responds with {}", answer.text()))];
    }
    let rows = response::text(&answer.headers, &answer.body).and_then(|body| {
        let found = settings.reading.rows(&body)?;
        Ok(if found.missing {
            Some("it has no records at the expected location; check the JSON pointer")
        } else {
            None
        })
    });
    let text = match rows {
        Ok(None) => return Vec::new(),
        Ok(Some(text)) => text.to_owned(),
        Err(reason) => reason,
    };
    vec![finding(key, format!("the response of {place}: {text}"))]
}
