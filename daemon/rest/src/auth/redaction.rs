//! Redacts the values that [`SecretKeys`] hides, once authentication is on (invariant 12). If a client sends a redacted
//! value back, the stored value is kept, so that a configuration that was read can be written again.

use crate::{RestState, error::RestError};
use levada_connect::{
    herder::ConnectorDescription,
    plugin::ComponentKind,
    secret_keys::SecretKeys,
    stages,
    validate::{FindingList, RawConfig, without_nulls},
};
use levada_connector_api::{Config, config::HIDDEN};
use levada_telemetry::{credentials, secrets};
use serde_json::Value;

/// The keys of `config` whose values are secret.
pub(crate) fn secret_keys(rest: &RestState, config: &RawConfig) -> Vec<String> {
    let config = without_nulls(config);
    let secrets = SecretKeys::of(&rest.herder.view().registry(), &config);
    config.into_iter().filter(|(key, value)| secrets.hides(key, value)).map(|(key, _)| key).collect()
}

/// Whether the value of an ordinary key has a password inside: `http://user:password@host`, `jdbc:postgresql://host/db?password=x`, or
/// `Authorization: Bearer x` in a list of headers.
pub fn holds_password(key: &str, value: &str) -> bool {
    !credentials::embedded(key, value).is_empty()
}

/// The configuration as it may be shown.
pub(crate) fn shown(rest: &RestState, config: Config) -> Config {
    if rest.users.is_some() { without_secrets(rest, config) } else { config }
}

/// The configuration with its secrets hidden, whether or not authentication is on.
pub(crate) fn without_secrets(rest: &RestState, config: Config) -> Config {
    SecretKeys::of(&rest.herder.view().registry(), &config).masked(config)
}

/// The configuration of a task of `connector`, as it may be shown.
pub(crate) fn shown_task(rest: &RestState, connector: &Config, task: Config) -> Config {
    if rest.users.is_some() { SecretKeys::masked_task(&rest.herder.view().registry(), connector, task) } else { task }
}

/// Hides credentials in the URLs of source offsets. Earlier releases stored an HTTP source's full URL, and that offset
/// remains until the source runs again.
pub(crate) fn redact_urls(offsets: &mut Value) {
    match offsets {
        Value::String(url) if url.starts_with("http") => {
            *url = if holds_password("url", url) { HIDDEN.to_owned() } else { secrets::masked(url).into_owned() };
        }
        Value::Array(items) => items.iter_mut().for_each(redact_urls),
        Value::Object(members) => members.values_mut().for_each(redact_urls),
        _ => {}
    }
}

impl RestState {
    /// A connector as it may be shown.
    pub(crate) fn shown(&self, info: ConnectorDescription) -> ConnectorDescription {
        ConnectorDescription { config: shown(self, info.config), ..info }
    }
}

/// Replaces the redacted values in a submitted configuration with the connector's stored ones. A redacted value without
/// a stored one is rejected, because the marker would become the password. This also applies without REST users,
/// since the history, exports and logs are redacted then too.
pub(crate) fn reveal(rest: &RestState, name: &str, mut config: RawConfig) -> Result<RawConfig, RestError> {
    if let Some(key) = config.keys().find(|key| super::salts::is_masked(key)) {
        return Err(RestError::bad_request(format!("{key} has a placeholder for its salt; provide the actual salt")));
    }
    if !config.values().flatten().any(|value| value.contains(HIDDEN)) {
        return Ok(config);
    }
    let stored = rest.herder.view().describe(name).map(|info| info.config).unwrap_or_default();
    // A patch names only what it changes.
    let mut merged = stored.clone();
    merged.extend(without_nulls(&config));

    for (key, value) in &mut config {
        let Some(value) = value else { continue };
        if is_replacement_text(&merged, key) {
            continue;
        }
        if let Some(known) = stored.get(key).filter(|_| value.trim() == HIDDEN) {
            value.clone_from(known);
        }
        let is_marker = value.trim() == HIDDEN;
        if is_marker || credentials::embedded(key, value).contains(&HIDDEN) {
            let verb = if is_marker { "is" } else { "contains" };
            let text =
                format!("{key} {verb} {HIDDEN}, the placeholder for a redacted secret; provide the actual value");
            return Err(RestError::bad_request(text));
        }
    }
    Ok(config)
}

/// Whether `key` is the replacement of a built-in transform such as `MaskField`. That is never redacted, so there
/// `[hidden]` is text that the user chose.
fn is_replacement_text(config: &Config, key: &str) -> bool {
    let stage = key.strip_suffix(".replacement").filter(|stage| stage.starts_with("transforms."));
    let class = stage.and_then(|stage| config.get(&format!("{stage}.type")));
    class.is_some_and(|class| stages::is_built_in(ComponentKind::Transformation, class.trim()))
}

