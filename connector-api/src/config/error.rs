//! Configuration errors.

use crate::{ConnectorError, Diagnostic};
use std::fmt;

/// The error of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyError {
    /// Key.
    pub key: String,
    /// A message that names the value (never a secret) and the fix.
    pub message: String,
}

impl KeyError {
    /// An error of `key` in Kafka's format: the value, the key and the reason.
    pub fn invalid(key: &str, value: &str, reason: &str) -> Self {
        Self { key: key.to_owned(), message: format!("Invalid value {value} for configuration {key}: {reason}") }
    }

    /// The error for a missing required key, in Kafka's wording.
    pub fn missing(key: &str) -> Self {
        let message = format!("Missing required configuration \"{key}\" which has no default value.");
        Self { key: key.to_owned(), message }
    }
}

impl fmt::Display for KeyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

/// All errors of a configuration, in the order of the keys. Never empty.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct ConfigErrors(pub Vec<KeyError>);

impl fmt::Display for ConfigErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, error) in self.0.iter().enumerate() {
            if index > 0 {
                f.write_str("\n")?;
            }
            f.write_str(&error.message)?;
        }
        Ok(())
    }
}

impl From<ConfigErrors> for ConnectorError {
    fn from(errors: ConfigErrors) -> Self {
        Self::config(errors.to_string())
    }
}

impl From<KeyError> for Diagnostic {
    fn from(error: KeyError) -> Self {
        Self::note(error.message).with_key(error.key)
    }
}

impl From<Diagnostic> for KeyError {
    fn from(diagnostic: Diagnostic) -> Self {
        Self { message: diagnostic.to_string(), key: diagnostic.key.unwrap_or_else(|| "connector.class".to_owned()) }
    }
}
