//! Builds a target and its descriptions for tests.

use crate::{Extent, FolderFormat, LogFolder};
use levada_connector_api::{Schema, SchemaType};
use levada_table_format::records::{ColumnDescription, Description, Descriptions, TableAnnouncement};
use std::sync::Arc;

/// A table whose key is the column with the number 1. Each column has its number, its name and its type.
pub(crate) fn table(columns: &[(i32, &str, &str)]) -> TableAnnouncement {
    let schema = |kind: &str| match kind {
        "int" => Schema::new(SchemaType::Int32),
        "long" => Schema::new(SchemaType::Int64),
        "decimal" => Schema::new(SchemaType::Bytes).named("org.apache.kafka.connect.data.Decimal"),
        _ => Schema::new(SchemaType::String),
    };
    let row = Schema::structure(columns.iter().map(|(_, name, kind)| (*name, Arc::new(schema(kind)))));

    let describe = |&(number, name, _): &(i32, &str, &str)| ColumnDescription {
        number,
        name: name.to_owned(),
        ..ColumnDescription::default()
    };
    let columns = columns.iter().map(describe).collect();

    let description = Description { id: 7, columns, key: vec![1], ..Description::default() };
    TableAnnouncement { row: Arc::new(row), description }
}

/// Stores the announcements at the offsets 0, 10, 20 and so on, and at as many seconds.
pub(crate) fn stored(announcements: impl IntoIterator<Item = TableAnnouncement>) -> Descriptions {
    let mut descriptions = Descriptions::default();
    for (announcement, offset) in announcements.into_iter().zip((0..).step_by(10)) {
        descriptions.push(descriptions.following(&announcement, offset, offset * 1000));
    }
    descriptions
}

/// A folder that has data.
pub(crate) fn folder(format: FolderFormat) -> LogFolder<'static> {
    LogFolder {
        path: "/lake/t",
        format,
        has_data: true,
        defers_failure: false,
        is_deferred: false,
        last_file: None,
        extent: Extent::Latest,
        label: "t",
    }
}
