//! The stages at which a record can fail.

use crate::unreadable_record::UnreadableRecord;
use levada_connector_api::TopicPartition;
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

    /// The record that has failed in this stage, if that is a converter's.
    pub(crate) fn unreadable_record(self, place: &TopicPartition, offset: i64) -> Option<UnreadableRecord> {
        let key = match self {
            Self::KeyConverter => "key.converter",
            Self::ValueConverter => "value.converter",
            Self::HeaderConverter => "header.converter",
            _ => return None,
        };

        let topic = place.topic.to_string();
        Some(UnreadableRecord { converter_key: key.to_owned(), topic, partition: place.partition, offset })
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
