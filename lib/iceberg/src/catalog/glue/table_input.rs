//! A table as Glue describes it: its parameters, and its columns in Hive's types for the console and Lake Formation. Pure.

use crate::{Field, TableMetadata, Type};
use serde_json::{Value as Json, json};
use std::collections::HashSet;

/// The metadata file of a Glue table; `None` unless it is an Iceberg table.
pub(super) fn metadata_location(table: &Json) -> Option<&str> {
    let parameters = &table["Parameters"];
    let is_iceberg = parameters["table_type"].as_str()?.eq_ignore_ascii_case("iceberg");
    parameters["metadata_location"].as_str().filter(|_| is_iceberg)
}

/// The `TableInput` that points to the metadata file at `location`. An update replaces the whole table, so the
/// parameters, description, owner and comments of the `existing` one, which may be null, are repeated.
pub(super) fn table_input(name: &str, metadata: &TableMetadata, location: &str, existing: &Json) -> Json {
    let mut parameters = Json::Object(existing["Parameters"].as_object().cloned().unwrap_or_default());
    if let Some(previous) = metadata_location(existing) {
        parameters["previous_metadata_location"] = previous.into();
    }
    parameters["table_type"] = "ICEBERG".into();
    parameters["metadata_location"] = location.into();
    let mut storage = json!({"Location": metadata.location, "Columns": columns(metadata, existing)});
    let paths = ["write.data.path", "write.metadata.path"];
    let others: Vec<_> = paths.iter().filter_map(|key| metadata.properties.get(*key)).collect();
    if !others.is_empty() {
        storage["AdditionalLocations"] = json!(others);
    }
    let mut input =
        json!({"Name": name, "TableType": "EXTERNAL_TABLE", "Parameters": parameters, "StorageDescriptor": storage});
    let description = metadata.properties.get("comment").map(String::as_str).or(existing["Description"].as_str());
    for (key, value) in [("Description", description), ("Owner", existing["Owner"].as_str())] {
        if let Some(value) = value {
            input[key] = value.into();
        }
    }
    input
}

/// The current columns, then those of earlier schemas, which permissions may still name.
fn columns(metadata: &TableMetadata, existing: &Json) -> Vec<Json> {
    let known = existing["StorageDescriptor"]["Columns"].as_array().map_or(&[][..], Vec::as_slice);
    let (mut names, mut columns) = (HashSet::new(), Vec::new());
    for schema in metadata.schemas_by_recency() {
        for field in schema.fields.iter().filter(|field| names.insert(field.name.as_str())) {
            let parameters = json!({
                "iceberg.field.id": field.id.to_string(),
                "iceberg.field.optional": (!field.required).to_string(),
                "iceberg.field.current": (schema.schema_id == metadata.current_schema_id).to_string(),
            });
            let mut column = json!({"Name": field.name, "Type": hive_type(&field.kind), "Parameters": parameters});
            let kept = || known.iter().find(|column| column["Name"] == field.name.as_str())?["Comment"].as_str();
            if let Some(comment) = field.doc.as_deref().or_else(kept) {
                // Glue accepts one line of 255 characters.
                column["Comment"] = comment.chars().filter(|c| !c.is_control()).take(255).collect::<String>().into();
            }
            columns.push(column);
        }
    }
    columns
}

fn hive_type(kind: &Type) -> String {
    match kind {
        Type::Long => "bigint".to_owned(),
        Type::Time | Type::Uuid => "string".to_owned(),
        Type::Timestamptz => "timestamp".to_owned(),
        Type::Fixed(_) => "binary".to_owned(),
        Type::Decimal { precision, scale } => format!("decimal({precision},{scale})"),
        Type::Struct(fields) => {
            let member = |field: &Field| format!("{}:{}", field.name, hive_type(&field.kind));
            format!("struct<{}>", fields.iter().map(member).collect::<Vec<_>>().join(","))
        }
        Type::List(element) => format!("array<{}>", hive_type(&element.kind)),
        Type::Map(key, value) => format!("map<{},{}>", hive_type(&key.kind), hive_type(&value.kind)),
        same => same.to_string(),
    }
}
