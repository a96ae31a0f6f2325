//! A tombstone that deletes no row, and whose header has a table's row schema. Consumers of Debezium's events skip such a record.

use super::{header_text, headers::raw_header_text, text_header};
use crate::is_default;
use levada_connector_api::{Header, Headers, RawHeader, Schema, SchemaType};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, sync::Arc};

/// The name of the header.
pub const ANNOUNCEMENT_HEADER: &str = "__levada.schema";
/// Without a prefix, Connect's header converter would parse the JSON into maps and guess its types.
const PREFIX: &str = "v1:";

/// The header that announces a row schema. Defaults and documentation are left out.
pub fn announcement(row: &Schema) -> Header {
    text_header(
        ANNOUNCEMENT_HEADER,
        &format!("{PREFIX}{}", serde_json::to_string(&StoredSchema::of(row)).unwrap_or_default()),
    )
}

/// The row schema that a record announces, or `None` if the record is not an announcement.
pub fn announced_schema(headers: &Headers) -> Option<Result<Arc<Schema>, serde_json::Error>> {
    header_text(headers, ANNOUNCEMENT_HEADER).map(parse)
}

/// As [`announced_schema`], for a record in the log.
pub(super) fn raw_announced_schema(headers: &[RawHeader]) -> Option<Result<Arc<Schema>, serde_json::Error>> {
    raw_header_text(headers, ANNOUNCEMENT_HEADER).map(|text| parse(&text))
}

fn parse(text: &str) -> Result<Arc<Schema>, serde_json::Error> {
    serde_json::from_str(text.strip_prefix(PREFIX).unwrap_or(text)).map(StoredSchema::into_schema)
}

/// Whether a record of the log only announces a schema, and so is not a row.
pub fn is_announcement(headers: &[RawHeader]) -> bool {
    headers.iter().any(|header| header.key.as_str() == ANNOUNCEMENT_HEADER)
}

#[derive(Serialize, Deserialize, PartialEq)]
#[serde(remote = "SchemaType", rename_all = "lowercase")]
enum StoredType {
    Int8,
    Int16,
    Int32,
    Int64,
    Float32,
    Float64,
    Boolean,
    String,
    Bytes,
    Array,
    Map,
    Struct,
}

/// A schema without its defaults and documentation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredSchema {
    #[serde(rename = "type", with = "StoredType")]
    kind: SchemaType,
    #[serde(default, skip_serializing_if = "is_default")]
    optional: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    name: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    version: Option<i32>,
    #[serde(default, skip_serializing_if = "is_default")]
    parameters: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "is_default")]
    fields: Vec<(String, StoredSchema)>,
    #[serde(default, skip_serializing_if = "is_default")]
    keys: Option<Box<StoredSchema>>,
    #[serde(default, skip_serializing_if = "is_default")]
    values: Option<Box<StoredSchema>>,
}

impl StoredSchema {
    /// Copies a schema.
    pub fn of(schema: &Schema) -> Self {
        let part = |part: Option<&Schema>| part.map(|part| Box::new(Self::of(part)));
        Self {
            kind: schema.kind,
            optional: schema.optional,
            name: schema.name.clone(),
            version: schema.version,
            parameters: schema.parameters.clone(),
            fields: schema.fields.iter().map(|field| (field.name.clone(), Self::of(&field.schema))).collect(),
            keys: part(schema.key_schema.as_deref()),
            values: part(schema.value_schema.as_deref()),
        }
    }

    /// The schema that it was copied from.
    pub fn into_schema(self) -> Arc<Schema> {
        Arc::new(Schema {
            kind: self.kind,
            optional: self.optional,
            name: self.name,
            version: self.version,
            parameters: self.parameters,
            key_schema: self.keys.map(|keys| keys.into_schema()),
            value_schema: self.values.map(|values| values.into_schema()),
            ..Schema::structure(self.fields.into_iter().map(|(name, field)| (name, field.into_schema())))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::{
        description::{ColumnDescription, Description},
        resync::ResyncMark,
    };

    #[test]
    fn an_announcement_keeps_types_and_identities() {
        let text = Arc::new(Schema::new(SchemaType::String).optional().named("io.debezium.data.Json"));
        let mut row = Schema::structure([
            ("list", Arc::new(Schema::array(text.clone()))),
            ("_1", Arc::new(Schema::map(text.clone(), text))),
        ]);
        let column =
            ColumnDescription { number: 3, name: "1".into(), field: Some("_1".into()), ..ColumnDescription::default() };
        let description = Description { id: 7, columns: vec![column], dropped: vec![2], ..Description::default() };
        description.attach(&mut row);

        let headers = Headers::from(vec![announcement(&row), ResyncMark::Begin.header()]);
        let announced = announced_schema(&headers).unwrap().unwrap();
        assert_eq!(*announced, row);
        assert_eq!(Description::of(&announced).unwrap().unwrap().column_of("_1").unwrap().name, "1");
        assert_eq!(ResyncMark::of(&headers), Some(ResyncMark::Begin));
        assert!(announced_schema(&Headers::new()).is_none());
    }
}