/// The values that a validation result must not echo. Each contains a password, which [`reveal`] may have restored from
/// the stored configuration.
fn values_to_hide<'a>(rest: &RestState, config: &'a RawConfig) -> Vec<&'a str> {
    if rest.users.is_none() {
        return Vec::new();
    }
    config.iter().filter_map(|(key, value)| value.as_deref().filter(|value| holds_password(key, value))).collect()
}

/// Redacts Connect's validation result for `config`.
pub(crate) fn checked(rest: &RestState, config: &RawConfig, mut result: Value) -> Value {
    for secret in values_to_hide(rest, config) {
        hide(&mut result, secret);
    }

    if rest.users.is_some() {
        let secret_keys = secret_keys(rest, config);
        for item in result["configs"].as_array_mut().into_iter().flatten() {
            let state = &mut item["value"];
            if state["value"].is_string() && secret_keys.iter().any(|key| state["name"] == key.as_str()) {
                state["value"] = HIDDEN.into();
            }
        }
    }
    result
}

/// Redacts the findings for `config`.
pub(crate) fn redact_findings(rest: &RestState, config: &RawConfig, mut findings: FindingList) -> FindingList {
    for secret in values_to_hide(rest, config) {
        // The message includes the summary and the remedies, and is enough.
        for finding in findings.findings.iter_mut().filter(|finding| finding.message.contains(secret)) {
            finding.summary = None;
            finding.remedies.clear();
        }

        let strings =
            findings.findings.iter_mut().flat_map(|finding| finding.key.iter_mut().chain([&mut finding.message]));
        for string in strings.chain([&mut findings.name]) {
            *string = string.replace(secret, HIDDEN);
        }
    }
    findings
}

/// Redacts every occurrence of `secret` in a response.
fn hide(response: &mut Value, secret: &str) {
    match response {
        Value::String(text) if text.contains(secret) => *text = text.replace(secret, HIDDEN),
        Value::Array(items) => items.iter_mut().for_each(|item| hide(item, secret)),
        Value::Object(fields) => fields.values_mut().for_each(|field| hide(field, secret)),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_with_credentials_are_hidden_in_offsets() {
        let entry = |url| serde_json::json!([{"partition": {"url": url}, "offset": {"page": 3}}]);
        for (url, shown) in
            [("https://host/a?api_key=abc123", HIDDEN), ("https://host/a?page=1", "https://host/a?page=1")]
        {
            let mut offsets = entry(url);
            redact_urls(&mut offsets);
            assert_eq!(offsets, entry(shown));
        }
    }

    #[test]
    fn addresses_with_a_password_are_hidden() {
        for hidden in ["http://u:pw@host/x", "https://a/,https://u:p@w@b", "jdbc:postgresql://u:pw@h:5432/db"] {
            assert!(holds_password("url", hidden), "{hidden}");
        }
        for shown in ["http://host:80/a:b@c", "http://u@host", "http://u:${env:PW}@host", "u:pw@host", "a://", ""] {
            assert!(!holds_password("url", shown), "{shown}");
        }
        let mut response = serde_json::json!({"a": [{"value": "http://u:pw@h"}, 1], "b": "no http://u:pw@h here"});
        hide(&mut response, "http://u:pw@h");
        assert_eq!(response, serde_json::json!({"a": [{"value": HIDDEN}, 1], "b": "no [hidden] here"}));
    }

    #[test]
    fn passwords_in_parameters_and_headers_are_hidden() {
        for (key, value, hidden) in [
            ("connection.url", "jdbc:postgresql://h/db?user=u&password=pw", true),
            ("connection.url", "jdbc:postgresql://h/db?user=u&password=${env:PW}", false),
            ("connection.url", "jdbc:postgresql://h/db?user=u&password=;pw", true),
            ("connection.url", "jdbc:sqlserver://h;user=u;password=pw;encrypt=true", true),
            ("connection.url", "jdbc:sqlserver://h;user=u;password=${env:PW};encrypt=true", false),
            ("connection.url", "jdbc:databricks://h;UID=u;PWD=pw", true),
            ("connection.url", "jdbc:teradata://h/USER=u,PASSWORD=pw", true),
            ("connection.url", "jdbc:oracle:thin:u/pw@//h:1521/db", true),
            ("connection.url", "jdbc:oracle:thin:@//h:1521/db", false),
            ("url", "https://h/orders?api_key=k", true),
            ("url", "https://h/token?page=1", false),
            ("headers", "Accept:text/plain|Authorization: Bearer t", true),
            ("headers", "Accept:text/plain|Authorization: Bearer ${env:TOKEN}", false),
            ("transforms.t.renames", "password:hash", false),
        ] {
            assert_eq!(holds_password(key, value), hidden, "{value}");
        }
    }
}
