//! Messages that Connect's schemas cannot describe, as JSON, in both directions.
//!
//! `google.protobuf.Struct`, `Value` and `ListValue` are the JSON that they stand for. Any other message is an object with its
//! field names, in which bytes are base64 and an enum is its symbol. The parsers of Protobuf and JSON have limited the depth.

use crate::{ConvertError, json::read::narrowed};
use base64::{Engine, engine::general_purpose::STANDARD};
use levada_connector_api::java_text::Double;
use levada_formats::{
    embedded_json::{float_of, json_type},
    limits::ValueCount,
};
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MapKey, MessageDescriptor, ReflectMessage, Value as Proto};
use serde_json::{Map, Value as Json};
use std::collections::HashMap;

type Result<T> = std::result::Result<T, ConvertError>;

const VALUE: &str = "google.protobuf.Value";
/// The integers that a double holds exactly.
const MAX_EXACT: u64 = 1 << 53;
/// The cost of a JSON object member, besides its name. It uses the memory of several Connect values.
const MEMBER_VALUES: usize = 4;

/// Whether a message stands for arbitrary JSON.
pub(super) fn is_free_form(message: &MessageDescriptor) -> bool {
    message.full_name() == VALUE || container_field(message).is_some()
}

/// The only field of `Struct` or `ListValue`.
fn container_field(message: &MessageDescriptor) -> Option<FieldDescriptor> {
    matches!(message.full_name(), "google.protobuf.Struct" | "google.protobuf.ListValue")
        .then(|| message.get_field(1))?
}

pub(super) fn of_message(message: &DynamicMessage, count: &ValueCount) -> Result<Json> {
    let descriptor = message.descriptor();
    if let Some(field) = container_field(&descriptor) {
        return of_value(&message.get_field(&field), &field.kind(), count);
    }
    if descriptor.full_name() == VALUE {
        return match message.fields().next() {
            None | Some((_, Proto::EnumNumber(_))) => Ok(Json::Null),
            Some((_, Proto::F64(number))) if number.fract() == 0.0 && number.abs() <= MAX_EXACT as f64 => {
                Ok((*number as i64).into())
            }
            Some((field, value)) => of_value(value, &field.kind(), count),
        };
    }
    count.add_struct(descriptor.fields().map(|field| MEMBER_VALUES + field.name().len() / 32).sum())?;
    let member = |field: FieldDescriptor| {
        let is_unset = field.supports_presence() && !message.has_field(&field);
        let json = if is_unset { Json::Null } else { of_value(&message.get_field(&field), &field.kind(), count)? };
        Ok((field.name().to_owned(), json))
    };
    descriptor.fields().map(member).collect()
}

fn of_value(value: &Proto, kind: &Kind, count: &ValueCount) -> Result<Json> {
    Ok(match value {
        Proto::Bool(truth) => (*truth).into(),
        Proto::I32(number) => (*number).into(),
        Proto::I64(number) => (*number).into(),
        Proto::U32(number) => (*number).into(),
        Proto::U64(number) => (*number).into(),
        Proto::F32(number) if number.is_finite() => (*number).into(),
        Proto::F64(number) if number.is_finite() => (*number).into(),
        Proto::F32(number) => Double(f64::from(*number)).to_string().into(),
        Proto::F64(number) => Double(*number).to_string().into(),
        Proto::String(text) => text.as_str().into(),
        Proto::Bytes(bytes) => STANDARD.encode(bytes).into(),
        Proto::EnumNumber(number) => {
            let symbol = kind.as_enum().and_then(|symbols| symbols.get_value(*number));
            symbol.map_or_else(|| (*number).into(), |symbol| symbol.name().into())
        }
        Proto::Message(message) => of_message(message, count)?,
        Proto::List(items) => items.iter().map(|item| of_value(item, kind, count)).collect::<Result<_>>()?,
        Proto::Map(entries) => {
            let kind = kind.as_message().map_or_else(|| kind.clone(), |entry| entry.map_entry_value_field().kind());
            // The same record must give the same text each time.
            let mut entries: Vec<_> = entries.iter().collect();
            entries.sort_by_key(|(key, _)| *key);
            let entry = |(key, value): (&MapKey, &Proto)| {
                let key = match of_value(&key.clone().into(), &kind, count)? {
                    Json::String(text) => text,
                    other => other.to_string(),
                };
                Ok((key, of_value(value, &kind, count)?))
            };
            entries.into_iter().map(entry).collect::<Result<_>>()?
        }
    })
}

