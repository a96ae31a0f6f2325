//! `column.propagate.source.type` and `datatype.propagate.source.type`: a column's database type in its schema.

use crate::datatype::{Kind, TypeRegistry, interval_precision, length_and_scale};
use levada_connector_api::Schema;

pub(super) const PREFIX: &str = "__debezium.source.column.";

/// Adds the parameters: type, length, scale and name of the column, as the JDBC driver names them.
pub(super) fn propagate(schema: &mut Schema, types: &TypeRegistry, column: &str, oid: u32, modifier: i32) {
    let Some(info) = types.get(oid) else { return };
    // Length and scale are those of the base type of arrays and domains.
    let (beneath, modifier) =
        types.root(oid, modifier).map_or((Some(info), modifier), |(root, _, modifier)| match root.kind {
            Kind::Array(element, _) => (types.get(element), modifier),
            _ => (Some(root), modifier),
        });
    let beneath = beneath.map_or("", |info| info.name.as_str());
    let (length, mut scale) = length_and_scale(beneath, modifier);
    let (mut common_length, common_scale) = common(beneath);
    if let (6, Some(digits)) = (common_scale, scale) {
        // A lower precision shortens the text by the missing digits, and precision 0 also by the decimal point.
        common_length -= if digits == 0 { 7 } else { 6 - digits };
    }
    if beneath == "interval" {
        scale = interval_precision(modifier);
    }
    let mut set = |key: &str, value: String| {
        schema.parameters.insert(format!("{PREFIX}{key}"), value);
    };
    set("type", info.name.to_ascii_uppercase());
    set("length", length.unwrap_or(common_length).to_string());
    set("scale", scale.unwrap_or(common_scale).to_string());
    set("name", column.to_owned());
}

/// The default length and scale of a type.
fn common(name: &str) -> (i32, i32) {
    match name {
        "bool" | "bit" | "char" => (1, 0),
        "int2" => (5, 0),
        "int4" | "oid" => (10, 0),
        "int8" => (19, 0),
        "float4" => (8, 8),
        "float8" => (17, 17),
        "numeric" => (131_089, 0),
        "date" => (13, 0),
        "time" => (15, 6),
        "timetz" => (21, 6),
        "timestamp" => (29, 6),
        "timestamptz" => (35, 6),
        "interval" => (49, 6),
        _ => (i32::MAX, 0),
    }
}
