//! Hides the secrets in settings that are shown to a user (invariant 12).

use super::Settings;
use levada_rest::auth::holds_password;
use levada_telemetry::secrets::is_secret_key;
use serde_json::{Value as Json, json};

/// Every setting with its value and source, without secrets (invariant 12).
pub(crate) fn redacted_settings(settings: &Settings) -> Json {
    let entries = settings.iter().map(|(table, name, setting)| {
        let entry = json!({ "value": redacted(name, &setting.value), "source": setting.source.to_string() });
        (format!("{table}.{name}"), entry)
    });
    Json::Object(entries.collect())
}

pub(crate) fn redacted<'a>(name: &str, value: &'a str) -> &'a str {
    // For example -Djavax.net.ssl.trustStorePassword=x.
    let is_secret_option = |option: &str| option.split_once('=').is_some_and(|(key, _)| is_secret_key(key));
    let has_secret_option = name.ends_with("plugin.java.options") && value.split_whitespace().any(is_secret_option);
    let is_webhook = name.ends_with("alerts.url") || name.ends_with("alerts.heartbeat.url");
    if (is_secret_key(name) || is_webhook) && !value.is_empty() || holds_password(name, value) || has_secret_option {
        "[hidden]"
    } else {
        value
    }
}
