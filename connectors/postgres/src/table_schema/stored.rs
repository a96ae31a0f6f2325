//! A table schema as a source offset. Each table has its own source partition, `{"server": PREFIX, "relation":
//! NUMBER}`, which is written only when the table changes. The stream's offset thus stays small.

use super::{CatalogPart, SchemaColumn, TableSchema};
use levada_connector_api::{OffsetMap, SourceOffset, SourcePartition};
use serde_json::{Value, json};

/// The server and timeline that a position belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Origin {
    /// The server's identity.
    pub system: String,
    /// Its timeline.
    pub timeline: i64,
}

/// A table schema that was announced, or accepted silently.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StoredSchema {
    /// The schema.
    pub table_schema: TableSchema,
    /// The positions of the commit, and of the announcement within its transaction. Replayed announcements with an
    /// earlier position are ignored.
    pub at: (u64, u64),
    /// The server and timeline of these positions.
    pub of: Option<Origin>,
}

/// The partition of a table.
pub(crate) fn partition(prefix: &str, oid: u32) -> SourcePartition {
    OffsetMap::from_iter([
        ("server".to_owned(), Value::String(prefix.to_owned())),
        ("relation".to_owned(), Value::from(oid)),
    ])
}

impl StoredSchema {
    /// The stored form.
    pub(crate) fn to_offset(&self) -> SourceOffset {
        let table_schema = &self.table_schema;
        let column = |column: &SchemaColumn| {
            let part = column.catalog.as_ref();
            json!([
                part.map(|part| part.number),
                column.name,
                column.type_name,
                column.type_oid,
                column.modifier,
                part.map(|part| part.not_null),
                part.and_then(|part| part.default.as_deref()),
                part.is_some_and(|part| part.counts),
            ])
        };
        let text = |bytes: u8| char::from(bytes).to_string();
        let pairs = [
            ("schema", json!(table_schema.schema)),
            ("table", json!(table_schema.name)),
            ("identity", json!(text(table_schema.identity))),
            ("identity_columns", json!(table_schema.identity_columns)),
            ("key", json!(table_schema.key)),
            ("columns", Value::Array(table_schema.columns.iter().map(column).collect())),
            ("lsn_commit", json!(self.at.0 as i64)),
            ("lsn", json!(self.at.1 as i64)),
        ];
        let of = self.of.iter().flat_map(|of| [("system", json!(of.system)), ("timeline", json!(of.timeline))]);
        pairs.into_iter().chain(of).map(|(key, value)| (key.to_owned(), value)).collect()
    }

    /// Parses a stored offset. The error says why it is invalid.
    pub(crate) fn from_offset(offset: &SourceOffset) -> Result<Self, String> {
        let missing = |key: &str| format!("it has no `{key}`");
        let text = |key: &str| offset.get(key).and_then(Value::as_str).map(str::to_owned).ok_or_else(|| missing(key));
        let number = |key: &str| offset.get(key).and_then(Value::as_i64).map(|lsn| lsn as u64);
        let texts = |key: &str| -> Vec<String> {
            let values = offset.get(key).and_then(Value::as_array).map(Vec::as_slice).unwrap_or_default();
            values.iter().filter_map(|value| value.as_str().map(str::to_owned)).collect()
        };
        let columns = offset.get("columns").and_then(Value::as_array).ok_or_else(|| missing("columns"))?;
        let table_schema = TableSchema {
            schema: text("schema")?,
            name: text("table")?,
            identity: text("identity")?.bytes().next().unwrap_or(b'd'),
            identity_columns: texts("identity_columns"),
            key: texts("key"),
            columns: columns.iter().map(column).collect::<Option<_>>().ok_or("its `columns` can't be read")?,
        };
        let timeline = offset.get("timeline").and_then(Value::as_i64);
        let of = text("system").ok().zip(timeline).map(|(system, timeline)| Origin { system, timeline });
        Ok(Self { table_schema, at: (number("lsn_commit").unwrap_or(0), number("lsn").unwrap_or(0)), of })
    }
}

fn column(value: &Value) -> Option<SchemaColumn> {
    let part = |index: usize| value.get(index);
    let number = part(0)?.as_i64().and_then(|number| i16::try_from(number).ok());
    let catalog = number.map(|number| CatalogPart {
        number,
        not_null: part(5).and_then(Value::as_bool).unwrap_or(false),
        default: part(6).and_then(Value::as_str).map(str::to_owned),
        counts: part(7).and_then(Value::as_bool).unwrap_or(false),
    });
    Some(SchemaColumn {
        name: part(1)?.as_str()?.to_owned(),
        type_name: part(2)?.as_str()?.to_owned(),
        type_oid: u32::try_from(part(3)?.as_u64()?).ok()?,
        modifier: i32::try_from(part(4)?.as_i64()?).ok()?,
        catalog,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_schema_round_trips() {
        let catalog = CatalogPart { number: 7, not_null: true, default: Some("'x'".to_owned()), counts: true };
        let known = SchemaColumn {
            name: "a \"b\"".to_owned(),
            type_oid: 1700,
            modifier: 655_366,
            type_name: "numeric".to_owned(),
            catalog: Some(catalog),
        };
        assert_eq!(known.type_text(), "numeric(10,2)");
        let unknown = SchemaColumn { catalog: None, modifier: -1, ..known.clone() };
        let table_schema = TableSchema {
            schema: "s".to_owned(),
            name: "t".to_owned(),
            identity: b'i',
            identity_columns: vec!["a".to_owned()],
            key: Vec::new(),
            columns: vec![known, unknown],
        };
        let of = Some(Origin { system: "7".to_owned(), timeline: 2 });
        let reported = StoredSchema { table_schema, at: (u64::MAX - 1, 5), of };
        let old = StoredSchema { of: None, ..reported.clone() };
        assert_eq!(StoredSchema::from_offset(&old.to_offset()).unwrap(), old);
        assert_eq!(StoredSchema::from_offset(&reported.to_offset()).unwrap(), reported);
        assert!(StoredSchema::from_offset(&OffsetMap::new()).is_err());
        let print = reported.table_schema.fingerprint(5);
        assert_eq!(print.len(), 16);
        assert_ne!(print, reported.table_schema.fingerprint(6));
        assert_eq!(print, TableSchema { ..reported.table_schema.clone() }.fingerprint(5));
    }
}
