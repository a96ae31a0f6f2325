//! Why a value can't be converted.

use levada_connector_api::ConnectorError;
use levada_formats::{FormatError, limits::LimitError};

/// A failed conversion. It is either permanent, like Java's `DataException` and `SerializationException`, or retriable.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}{message}{}", place(.field), reader(*.raw_converter))]
pub struct ConvertError {
    /// The message, in lower case. It contains no record data (invariant 12).
    pub message: String,
    /// Where in the value, as `order.items[2].price`; empty for the value itself.
    pub field: String,
    /// Whether the conversion may succeed later, because a service that it needs is unavailable. The record must then
    /// be neither skipped nor failed.
    pub retriable: bool,
    /// The class of a converter that takes these bytes without parsing them, which not every connector can use.
    pub raw_converter: Option<&'static str>,
}

fn reader(class: Option<&str>) -> String {
    class.map(|class| format!(", which {class} reads")).unwrap_or_default()
}

fn place(field: &str) -> String {
    if field.is_empty() { String::new() } else { format!("field {field}: ") }
}

impl ConvertError {
    /// A permanent error.
    pub fn new(message: impl Into<String>) -> Self {
        Self { message: message.into(), field: String::new(), retriable: false, raw_converter: None }
    }

    /// A transient error.
    pub fn retriable(message: impl Into<String>) -> Self {
        Self { retriable: true, ..Self::new(message) }
    }

    /// Prepends a field's name, or `[2]` for an item, to the error's path. Called from the innermost part outwards.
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
