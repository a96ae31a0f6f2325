//! Builds the records of announcements, and the digests that show whether one is needed.

use super::numbers::Numbered;
use crate::{absent_key::improbable_key, fingerprint::of_text, naming::Naming};
use levada_connector_api::{Headers, Schema, SchemaType, SourceRecord, Value};
use levada_table_format::records::{ColumnDescription, Description, MaskKind, StoredSchema, TableAnnouncement};
use levada_table_sync::{
    Outline, OutlineColumn, Revision,
    history::{Announced, Entry, History, announcement_rules::former_columns},
};
use serde_json::json;
use std::sync::Arc;

/// What a plan says about its table. `history` supplies the numbers that the catalog no longer shows.
pub(super) fn of_outline(numbered: &Numbered, history: Option<&History>) -> TableAnnouncement {
    let outline = &numbered.outline;
    let identity = history.and_then(|history| history.identity.as_ref());
    let scanned = |name: &str| Some(identity?.columns.iter().find(|known| known.name == name)?.number);

    let mut numbers: Vec<_> = outline.columns.iter().filter_map(|column| column.number).collect();
    let mut describe = |column: &OutlineColumn| {
        let number = column.number.unwrap_or_else(|| {
            let unused = numbers.iter().max().map_or(1, |highest| highest + 1);
            let number = scanned(&column.name).filter(|number| !numbers.contains(number)).unwrap_or(unused);
            numbers.push(number);
            number
        });

        ColumnDescription {
            number,
            name: column.name.clone(),
            field: Some(column.field.clone()).filter(|field| *field != column.name),
            // A mask's result may not fit the column's own type.
            sql_type: if column.mask.is_some() { "text".to_owned() } else { column.sql_type.clone() },
            mask: column.mask,
            ..ColumnDescription::default()
        }
    };

    let mut description = Description {
        id: numbered.numbering.id,
        schema: outline.schema.clone(),
        name: outline.name.clone(),
        family: Some(outline.family),
        columns: outline.columns.iter().map(&mut describe).collect(),
        ..Description::default()
    };

    // A nullable key identifies no row, so sinks and views treat the table as one without a key.
    let row_key = outline.key_schema.iter().filter(|key| key.fields.iter().all(|field| !field.schema.optional));
    let key_fields = row_key.flat_map(|key| &key.fields);
    description.key = key_fields.filter_map(|field| Some(description.column_of(&field.name)?.number)).collect();

    TableAnnouncement { row: Arc::clone(&outline.row), description }
}

/// Names the table. A plan may still have a former name after the present one was announced, which must not undo the rename.
pub(super) fn add_name(description: &mut Description, entry: Entry<'_>, state: &Announced) {
    if description.qualified() == entry.name {
        description.named_topic.clone_from(&entry.history.named_topic);
    } else if let Some((schema, name)) = &state.name {
        description.schema.clone_from(schema);
        description.name.clone_from(name);
        description.named_topic.clone_from(&state.named_topic);
    }
}

/// Adds what scans have found. Only a stream that has reached them may say `repaired_until`, which adds the former fields.
pub(super) fn add_findings(
    description: &mut Description,
    history: &History,
    outline: &Outline,
    naming: &Naming,
    repaired_until: Option<Revision>,
) {
    description.is_archive = history.has_archive;
    description.reused_names.clone_from(&history.names.reused);

    let is_truncated = outline.columns.iter().any(|column| column.mask == Some(MaskKind::Truncation));
    description.hides_since_ms = history.hides_since_ms.or(history.first_masked_ms.filter(|_| is_truncated));

    // Two names may be adjusted to the same field.
    let former = repaired_until.map(|until| former_columns(history, outline, until)).unwrap_or_default();
    let is_used = |field: &String| outline.columns.iter().any(|column| column.field.eq_ignore_ascii_case(field));
    description.former_fields = former.iter().map(|name| naming.field(name)).filter(|field| !is_used(field)).collect();
}

/// The announcement of a table that is gone. No event follows it, so it has no columns.
pub(super) fn of_gone(entry: Entry<'_>, state: &Announced, successor: Option<String>) -> TableAnnouncement {
    let history = entry.history;
    let split = || entry.name.split_once('.').unwrap_or(("", entry.name));
    let (schema, name) = state.name.as_ref().map_or_else(split, |(schema, name)| (schema.as_str(), name.as_str()));

    let description = Description {
        id: state.numbering.as_ref().map(|numbering| numbering.id).or(history.findings.former_id).unwrap_or(0),
        schema: schema.to_owned(),
        name: name.to_owned(),
        named_topic: state.named_topic.clone(),
        reused_names: history.names.reused.clone(),
        hides_since_ms: history.hides_since_ms,
        is_gone: true,
        is_archive: history.has_archive,
        successor,
        ..Description::default()
    };

    TableAnnouncement { row: Arc::new(Schema::new(SchemaType::Struct)), description }
}

/// The digest of what a plan says.
pub(super) fn layout_digest(announcement: &TableAnnouncement) -> u64 {
    let Description { id, schema, name, named_topic, columns, key, .. } = &announcement.description;
    of_text(&json!([id, schema, name, named_topic, columns, key, StoredSchema::of(&announcement.row)]).to_string())
}

/// The digest of what scans have found.
pub(super) fn scan_digest(description: &Description) -> u64 {
    let Description { is_archive, former_fields, successor, reused_names, hides_since_ms, .. } = description;
    of_text(&json!([is_archive, former_fields, successor, reused_names, hides_since_ms]).to_string())
}

/// The digest of a table's row filter. No record may have it, because the literals can be values that a mask or an exclusion
/// hides, and a short one can be guessed from its hash (invariant 16).
pub(super) fn filter_digest(history: &History) -> Option<u64> {
    let filter = history.identity.as_ref()?.row_filter.as_ref()?;
    Some(of_text(&filter.condition.to_string()))
}

/// A record without a value, which deletes no row.
pub(super) fn tombstone(topic: Arc<str>, key_schema: Option<Arc<Schema>>, headers: Headers) -> SourceRecord {
    let mut record = SourceRecord { headers, ..SourceRecord::new(topic, Value::Null) };

    if let Some(key) = key_schema.as_ref().and_then(improbable_key) {
        record.key = key;
        record.key_schema = key_schema;
    }
    record
}
