//! The transforms that come with Debezium, under their Java names, and Levada's own for the same events.

mod by_logical_table_router;
mod change_rows;
mod envelope;
mod extract_changed_record_state;
mod extract_new_record_state;
mod field_reference;
mod header_to_value;
mod names;
mod outbox;
mod partition_routing;
mod plain_events;
mod scripting;
mod timezone_converter;

pub(super) use envelope::{ENVELOPE, operation};
pub(super) use extract_new_record_state::deletes_become_tombstones;

use super::Class;

pub(super) const UNWRAP: &str = "io.debezium.transforms.ExtractNewRecordState";

/// Every class of this module.
pub(super) fn classes() -> Vec<Class> {
    vec![
        Class::whole::<change_rows::ChangeRows>("ChangeRows"),
        Class::whole::<plain_events::PlainEvents>("PlainEvents"),
        Class::whole::<by_logical_table_router::ByLogicalTableRouter>("io.debezium.transforms.ByLogicalTableRouter"),
        Class::whole::<scripting::ContentBasedRouter>("io.debezium.transforms.ContentBasedRouter"),
        Class::whole::<extract_changed_record_state::ExtractChangedRecordState>(
            "io.debezium.transforms.ExtractChangedRecordState",
        ),
        Class::whole::<extract_new_record_state::ExtractNewRecordState>(UNWRAP),
        Class::whole::<scripting::Filter>("io.debezium.transforms.Filter"),
        Class::whole::<header_to_value::HeaderToValue>("io.debezium.transforms.HeaderToValue"),
        Class::whole::<timezone_converter::TimezoneConverter>("io.debezium.transforms.TimezoneConverter"),
        Class::whole::<outbox::EventRouter>("io.debezium.transforms.outbox.EventRouter"),
        Class::whole::<partition_routing::PartitionRouting>("io.debezium.transforms.partitions.PartitionRouting"),
    ]
}
