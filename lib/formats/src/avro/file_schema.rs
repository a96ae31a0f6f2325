//! The two ways in which a file's Avro schema differs from a converter's: unions and native types.

use super::{
    AS_ENUM, ENUM, FIXED_SIZE, LOGICAL_TYPE, MAX_DEPTH, UNION,
    schema::{is_avro_name, is_marked_enum},
};
use crate::{NativeType, native_type::NATIVE_TYPE};
use levada_connector_api::{Schema, SchemaType};
use serde_json::Value as Json;
use std::{collections::HashSet, sync::Arc};

/// The struct that stands for a `oneOf` of JSON Schema. Avro does not allow the names of its fields.
const ONE_OF: &str = "io.confluent.connect.json.OneOf";

/// Converts each Avro or JSON Schema union to an Avro union, or to a record if Avro cannot distinguish its branches.
/// The values are unchanged, because their fields are matched by position.
pub(super) fn with_valid_unions(schema: &Schema) -> Schema {
    let mut schema = schema.clone();
    fix_unions(&mut schema, 0);
    schema
}

fn fix_unions(schema: &mut Schema, depth: u32) {
    // The caller rejects deeper schemas.
    if depth > MAX_DEPTH {
        return;
    }
    let fields = schema.fields.iter_mut().map(|field| &mut field.schema);
    for inner in fields.chain(&mut schema.key_schema).chain(&mut schema.value_schema) {
        if matches!(inner.kind, SchemaType::Struct | SchemaType::Array | SchemaType::Map) {
            fix_unions(Arc::make_mut(inner), depth + 1);
        }
    }
    if schema.kind != SchemaType::Struct || !matches!(schema.name.as_deref(), Some(UNION | ONE_OF)) {
        return;
    }
    if !has_distinct_branches(schema) {
        let mut with_enums = schema.clone();
        for (index, field) in with_enums.fields.iter_mut().enumerate() {
            mark_enum(Arc::make_mut(&mut field.schema), index);
        }
        if has_distinct_branches(&with_enums) {
            *schema = with_enums;
        }
    }
    if has_distinct_branches(schema) {
        schema.name = Some(UNION.to_owned());
        return;
    }
    schema.name = Some(ONE_OF.to_owned());
    for (index, field) in schema.fields.iter_mut().enumerate() {
        field.name = format!("field_{index}");
    }
}

/// Makes the branch at `index` an Avro enum if it came from an enum. Elsewhere, files have strings for enums, but a union
/// can have only one string.
fn mark_enum(branch: &mut Schema, index: usize) {
    let prefixes = [ENUM, crate::typing::ENUM].map(|name| format!("{name}."));
    let keys = branch.parameters.keys();
    let symbols = keys.filter_map(|key| prefixes.iter().find_map(|prefix| key.strip_prefix(prefix.as_str())));
    let symbols: Vec<String> = symbols.map(str::to_owned).collect();
    if branch.kind != SchemaType::String || symbols.is_empty() || !symbols.iter().all(|symbol| is_avro_name(symbol)) {
        return;
    }
    // An enum of JSON Schema has no name.
    branch.parameters.entry(ENUM.to_owned()).or_insert_with(|| format!("Enum{index}"));
    branch.parameters.extend(symbols.into_iter().map(|symbol| (format!("{ENUM}.{symbol}"), symbol)));
    branch.parameters.insert(LOGICAL_TYPE.to_owned(), AS_ENUM.to_owned());
}

fn has_distinct_branches(union: &Schema) -> bool {
    let mut seen = HashSet::new();
    union.fields.len() > 1
        && union.fields.iter().all(|field| {
            let branch = &*field.schema;
            // Named types are identified by the last part of their names.
            let named = branch.kind == SchemaType::Struct || branch.parameters.contains_key(FIXED_SIZE);
            let enum_name = branch.parameters.get(ENUM).filter(|_| is_marked_enum(branch));
            let name = enum_name.or(branch.name.as_ref().filter(|_| named)).and_then(|name| name.rsplit('.').next());
            let kind = match branch.kind {
                SchemaType::Int8 | SchemaType::Int16 => SchemaType::Int32,
                kind => kind,
            };
            branch.name.as_deref() != Some(UNION) && seen.insert((kind, name))
        })
}

