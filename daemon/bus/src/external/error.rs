//! The error for client settings that cannot be used.

use super::Role;

/// An invalid client setting. The message starts with the key and contains no secret (invariant 12).
#[derive(Debug, thiserror::Error)]
pub enum SettingsError {
    /// A value, or a file that it names, is missing or malformed.
    #[error("{0}")]
    Invalid(String),
    /// The HTTP client for the OAuth token endpoint could not be created.
    #[error("sasl.jaas.config: {0}")]
    TokenClient(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// A setting with the prefix `producer.`, `consumer.` or `admin.` is invalid.
    #[error("{}.{source}", role.name())]
    OfRole {
        /// The role that the prefix names.
        role: Role,
        /// The error, whose key lacks the prefix.
        source: Box<SettingsError>,
    },
}

impl From<String> for SettingsError {
    fn from(message: String) -> Self {
        Self::Invalid(message)
    }
}
