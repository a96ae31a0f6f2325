//! The transforms that Apache Iceberg's sink ships, under their Java names.

mod copy_value;
mod debezium;
mod dms;
mod json_to_map;
mod kafka_metadata;
#[cfg(test)]
mod tests;

use super::Class;

/// The field with the metadata of a change.
const CDC_FIELD: &str = "_cdc";

/// Every class of this module.
pub(super) fn classes() -> Vec<Class> {
    vec![
        Class::whole::<copy_value::CopyValue>("org.apache.iceberg.connect.transforms.CopyValue"),
        Class::whole::<debezium::DebeziumTransform>("org.apache.iceberg.connect.transforms.DebeziumTransform"),
        Class::whole::<dms::DmsTransform>("org.apache.iceberg.connect.transforms.DmsTransform"),
        Class::whole::<json_to_map::JsonToMap>("org.apache.iceberg.connect.transforms.JsonToMapTransform"),
        Class::whole::<kafka_metadata::KafkaMetadata>("org.apache.iceberg.connect.transforms.KafkaMetadataTransform"),
    ]
}

/// Whether `name` is the former name of `class` in Tabular's sink, before that sink moved to Apache.
pub(super) fn is_former_name(name: &str, class: &str) -> bool {
    name.strip_prefix("io.tabular.iceberg.").is_some_and(|rest| class.strip_prefix("org.apache.iceberg.") == Some(rest))
}