/// Turns the parameter of each [`NativeType`] into Avro's `logicalType`.
pub(super) fn declare_native_types(json: &mut Json) {
    match json {
        Json::Array(items) => items.iter_mut().for_each(declare_native_types),
        Json::Object(object) => {
            if let Some(Json::Object(parameters)) = object.get_mut("connect.parameters")
                && let Some(native) = parameters.get(NATIVE_TYPE).and_then(Json::as_str).and_then(NativeType::named)
            {
                parameters.shift_remove(NATIVE_TYPE);
                if parameters.is_empty() {
                    object.shift_remove("connect.parameters");
                }
                object.insert("logicalType".to_owned(), native.avro_name().into());
            }
            for part in ["type", "fields", "items", "values"] {
                object.get_mut(part).into_iter().for_each(declare_native_types);
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        Clock, FormatWriter, RecordReader, TimeUnit,
        avro::{AvroOptions, AvroReader, AvroWriter},
    };
    use levada_connector_api::Value;

    /// The schema in the header of a file with one value, and that value as it is read.
    fn written(schema: Schema, values: Vec<Value>) -> (Json, Value) {
        let schema = Arc::new(schema);
        let (mut writer, mut out) = (AvroWriter::new(AvroOptions::default()), Vec::new());
        writer.write(Some(&schema), &Value::structure(Arc::clone(&schema), values), &mut out).unwrap();
        writer.finish(&mut out).unwrap();
        let start = out.windows(7).position(|window| window == b"{\"type\"").unwrap();
        let header = serde_json::Deserializer::from_slice(&out[start..]).into_iter().next().unwrap().unwrap();
        (header, AvroReader::new(Box::new(std::io::Cursor::new(out))).unwrap().next().unwrap().unwrap().1)
    }

    #[test]
    fn a_one_of_is_a_union_unless_its_branches_have_one_type() {
        for (second, value, is_union) in
            [(SchemaType::Int64, Value::Int64(4), true), (SchemaType::String, Value::string("x"), false)]
        {
            let branch = |index, kind| (format!("{ONE_OF}.field.{index}"), Arc::new(Schema::new(kind).optional()));
            let one_of = Schema::structure([branch(0, SchemaType::String), branch(1, second)]);
            let one_of = Arc::new(one_of.named(ONE_OF).optional());
            let code = Value::structure(Arc::clone(&one_of), vec![Value::Null, value.clone()]);
            let (header, read) = written(Schema::structure([("code", one_of)]), vec![code]);
            let declared = &header["fields"][0]["type"];
            if is_union {
                assert_eq!(*declared, serde_json::json!(["null", "string", "long"]));
            } else {
                assert_eq!(declared[1]["fields"][1]["name"], "field_1");
            }
            let Value::Struct(row) = read else { panic!("{read:?}") };
            let Value::Struct(code) = &row.values[0] else { panic!("{row:?}") };
            assert_eq!(code.values, [Value::Null, value]);
        }
    }

    #[test]
    fn native_types_are_declared_inside_arrays_and_unions() {
        let time = Arc::new(NativeType::Timestamp(TimeUnit::Micros, Clock::Local).schema().optional());
        let row = Schema::structure([("times", Arc::new(Schema::array(time)))]);
        let (header, _) = written(row, vec![Value::Array(vec![Value::Int64(1)])]);
        let expected = serde_json::json!(["null", {"type": "long", "logicalType": "local-timestamp-micros"}]);
        assert_eq!(header["fields"][0]["type"]["items"], expected);
    }

    #[test]
    fn a_union_of_a_string_and_an_enum_stays_a_union() {
        let color = serde_json::json!({"type": "enum", "name": "Color", "symbols": ["BLUE", "RED"]});
        let text = serde_json::json!(["null", "string", color]).to_string();
        let avro = crate::avro::AvroSchema::parse(&text, &[], crate::avro::AvroMapping::default()).unwrap();
        let union = avro.connect().unwrap();
        for branches in [vec![Value::string("teal"), Value::Null], vec![Value::Null, Value::string("BLUE")]] {
            let value = Value::structure(Arc::clone(&union), branches.clone());
            let (header, read) = written(Schema::structure([("color", Arc::clone(&union))]), vec![value]);
            let declared = &header["fields"][0]["type"];
            assert_eq!((&declared[1], &declared[2]["symbols"]), (&"string".into(), &color["symbols"]), "{declared}");
            let Value::Struct(row) = read else { panic!("{read:?}") };
            let Value::Struct(found) = &row.values[0] else { panic!("{row:?}") };
            assert_eq!((found.schema.fields[1].name.as_str(), &found.values), ("Color", &branches));
        }
    }
}
