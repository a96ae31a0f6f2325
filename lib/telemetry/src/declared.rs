//! The secret values of a connector's configuration, as they may recur in its errors or in a server's response (invariant 12). Pure.

use crate::{credentials, secrets::is_secret_key};
use levada_connector_api::{Config, ConfigDef};
use percent_encoding::percent_decode_str;

/// Endings of keys that mention a secret without holding one, such as `sasl.oauthbearer.token.endpoint.url`.
const NOT_SECRET: [&str; 7] = [".url", ".location", ".file", ".class", ".type", ".name", ".ms"];

/// The values of the keys that `definition` declares as passwords, of undeclared keys that are named like secrets, and the credentials
/// inside all values.
///
/// A password that also appears elsewhere in the configuration, such as `postgres`, is omitted. Hiding that word in
/// messages would make them unreadable, and would reveal the password to a reader.
pub(crate) fn secret_values(definition: &ConfigDef, config: &Config) -> Vec<String> {
    let (mut secrets, mut visible) = (Vec::new(), String::new());
    for (key, value) in config {
        let is_named_so = || is_secret_key(key) && !NOT_SECRET.iter().any(|end| key.ends_with(end));
        let inside = credentials::embedded(key, value);
        visible.extend([key.as_str(), "\n"]);
        if definition.key_or_family(key).map_or_else(is_named_so, |key| key.is_secret()) {
            secrets.push(credentials::without_scheme(value).to_owned());
            if key.ends_with("user.info") {
                secrets.extend(value.split_once(':').map(|(_, password)| password.to_owned()));
            }
        } else if inside.is_empty() {
            visible.extend([value.as_str(), "\n"]);
        }
        for credential in inside {
            secrets.extend([credential.to_owned(), percent_decode_str(credential).decode_utf8_lossy().into_owned()]);
        }
    }
    secrets.retain(|secret| credentials::is_literal(secret) && !(is_word(secret) && visible.contains(secret.as_str())));
    secrets
}

/// Whether a value could be an ordinary word or number of a message.
pub(crate) fn is_word(value: &str) -> bool {
    value.len() < 16
        && (value.bytes().all(|it| it.is_ascii_alphabetic()) || value.bytes().all(|it| it.is_ascii_digit()))
}
