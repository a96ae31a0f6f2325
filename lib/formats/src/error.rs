//! Errors of encoding and decoding.

use levada_connector_api::ConnectorError;
use std::fmt;

/// Result of this crate.
pub type Result<T, E = FormatError> = std::result::Result<T, E>;

/// Why a value can't be written or read.
#[derive(Debug, thiserror::Error)]
pub enum FormatError {
    /// This record does not fit the format or its file; others may.
    #[error("{0}")]
    Record(Reason),
    /// The configuration is invalid.
    #[error("{0}")]
    Config(String),
    /// The file is corrupt or an encoder failed, so nothing more can be written to it or read from it.
    #[error("{0}")]
    File(Reason),
}

/// The message of a [`FormatError`].
#[derive(Debug)]
pub struct Reason {
    text: Box<str>,
    /// Whether `text` begins with the name or path of a field.
    names_field: bool,
}

impl Reason {
    fn new(text: String, names_field: bool) -> Self {
        Self { text: text.into(), names_field }
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}{}", if self.names_field { "field " } else { "" }, self.text)
    }
}

impl FormatError {
    /// An error that affects only one record.
    pub fn record(text: impl Into<String>) -> Self {
        Self::Record(Reason::new(text.into(), false))
    }

    /// An error after which the file cannot be used.
    pub fn file(text: impl Into<String>) -> Self {
        Self::File(Reason::new(text.into(), false))
    }

    /// A record error about a field. `rest` follows the word "field", and begins with the field's name.
    pub(crate) fn of_field(rest: String) -> Self {
        Self::Record(Reason::new(rest, true))
    }

    /// Names `field` in a record error, unless the error already names a field nested in it.
    #[cold]
    pub(crate) fn in_field(self, field: &str) -> Self {
        match self {
            Self::Record(reason) if !reason.names_field => Self::of_field(format!("{field:?}: {reason}")),
            other => other,
        }
    }

    /// Prepends `field` to the path in a record or file error. Called from the innermost field outwards.
    #[cold]
    pub(crate) fn in_path(self, field: &str) -> Self {
        let nested = |Reason { text, names_field }| {
            Reason::new(format!("{field}{}{text}", if names_field { "." } else { ": " }), true)
        };
        match self {
            Self::Record(reason) => Self::Record(nested(reason)),
            Self::File(reason) => Self::File(nested(reason)),
            Self::Config(_) => self,
        }
    }
}

impl From<FormatError> for ConnectorError {
    fn from(error: FormatError) -> Self {
        match error {
            FormatError::Record(text) => Self::data(text.to_string()),
            FormatError::Config(text) => Self::config(text),
            FormatError::File(text) => Self::fatal(text.to_string()),
        }
    }
}
