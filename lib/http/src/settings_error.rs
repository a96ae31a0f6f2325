//! The error for settings that cannot be used, with the configuration key that is at fault.

use levada_connector_api::{ConnectorError, config::ConfigErrors};
use std::fmt::Display;

/// Settings cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{error}")]
pub struct SettingsError {
    /// The configuration key that is at fault, if a single one is.
    pub key: Option<String>,
    #[source]
    error: ConnectorError,
}

impl SettingsError {
    /// The value of `key` is invalid.
    pub fn new(key: &str, reason: impl Display) -> Self {
        Self { key: Some(key.to_owned()), error: ConnectorError::config(format!("{key}: {reason}")) }
    }
}

impl From<ConnectorError> for SettingsError {
    fn from(error: ConnectorError) -> Self {
        Self { key: None, error }
    }
}

impl From<ConfigErrors> for SettingsError {
    fn from(errors: ConfigErrors) -> Self {
        ConnectorError::from(errors).into()
    }
}

impl From<SettingsError> for ConnectorError {
    fn from(error: SettingsError) -> Self {
        error.error
    }
}
