//! Detects keys of the form `listener.name.NAME.KEY` that apply to no listener. Such a key may be a security setting,
//! such as `ssl.client.auth`, whose absence would go unnoticed.

use super::{key::Table, keys, settings::Settings};
use levada_broker::config::{listeners::parse_endpoints, security::LISTENER_PREFIX};

/// Rejects such a key if only its case is wrong, and warns if the listener does not exist.
pub(super) fn check(settings: &mut Settings, errors: &mut Vec<String>) {
    // The broker reports values that cannot be parsed.
    let listeners = parse_endpoints("listeners", settings.get(keys::broker::LISTENERS)).unwrap_or_default();
    let names: Vec<String> = listeners.iter().map(|listener| listener.name.to_ascii_lowercase()).collect();
    let mut unmatched = Vec::new();
    for (_, key, setting) in settings.iter().filter(|(table, ..)| *table == Table::Broker) {
        let Some((name, rest)) = key.strip_prefix(LISTENER_PREFIX).and_then(|key| key.split_once('.')) else {
            continue;
        };
        let (lower, source) = (name.to_ascii_lowercase(), &setting.source);
        if !names.contains(&lower) {
            unmatched
                .push(format!("broker.{key} (from {source}) has no effect: broker.listeners has no listener {name}"));
        } else if lower != name {
            errors.push(format!(
                "broker.{key} (from {source}): write the listener's name in lower case, {LISTENER_PREFIX}{lower}.{rest}"
            ));
        }
    }
    if !names.is_empty() {
        for text in unmatched {
            settings.warn(text);
        }
    }
}
