//! The stages at which a record can fail.

use std::fmt;

/// Where an error happened, under the names that go into error headers and logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// `poll`.
    TaskPoll,
    /// A transform.
    Transformation,
    /// Key converter.
    KeyConverter,
    /// Value converter.
    ValueConverter,
    /// Header converter.
    HeaderConverter,
    /// Appending to the log.
    KafkaProduce,
    /// `put`.
    TaskPut,
}

impl Stage {
    /// The converter's stage with this name; any other stage of a plugin is a transform.
    pub(crate) fn of_plugin(name: &str) -> Self {
        let converters = [Self::KeyConverter, Self::ValueConverter, Self::HeaderConverter];
        converters.into_iter().find(|stage| stage.name() == name).unwrap_or(Self::Transformation)
    }

    /// The key that names the stage's converter, if it has one.
    pub(crate) fn converter_key(self) -> Option<&'static str> {
        match self {
            Self::KeyConverter => Some("key.converter"),
            Self::ValueConverter => Some("value.converter"),
            Self::HeaderConverter => Some("header.converter"),
            _ => None,
        }
    }

    /// Connect's name.
    pub fn name(self) -> &'static str {
        match self {
            Self::TaskPoll => "TASK_POLL",
            Self::Transformation => "TRANSFORMATION",
            Self::KeyConverter => "KEY_CONVERTER",
            Self::ValueConverter => "VALUE_CONVERTER",
            Self::HeaderConverter => "HEADER_CONVERTER",
            Self::KafkaProduce => "KAFKA_PRODUCE",
            Self::TaskPut => "TASK_PUT",
        }
    }
}

impl fmt::Display for Stage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