pub(super) fn to_message(descriptor: &MessageDescriptor, json: &Json) -> Result<DynamicMessage> {
    let mut message = DynamicMessage::new(descriptor.clone());
    if let Some(field) = container_field(descriptor) {
        set(&mut message, &field, json)?;
    } else if descriptor.full_name() == VALUE {
        let (name, json) = match json {
            Json::Null => ("null_value", &Json::from(0)),
            Json::Bool(_) => ("bool_value", json),
            Json::Number(_) => ("number_value", json),
            Json::String(_) => ("string_value", json),
            Json::Array(_) => ("list_value", json),
            Json::Object(_) => ("struct_value", json),
        };
        set(&mut message, &descriptor.get_field_by_name(name).ok_or_else(|| misfit(json, VALUE))?, json)?;
    } else {
        let members = json.as_object().ok_or_else(|| misfit(json, descriptor.full_name()))?;
        for (name, json) in members.iter().filter(|(_, json)| !json.is_null()) {
            let field =
                descriptor.get_field_by_name(name).ok_or_else(|| ConvertError::new("the message has no such field"));
            field.and_then(|field| set(&mut message, &field, json)).map_err(|error| error.within(name))?;
        }
    }
    Ok(message)
}

fn set(message: &mut DynamicMessage, field: &FieldDescriptor, json: &Json) -> Result<()> {
    if let Some(oneof) = field.containing_oneof().filter(|oneof| oneof.fields().any(|other| message.has_field(&other)))
    {
        return Err(ConvertError::new(format!("another field of the oneof {} has a value too", oneof.name())));
    }
    let kind = field.kind();
    let value = match (json, &kind) {
        (Json::Object(members), Kind::Message(entry)) if field.is_map() => Proto::Map(to_map(entry, members)?),
        (Json::Array(items), _) if field.is_list() => {
            Proto::List(items.iter().map(|item| to_value(&kind, item)).collect::<Result<_>>()?)
        }
        _ if field.is_map() || field.is_list() => return Err(misfit(json, field.full_name())),
        _ => to_value(&kind, json)?,
    };
    // The library's error would show the value (invariant 12).
    message.try_set_field(field, value).map_err(|_| misfit(json, field.full_name()))
}

fn to_map(entry: &MessageDescriptor, members: &Map<String, Json>) -> Result<HashMap<MapKey, Proto>> {
    let (keys, values) = (entry.map_entry_key_field().kind(), entry.map_entry_value_field().kind());
    let pair = |(name, json): (&String, &Json)| {
        let key = serde_json::from_str(name)
            .ok()
            .filter(|_| keys != Kind::String)
            .unwrap_or_else(|| Json::from(name.as_str()));
        let key = to_value(&keys, &key)?.into_map_key().ok_or_else(|| misfit(&key, "map key"))?;
        Ok((key, to_value(&values, json)?))
    };
    members.iter().map(pair).collect()
}

fn to_value(kind: &Kind, json: &Json) -> Result<Proto> {
    let int32 = || i32::try_from(json.as_i64()?).ok();
    let value = match kind {
        Kind::Message(descriptor) => Some(Proto::Message(to_message(descriptor, json)?)),
        Kind::Enum(symbols) => {
            let by_name = json.as_str().and_then(|name| symbols.get_value_by_name(name));
            by_name.map(|symbol| symbol.number()).or_else(int32).map(Proto::EnumNumber)
        }
        Kind::Bool => json.as_bool().map(Proto::Bool),
        Kind::String => json.as_str().map(|text| Proto::String(text.to_owned())),
        Kind::Bytes => {
            json.as_str().and_then(|text| STANDARD.decode(text).ok()).map(|bytes| Proto::Bytes(bytes.into()))
        }
        Kind::Float => float_of(json).and_then(narrowed).map(Proto::F32),
        // A larger integer would be rounded.
        Kind::Double => float_of(json)
            .filter(|_| json.as_i64().is_none_or(|number| number.unsigned_abs() <= MAX_EXACT))
            .map(Proto::F64),
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => int32().map(Proto::I32),
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => json.as_i64().map(Proto::I64),
        Kind::Uint32 | Kind::Fixed32 => json.as_u64().and_then(|number| number.try_into().ok()).map(Proto::U32),
        Kind::Uint64 | Kind::Fixed64 => json.as_u64().map(Proto::U64),
    };
    value.ok_or_else(|| misfit(json, &format!("{kind:?}")))
}

fn misfit(json: &Json, wanted: &str) -> ConvertError {
    ConvertError::new(format!("a JSON {} does not fit the Protobuf type {wanted}", json_type(json)))
}
