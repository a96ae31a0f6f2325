//! Why a value can't be converted.

use levada_connector_api::ConnectorError;
use levada_formats::{FormatError, limits::LimitError};

/// A failed conversion: of the kind that Java reports as `DataException` or `SerializationException`, where trying again
/// does not help, or a retriable one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}{message}", place(.field))]
pub struct ConvertError {
    /// Lower-case text; holds no part of the record's data (invariant 12).
    pub message: String,
    /// Where in the value, as `order.items[2].price`; empty for the value itself.
    pub field: String,
    /// Whether the same conversion may succeed later, since what it needs does not answer now. The record must then be
    /// neither skipped nor failed.
    pub retriable: bool,
}

fn place(field: &str) -> String {
    if field.is_empty() { String::new() } else { format!("field {field}: ") }
}

impl ConvertError {
    /// An error with a text.
    pub fn new(message: impl Into<String>) -> Self {
        Self { message: message.into(), field: String::new(), retriable: false }
    }

    /// An error that may pass.
    pub fn retriable(message: impl Into<String>) -> Self {
        Self { retriable: true, ..Self::new(message) }
    }

    /// The same of a part of a value: a field's name, or `[2]` for an item. Called from the inside out.
    #[must_use]
    pub fn within(mut self, part: &str) -> Self {
        let dot = if self.field.is_empty() || self.field.starts_with('[') { "" } else { "." };
        self.field = format!("{part}{dot}{}", self.field);
        self
    }
}

impl From<FormatError> for ConvertError {
    fn from(error: FormatError) -> Self {
        Self::new(error.to_string())
    }
}

impl From<LimitError> for ConvertError {
    fn from(error: LimitError) -> Self {
        Self::new(error.to_string())
    }
}

impl From<ConvertError> for ConnectorError {
    fn from(error: ConvertError) -> Self {
        if error.retriable { Self::retriable(error.to_string()) } else { Self::data(error.to_string()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_names_the_field() {
        let error = ConvertError::new("no number").within("price").within("[2]").within("items").within("order");
        assert_eq!(error.to_string(), "field order.items[2].price: no number");
        assert_eq!(ConvertError::new("no JSON").to_string(), "no JSON");
    }
}
