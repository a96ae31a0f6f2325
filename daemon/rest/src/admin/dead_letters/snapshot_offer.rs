//! Turns superseded change events into requests for incremental snapshots of their rows.

use super::{key_index, record, superseded::KeyOrder};
use crate::admin::Format;
use levada_connector_api::SchemaType;
use levada_kafka_wire::records::Record;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// With more keys than this in one table, the whole table is read.
const MAX_KEYS: usize = 1000;
/// If the condition for one row exceeds this many bytes, the whole table is read too.
const MAX_CONDITION: usize = 500;
/// Tables beyond this many are left out.
const MAX_TABLES: usize = 1000;

/// An incremental snapshot that brings rows up to date without resending their old events.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SnapshotOffer {
    /// The CDC source.
    pub connector: String,
    /// `schema.table`.
    pub table: String,
    /// Number of rows to read; `None` for the whole table.
    pub rows: Option<usize>,
    /// The body for `POST /v1/connectors/{connector}/snapshot`.
    pub request: Value,
}

/// One SQL condition for each row, by connector and table; `None` for the whole table.
#[derive(Default)]
pub(super) struct SnapshotOffers(BTreeMap<(String, String), Option<BTreeSet<String>>>);

impl SnapshotOffers {
    /// Notes the row of a change event, if one of the worker's CDC sources wrote it.
    pub(super) fn add_event(&mut self, format: &Format, letter: &Record, order: &KeyOrder) {
        let Some(topic) = record::origin(letter).map(|origin| origin.topic) else { return };
        let Some(source) = order.source_of(&topic) else { return };
        let value = format.json(&topic, letter.value.as_ref()).unwrap_or_default();
        let named = &key_index::payload(&value)["source"];
        let named =
            named["schema"].as_str().zip(named["table"].as_str()).map(|(schema, table)| format!("{schema}.{table}"));
        // The table may have been renamed since the event. Without the source's record, only the event or its topic names it.
        let by_topic = || Some(topic.strip_prefix(&source.prefix)?.strip_prefix('.')?.to_owned());
        let Some(table) = source.tables.get(&topic).cloned().or(named).or_else(by_topic) else { return };
        let key = format.json(&topic, letter.key.as_ref()).unwrap_or_default();
        let plain = match letter.key.as_ref().and_then(|key| format.schema(&topic, key)) {
            Some(schema) => schema
                .fields
                .iter()
                .all(|field| field.schema.kind != SchemaType::Bytes && is_plain(field.schema.name.as_deref())),
            None => key["schema"]["fields"].as_array().is_some_and(|fields| {
                fields.iter().all(|field| field["type"] != "bytes" && is_plain(field["name"].as_str()))
            }),
        };
        self.add(&source.name, &table, key_index::payload(&key).as_object().filter(|_| plain));
    }

    /// Adds a row. `key` is the row's record key, if its fields are known to hold the column values in their SQL form.
    fn add(&mut self, connector: &str, table: &str, key: Option<&Map<String, Value>>) {
        let name = (connector.to_owned(), table.to_owned());
        if self.0.len() >= MAX_TABLES && !self.0.contains_key(&name) {
            return;
        }
        let rows = self.0.entry(name).or_insert_with(|| Some(BTreeSet::new()));
        match (rows.as_mut(), key.and_then(condition)) {
            (Some(known), Some(row)) if known.len() < MAX_KEYS => _ = known.insert(row),
            _ => *rows = None,
        }
    }

    pub(super) fn list(&self) -> Vec<SnapshotOffer> {
        let offer = |((connector, table), rows): (&(String, String), &Option<BTreeSet<String>>)| {
            let pattern = literal_pattern(table);
            let mut request = json!({ "type": "incremental", "data-collections": [pattern] });
            if let Some(rows) = rows {
                let filter = rows.iter().map(String::as_str).collect::<Vec<_>>().join(" OR ");
                request["additional-conditions"] = json!([{ "data-collection": pattern, "filter": filter }]);
            }
            SnapshotOffer {
                connector: connector.clone(),
                table: table.clone(),
                rows: rows.as_ref().map(BTreeSet::len),
                request,
            }
        };
        self.0.iter().map(offer).collect()
    }
}

/// Whether a key field of this logical type can be compared in SQL as it is. Dates, decimals and similar types are
/// encoded, so they cannot.
fn is_plain(logical_type: Option<&str>) -> bool {
    matches!(logical_type, None | Some("io.debezium.data.Uuid" | "io.debezium.data.Enum"))
}

/// Snapshot requests name tables by regular expressions.
fn literal_pattern(table: &str) -> String {
    let escape = |c: char| (c.is_ascii_punctuation() && c != '_').then_some('\\').into_iter().chain([c]);
    table.chars().flat_map(escape).collect()
}

/// Anyone who may produce to the topic chooses these names and values, so both are quoted.
fn condition(key: &Map<String, Value>) -> Option<String> {
    let equals = |(column, value): (&String, &Value)| {
        let text = match value {
            Value::String(text) => text.clone(),
            Value::Number(number) if number.is_i64() => number.to_string(),
            _ => return None,
        };
        Some(format!("\"{}\" = E'{}'", column.replace('"', "\"\""), text.replace('\\', "\\\\").replace('\'', "''")))
    };
    let all = key.iter().map(equals).collect::<Option<Vec<_>>>()?.join(" AND ");
    (!all.is_empty() && all.len() <= MAX_CONDITION && !all.contains('\0')).then(|| format!("({all})"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_become_a_quoted_filter() {
        let mut offers = SnapshotOffers::default();
        for key in [json!({"id": 1, "a\"b": "it's \\"}), json!({"id": 2, "a\"b": ""}), json!({"id": 2, "a\"b": ""})] {
            offers.add("shop", "public.my_t$", key.as_object());
        }
        let [offer] = &offers.list()[..] else { panic!() };
        let filter = r#"("id" = E'1' AND "a""b" = E'it''s \\') OR ("id" = E'2' AND "a""b" = E'')"#;
        assert_eq!(offer.rows, Some(2));
        assert_eq!(
            offer.request["additional-conditions"],
            json!([{"data-collection": r"public\.my_t\$", "filter": filter}])
        );
    }

    #[test]
    fn the_whole_table_is_read_for_a_key_that_sql_cannot_name_or_for_too_many() {
        let mut offers = SnapshotOffers::default();
        offers.add("shop", "a.b", json!({"id": 1}).as_object());
        offers.add("shop", "a.b", None);
        offers.add("shop", "a.b", json!({"id": 2}).as_object());
        (0..=MAX_KEYS).for_each(|id| offers.add("shop", "a.c", json!({ "id": id }).as_object()));
        let list = offers.list();
        assert_eq!(list.len(), 2);
        assert!(list.iter().all(|offer| offer.rows.is_none() && offer.request.get("additional-conditions").is_none()));
    }
}
