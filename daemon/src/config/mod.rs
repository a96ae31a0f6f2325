//! The node's configuration. In ascending precedence: defaults, `LEVADA_DEFAULT_*`, files (`levada.toml`, or Apache
//! Kafka's `*.properties`), `LEVADA_*` and flags.
//!
//! `cli` calls [`Settings::resolve`] once, and `node` and its components read typed values from the result. All errors
//! are reported together.

mod broker;
mod environment;
mod file;
mod kafka_addresses;
mod kafka_keys;
pub(crate) mod key;
pub(crate) mod keys;
mod listener_keys;
mod protections;
mod redaction;
mod resolve;
mod settings;
pub(crate) mod suggest;
mod tiered_storage;
mod typed_key;

#[cfg(test)]
mod tests;

pub(crate) use broker::broker_keys;
pub(crate) use kafka_addresses::external_servers;
pub(crate) use key::{KeyDef, Table};
pub(crate) use keys::own_keys;
pub(crate) use redaction::{redacted, redacted_settings};
pub(crate) use resolve::ConfigFile;
pub use resolve::Inputs;
pub use settings::Settings;
pub(crate) use settings::Source;
pub(crate) use tiered_storage::{StoreLocation, allows_instance_metadata};
pub(crate) use typed_key::{Key, List, Prefix, Text};

/// The file of the working directory that is read if no other is named.
pub(crate) const USUAL_FILE: &str = "levada.toml";

/// Every known key, with Apache Kafka's unused keys last.
pub fn all_keys() -> Vec<KeyDef> {
    let mut keys = own_keys();
    keys.extend(broker_keys());
    keys.extend(kafka_keys::kafka_keys(&keys));
    keys
}
