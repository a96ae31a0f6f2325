//! Aiven's commonly used transforms, under their Java names.

mod extract_timestamp;
mod extract_topic;
mod filter_by_field_value;
mod hash;
mod key_to_value;
mod tombstone_handler;

use super::{Class, Part};
use extract_timestamp::ExtractTimestamp;
use extract_topic::ExtractTopic;
use filter_by_field_value::FilterByFieldValue;

/// Every class of this module.
pub(super) fn classes() -> Vec<Class> {
    vec![
        Class::of::<ExtractTimestamp>("io.aiven.kafka.connect.transforms.ExtractTimestamp$Key", Part::Key),
        Class::of::<ExtractTimestamp>("io.aiven.kafka.connect.transforms.ExtractTimestamp$Value", Part::Value),
        Class::of::<ExtractTopic>("io.aiven.kafka.connect.transforms.ExtractTopic$Key", Part::Key),
        Class::of::<ExtractTopic>("io.aiven.kafka.connect.transforms.ExtractTopic$Value", Part::Value),
        Class::of::<FilterByFieldValue>("io.aiven.kafka.connect.transforms.FilterByFieldValue$Key", Part::Key),
        Class::of::<FilterByFieldValue>("io.aiven.kafka.connect.transforms.FilterByFieldValue$Value", Part::Value),
        Class::of::<hash::Hash>("io.aiven.kafka.connect.transforms.Hash$Key", Part::Key),
        Class::of::<hash::Hash>("io.aiven.kafka.connect.transforms.Hash$Value", Part::Value),
        Class::whole::<key_to_value::KeyToValue>("io.aiven.kafka.connect.transforms.KeyToValue"),
        Class::whole::<tombstone_handler::TombstoneHandler>("io.aiven.kafka.connect.transforms.TombstoneHandler"),
    ]
}
