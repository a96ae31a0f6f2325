//! Tells a mirroring source that it has the name of a removed one, whose rows its targets may still have.

use levada_connector_api::Config;

const KEY: &str = "levada.source.successor";

/// Adds that fact to a task's configuration.
pub fn mark_as_successor(config: &mut Config) {
    config.insert(KEY.to_owned(), "true".to_owned());
}

/// Whether a task without offsets must [assume that rows were sent](super::Copies::assume_sent_rows).
pub fn is_successor(config: &Config) -> bool {
    config.contains_key(KEY)
}
