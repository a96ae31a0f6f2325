//! The `schemaless.schema.*` keys: how a sink gives a schema to values that have none.

use levada_connector_api::config::{ConfigErrors, KeyError};
use levada_formats::Typing;

/// Where values without a schema get one from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TypingRule {
    /// They get none.
    None,
    /// A file with a JSON Schema.
    File(String),
    /// A file with a JSON Schema, which also validates each value.
    ValidatedFile(String),
    /// The records.
    Infer,
}

impl TypingRule {
    /// Of the keys `schemaless.schema.file` and `schemaless.schema.infer`.
    pub fn of_keys(file: Option<&str>, infer: bool) -> Self {
        match file.filter(|file| !file.is_empty()) {
            Some(file) => Self::File(file.to_owned()),
            None if infer => Self::Infer,
            None => Self::None,
        }
    }

    /// Applies `schemaless.schema.validate`, which matters only with a file.
    pub fn validating(self, validate: bool) -> Self {
        match self {
            Self::File(file) if validate => Self::ValidatedFile(file),
            other => other,
        }
    }

    /// What gives values a schema, if anything does.
    pub fn typing(&self) -> Result<Option<Typing>, ConfigErrors> {
        match self {
            Self::None => Ok(None),
            Self::Infer => Ok(Some(Typing::inferred())),
            Self::File(file) | Self::ValidatedFile(file) => Typing::of_file(file)
                .and_then(|typing| {
                    typing.validating(matches!(self, Self::ValidatedFile(_))).map_err(|error| error.to_string())
                })
                .map(Some)
                .map_err(|reason| ConfigErrors(vec![KeyError::invalid("schemaless.schema.file", file, &reason)])),
        }
    }
}
