//! The settings of one client, in three layers: the worker's own keys, its `producer.*`, `consumer.*` or `admin.*`, and a
//! connector's overrides. Pure.

use super::{msk, oauth};
use std::{collections::BTreeMap, fmt};

/// Groups of keys that express one setting in alternative ways. A layer that sets one key of a group replaces the whole
/// group.
const GROUPS: [&[&str]; 3] = [
    CREDENTIALS,
    &["ssl.keystore.location", "ssl.keystore.key", "ssl.keystore.certificate.chain"],
    &["ssl.truststore.location", "ssl.truststore.certificates"],
];
const CREDENTIALS: &[&str] =
    &["sasl.jaas.config", "sasl.username", "sasl.password", oauth::CLIENT_ID, oauth::CLIENT_SECRET];

/// The role of a Kafka client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Writes source records and dead letter records.
    Producer,
    /// Reads records for a sink.
    Consumer,
    /// Creates topics, and reads and changes the offsets of groups.
    Admin,
}

impl Role {
    /// All roles.
    pub const ALL: [Self; 3] = [Self::Producer, Self::Consumer, Self::Admin];

    /// The prefix of its keys.
    pub fn name(self) -> &'static str {
        match self {
            Self::Producer => "producer",
            Self::Consumer => "consumer",
            Self::Admin => "admin",
        }
    }

    /// Splits `ROLE.KEY` or `ROLE.override.KEY` into the role and `KEY`.
    #[cfg(any(test, feature = "rdkafka"))]
    pub(crate) fn of_key(key: &str) -> Option<(Self, &str)> {
        let (first, rest) = key.split_once('.')?;
        let role = Self::ALL.into_iter().find(|role| role.name() == first)?;
        Some((role, rest.strip_prefix("override.").unwrap_or(rest)))
    }
}

/// Whether a key configures authentication or encryption.
pub(crate) fn is_security_key(key: &str) -> bool {
    levada_client::is_security_key(key) || oauth::KEYS.contains(&key) || msk::HANDLER_KEYS.contains(&key)
}

/// Settings by their names in Kafka's Java clients.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct ClientKeys(BTreeMap<String, String>);

/// Values may be secrets (invariant 12).
impl fmt::Debug for ClientKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.0.keys()).finish()
    }
}

impl ClientKeys {
    /// The entries whose keys begin with `prefix`, with the prefix removed.
    pub fn below<K: AsRef<str>, V: AsRef<str>>(prefix: &str, entries: impl IntoIterator<Item = (K, V)>) -> Self {
        let own =
            |(key, value): (K, V)| Some((key.as_ref().strip_prefix(prefix)?.to_owned(), value.as_ref().to_owned()));
        Self(entries.into_iter().filter_map(own).collect())
    }

    /// A key's value as it was given.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(String::as_str)
    }

    /// A key's value; `None` for an empty one.
    pub fn given(&self, key: &str) -> Option<&str> {
        self.get(key).map(str::trim).filter(|value| !value.is_empty())
    }

    /// Only the authentication and encryption keys.
    pub fn security(&self) -> Self {
        Self::below("", self.0.iter().filter(|(key, _)| is_security_key(key)))
    }

    /// The keys for connectors' clients of `role`: the worker's security keys, overridden by its keys with that role's
    /// prefix.
    #[cfg(any(test, feature = "rdkafka"))]
    pub(crate) fn of_role(&self, role: Role) -> Self {
        self.security().under(Self::below(&format!("{}.", role.name()), &self.0))
    }

    /// Applies a connector's `overrides`. Overrides must not leak the worker's secrets to a user who may create
    /// connectors (invariant 12). So a token endpoint that the connector sets receives only the connector's
    /// credentials, and cannot be a file.
    pub fn overridden(mut self, overrides: Self) -> Result<Self, String> {
        if let Some(url) = overrides.given(oauth::ENDPOINT).filter(|url| self.given(oauth::ENDPOINT) != Some(url)) {
            if !url.starts_with("https://") && !url.starts_with("http://") {
                return Err(format!("{} of a connector must begin with https:// or http://", oauth::ENDPOINT));
            }
            self.0.retain(|key, _| !CREDENTIALS.contains(&key.as_str()));
        }
        Ok(self.under(overrides))
    }

    fn under(mut self, upper: Self) -> Self {
        for group in GROUPS.iter().filter(|group| group.iter().any(|key| upper.given(key).is_some())) {
            self.0.retain(|key, _| !group.contains(&key.as_str()));
        }
        self.0.extend(upper.0);
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(entries: &[(&str, &str)]) -> ClientKeys {
        ClientKeys::below("", entries.iter().copied())
    }

    #[test]
    fn connector_keys_override_role_keys_which_override_worker_keys() {
        let worker = keys(&[
            ("security.protocol", "SASL_SSL"),
            ("sasl.jaas.config", "worker"),
            ("ssl.truststore.location", "ca.pem"),
            ("group.id", "g"),
            ("producer.sasl.jaas.config", "producers"),
            ("producer.retry.backoff.ms", "7"),
            ("consumer.client.rack", "r"),
        ]);
        let own = keys(&[("ssl.truststore.certificates", "text"), ("retry.backoff.ms", "8")]);
        let expected = keys(&[
            ("security.protocol", "SASL_SSL"),
            ("sasl.jaas.config", "producers"),
            ("ssl.truststore.certificates", "text"),
            ("retry.backoff.ms", "8"),
        ]);
        assert_eq!(worker.of_role(Role::Producer).overridden(own), Ok(expected));
        assert_eq!(worker.of_role(Role::Admin), worker.security());
        assert!(!format!("{worker:?}").contains("producers"));
    }

    #[test]
    fn never_sends_the_workers_secret_to_a_connectors_endpoint() {
        let worker = keys(&[(oauth::ENDPOINT, "https://own"), (oauth::CLIENT_SECRET, "hush")]);
        let with = |url| worker.clone().overridden(keys(&[(oauth::ENDPOINT, url)]));
        assert_eq!(with("https://other").unwrap().get(oauth::CLIENT_SECRET), None);
        assert_eq!(with("https://own").unwrap().get(oauth::CLIENT_SECRET), Some("hush"));
        assert!(with("file:///token").is_err());
    }

    #[test]
    fn a_key_names_its_role() {
        assert_eq!(Role::of_key("admin.override.sasl.mechanism"), Some((Role::Admin, "sasl.mechanism")));
        assert_eq!(Role::of_key("consumer.client.rack"), Some((Role::Consumer, "client.rack")));
        assert_eq!(Role::of_key("topics.regex"), None);
    }
}
