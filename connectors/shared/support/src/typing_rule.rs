//! The `schemaless.schema.*` keys: how a sink gives a schema to values that have none.

use levada_connector_api::{
    ConnectorError, SinkRecord,
    block::RecordRef,
    config::{ConfigErrors, KeyError},
};
use levada_formats::typing::{Given, Times};

/// How values without a schema get one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TypingRule {
    /// They get none.
    None,
    /// A file with a JSON Schema.
    File(String, Times),
    /// A file with a JSON Schema, which also validates each value.
    ValidatedFile(String, Times),
    /// It is inferred from the records.
    Infer,
    /// It is inferred as `preset=json` does: flat, with times and JSON columns.
    Preset,
}

impl TypingRule {
    /// Reads `schemaless.schema.file`, `schemaless.schema.times` and `schemaless.schema.infer`.
    pub fn of_keys(file: Option<&str>, times: Times, infer: bool) -> Self {
        match file.filter(|file| !file.is_empty()) {
            Some(file) => Self::File(file.to_owned(), times),
            None if infer => Self::Infer,
            None => Self::None,
        }
    }

    /// Applies `preset=json`, over which a schema file wins.
    pub fn with_preset(self, is_selected: bool) -> Self {
        match self {
            Self::None | Self::Infer if is_selected => Self::Preset,
            other => other,
        }
    }

    /// Applies `schemaless.schema.validate`, which needs a file.
    pub fn validating(self, validate: bool) -> Self {
        match self {
            Self::File(file, times) if validate => Self::ValidatedFile(file, times),
            _ if validate => Self::ValidatedFile(String::new(), Times::Exact),
            other => other,
        }
    }

    /// Fails if validation is on and would skip one of `records`, because its converter has given it a schema.
    pub fn check_applies(&self, records: &[SinkRecord]) -> levada_connector_api::Result<()> {
        records.iter().try_for_each(|record| self.check_applies_to(record.into()))
    }

    /// Like [`Self::check_applies`], for one record.
    #[inline]
    pub fn check_applies_to(&self, record: RecordRef<'_>) -> levada_connector_api::Result<()> {
        if matches!(self, Self::ValidatedFile(..)) && record.value_schema().is_some() && !record.value().is_null() {
            return Err(ConnectorError::config(
                "schemaless.schema.validate only checks values without a schema: use JsonConverter with schemas.enable=false, or \
                 JsonSchemaConverter with json.fail.invalid.schema=true instead of this key",
            ));
        }
        Ok(())
    }

    /// Reads the schema file, if one is configured.
    pub fn given(&self) -> Result<Option<Given>, ConfigErrors> {
        match self {
            Self::None | Self::Infer | Self::Preset => Ok(None),
            Self::ValidatedFile(file, _) if file.is_empty() => Err(ConfigErrors(vec![KeyError::invalid(
                "schemaless.schema.validate",
                "true",
                "it needs schemaless.schema.file",
            )])),
            Self::File(file, times) | Self::ValidatedFile(file, times) => Given::of_file(file, *times)
                .and_then(|typing| {
                    typing.validating(matches!(self, Self::ValidatedFile(..))).map_err(|error| error.to_string())
                })
                .map(Some)
                .map_err(|reason| ConfigErrors(vec![KeyError::invalid("schemaless.schema.file", file, &reason)])),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn validation_without_a_file_is_an_error() {
        assert!(TypingRule::of_keys(None, Times::Exact, true).validating(true).given().is_err());
        assert!(TypingRule::of_keys(None, Times::Exact, true).validating(false).given().is_ok());
    }
}
