//! Confluent's commonly used transforms, under their Java names. They follow Confluent's documentation: the originals are not
//! open source, so there are no golden cases.

mod drop;
mod extract_topic;
mod filter;
#[cfg(test)]
mod tests;
mod tombstone_handler;

pub(crate) use tombstone_handler::{OnTombstone, handle_tombstone};

use super::{Class, Part};

/// Every class of this module.
pub(super) fn classes() -> Vec<Class> {
    vec![
        Class::of::<drop::DropPart>("io.confluent.connect.transforms.Drop$Key", Part::Key),
        Class::of::<drop::DropPart>("io.confluent.connect.transforms.Drop$Value", Part::Value),
        Class::whole::<extract_topic::FromHeader>("io.confluent.connect.transforms.ExtractTopic$Header"),
        Class::of::<extract_topic::FromPart>("io.confluent.connect.transforms.ExtractTopic$Key", Part::Key),
        Class::of::<extract_topic::FromPart>("io.confluent.connect.transforms.ExtractTopic$Value", Part::Value),
        Class::of::<filter::Filter>("io.confluent.connect.transforms.Filter$Key", Part::Key),
        Class::of::<filter::Filter>("io.confluent.connect.transforms.Filter$Value", Part::Value),
        Class::whole::<tombstone_handler::TombstoneHandler>("io.confluent.connect.transforms.TombstoneHandler"),
    ]
}
