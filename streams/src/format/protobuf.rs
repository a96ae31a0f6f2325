//! Protobuf messages to and from JSON. Unlike in Protobuf's own JSON form, fields keep their names and 64-bit integers are numbers.

use super::{FormatError, decimal, float};
use base64::{Engine, prelude::BASE64_STANDARD};
use prost_reflect::{
    DescriptorPool, DynamicMessage, FieldDescriptor, FileDescriptor, Kind, MapKey, MessageDescriptor, ReflectMessage,
    Value,
    prost::{Message, encoding::decode_varint},
    prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorProto, field_descriptor_proto::Type},
};
use serde_json::Value as Json;

const DECIMAL: &str = "confluent.type.Decimal";
const TIMESTAMP: &str = "google.protobuf.Timestamp";
/// This file only defines options.
const META: &str = "confluent/meta.proto";

/// A file with one message: its name, package, message and fields.
type BuiltIn = (&'static str, &'static str, &'static str, &'static [(&'static str, Type)]);

/// The files that Connect's logical types use and that registries do not list as references.
const BUILT_IN: [BuiltIn; 3] = [
    (
        "confluent/type/decimal.proto",
        "confluent.type",
        "Decimal",
        &[("value", Type::Bytes), ("precision", Type::Uint32), ("scale", Type::Int32)],
    ),
    (
        "google/type/date.proto",
        "google.type",
        "Date",
        &[("year", Type::Int32), ("month", Type::Int32), ("day", Type::Int32)],
    ),
    (
        "google/type/timeofday.proto",
        "google.type",
        "TimeOfDay",
        &[("hours", Type::Int32), ("minutes", Type::Int32), ("seconds", Type::Int32), ("nanos", Type::Int32)],
    ),
];

/// One registered file.
pub(super) struct Protobuf(FileDescriptor);

impl Protobuf {
    /// Takes descriptors in Base64, as a registry returns them with `format=serialized`.
    pub(super) fn new(schema: &str, references: &[(String, String)]) -> Result<Self, FormatError> {
        const NAME: &str = "registered schema";
        let mut files = Vec::new();
        let mut pool = DescriptorPool::global();
        for (name, text) in references.iter().map(|(name, text)| (name.as_str(), text.as_str())).chain([(NAME, schema)])
        {
            let mut file = FileDescriptorProto::decode(&*BASE64_STANDARD.decode(text).map_err(FormatError::invalid)?)
                .map_err(FormatError::invalid)?;
            if file.public_dependency.is_empty() {
                file.dependency.retain(|name| name != META);
            }
            if pool.get_file_by_name(name).is_none() {
                files.push(FileDescriptorProto { name: Some(name.to_owned()), ..file });
            }
        }
        let missing = BUILT_IN.iter().filter(|(name, ..)| references.iter().all(|(known, _)| known != name));
        files.extend(missing.map(|(name, package, message, fields)| built_in(name, package, message, fields)));
        pool.add_file_descriptor_protos(files).map_err(FormatError::invalid)?;
        pool.get_file_by_name(NAME).map(Self).ok_or_else(|| FormatError::invalid("it has no file"))
    }

    /// `data` begins with the path of the message within the file.
    pub(super) fn read(&self, mut data: &[u8]) -> Result<Json, FormatError> {
        // Zigzag encoding of numbers that are not negative.
        let mut number = || decode_varint(&mut data).map(|number| (number / 2) as usize).map_err(FormatError::invalid);
        let depth = number()?;
        let mut message = self.0.messages().nth(if depth == 0 { 0 } else { number()? });
        for _ in 1..depth {
            let index = number()?;
            message = message.and_then(|outer| outer.child_messages().nth(index));
        }
        let message = message.ok_or_else(|| FormatError::invalid("its schema has no such message"))?;
        message_to_json(&DynamicMessage::decode(message, data).map_err(FormatError::invalid)?)
    }

    pub(super) fn write(&self, json: &Json, out: &mut Vec<u8>) -> Result<(), FormatError> {
        let message = self
            .0
            .messages()
            .next()
            .ok_or_else(|| FormatError::Fatal("the Protobuf schema has no message".to_owned()))?;
        out.push(0);
        to_message(message, json)?.encode(out).map_err(FormatError::invalid)
    }
}

fn built_in(name: &str, package: &str, message: &str, fields: &[(&str, Type)]) -> FileDescriptorProto {
    let field = |((name, kind), number): (&(&str, Type), i32)| FieldDescriptorProto {
        name: Some((*name).to_owned()),
        number: Some(number),
        r#type: Some((*kind).into()),
        ..FieldDescriptorProto::default()
    };
    let message = DescriptorProto {
        name: Some(message.to_owned()),
        field: fields.iter().zip(1..).map(field).collect(),
        ..DescriptorProto::default()
    };
    let (name, package, syntax) = (Some(name.to_owned()), Some(package.to_owned()), Some("proto3".to_owned()));
    FileDescriptorProto { name, package, syntax, message_type: vec![message], ..FileDescriptorProto::default() }
}

/// The only field of a wrapper type such as `google.protobuf.Int64Value`.
fn wrapped(message: &MessageDescriptor) -> Option<FieldDescriptor> {
    message.get_field(1).filter(|_| message.parent_file().name() == "google/protobuf/wrappers.proto")
}

/// The decoder has bounded the depth.
fn message_to_json(message: &DynamicMessage) -> Result<Json, FormatError> {
    let descriptor = message.descriptor();
    if let Some(field) = wrapped(&descriptor) {
        return to_json(&field.kind(), &message.get_field(&field));
    }
    let named = |name| message.get_field_by_name(name);
    let number =
        |name| named(name).and_then(|value| value.as_i64().or(value.as_i32().map(i64::from))).unwrap_or_default();
    match descriptor.full_name() {
        TIMESTAMP => {
            return Ok(number("seconds").saturating_mul(1000).saturating_add(number("nanos") / 1_000_000).into());
        }
        name if name == DECIMAL || descriptor.name() == "VariableScaleDecimal" => {
            let unscaled = named("value").and_then(|value| value.as_bytes().cloned()).unwrap_or_default();
            return Ok(decimal::to_text(&unscaled, number("scale"))?.into());
        }
        _ => {}
    }
    let member = |field: FieldDescriptor| {
        let is_null = field.supports_presence() && !message.has_field(&field);
        Ok((
            field.name().to_owned(),
            if is_null { Json::Null } else { to_json(&field.kind(), &message.get_field(&field))? },
        ))
    };
    descriptor.fields().map(member).collect::<Result<_, FormatError>>().map(Json::Object)
}

fn to_json(kind: &Kind, value: &Value) -> Result<Json, FormatError> {
    Ok(match value {
        Value::Bool(value) => (*value).into(),
        Value::I32(value) => (*value).into(),
        Value::I64(value) => (*value).into(),
        Value::U32(value) => (*value).into(),
        Value::U64(value) => (*value).into(),
        Value::F32(value) => float::from_f32(*value),
        Value::F64(value) => float::from_f64(*value),
        Value::String(text) => text.as_str().into(),
        Value::Bytes(bytes) => BASE64_STANDARD.encode(bytes).into(),
        Value::EnumNumber(number) => kind
            .as_enum()
            .and_then(|symbols| symbols.get_value(*number))
            .map_or((*number).into(), |symbol| symbol.name().into()),
        Value::Message(message) => message_to_json(message)?,
        Value::List(items) => items.iter().map(|item| to_json(kind, item)).collect::<Result<_, _>>()?,
        Value::Map(entries) => {
            let kind = kind.as_message().map_or(Kind::String, |entry| entry.map_entry_value_field().kind());
            let entry = |(key, value): (&MapKey, &Value)| {
                let key = to_json(&Kind::String, &key.clone().into())?;
                Ok((key.as_str().map_or_else(|| key.to_string(), str::to_owned), to_json(&kind, value)?))
            };
            let mut entries = entries.iter().map(entry).collect::<Result<serde_json::Map<_, _>, FormatError>>()?;
            entries.sort_keys();
            Json::Object(entries)
        }
    })
}

fn misfit(json: &Json) -> FormatError {
    FormatError::Invalid(format!("{:.50} does not fit its Protobuf type", json.to_string()))
}

/// The depth is that of `json`, which its parser bounds.
fn to_message(descriptor: MessageDescriptor, json: &Json) -> Result<DynamicMessage, FormatError> {
    let mut message = DynamicMessage::new(descriptor.clone());
    let expanded = match (descriptor.full_name(), json) {
        (TIMESTAMP, Json::Number(_)) => {
            let ms = json.as_i64().ok_or_else(|| misfit(json))?;
            Some(serde_json::json!({ "seconds": ms.div_euclid(1000), "nanos": ms.rem_euclid(1000) * 1_000_000 }))
        }
        (DECIMAL, Json::String(_) | Json::Number(_)) => {
            let (unscaled, scale) = decimal::from_text(json.to_string().trim_matches('"'), None)?;
            Some(serde_json::json!({ "value": BASE64_STANDARD.encode(unscaled), "scale": scale }))
        }
        _ => wrapped(&descriptor).map(|_| serde_json::json!({ "value": json })),
    };
    let members = expanded.as_ref().unwrap_or(json).as_object().ok_or_else(|| misfit(json))?;
    for (name, member) in members.iter().filter(|(_, member)| !member.is_null()) {
        let missing =
            || FormatError::Invalid(format!("the Protobuf message {} has no field {name}", descriptor.name()));
        let field = descriptor.get_field_by_name(name).ok_or_else(missing)?;
        let value =
            field_value(&field, member).map_err(|error| FormatError::Invalid(format!("field {name}: {error}")))?;
        message.try_set_field(&field, value).map_err(FormatError::invalid)?;
    }
    Ok(message)
}

fn field_value(field: &FieldDescriptor, json: &Json) -> Result<Value, FormatError> {
    match (field.kind(), json) {
        (Kind::Message(entry), Json::Object(entries)) if field.is_map() => {
            let (keys, values) = (entry.map_entry_key_field().kind(), entry.map_entry_value_field().kind());
            let entry = |(key, value): (&String, &Json)| {
                let key: Json = if keys == Kind::String {
                    key.as_str().into()
                } else {
                    key.parse().map_err(FormatError::invalid)?
                };
                Ok((to_value(&keys, &key)?.into_map_key().ok_or_else(|| misfit(&key))?, to_value(&values, value)?))
            };
            entries.iter().map(entry).collect::<Result<_, FormatError>>().map(Value::Map)
        }
        (kind, Json::Array(items)) if field.is_list() => {
            items.iter().map(|item| to_value(&kind, item)).collect::<Result<_, _>>().map(Value::List)
        }
        (kind, _) => to_value(&kind, json),
    }
}

fn to_value(kind: &Kind, json: &Json) -> Result<Value, FormatError> {
    let value = match kind {
        Kind::Bool => json.as_bool().map(Value::Bool),
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => {
            json.as_i64().and_then(|number| number.try_into().ok()).map(Value::I32)
        }
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => json.as_i64().map(Value::I64),
        Kind::Uint32 | Kind::Fixed32 => json.as_u64().and_then(|number| number.try_into().ok()).map(Value::U32),
        Kind::Uint64 | Kind::Fixed64 => json.as_u64().map(Value::U64),
        Kind::Float => json.as_f64().map(|number| Value::F32(number as f32)),
        Kind::Double => json.as_f64().map(Value::F64),
        Kind::String => json.as_str().map(|text| Value::String(text.to_owned())),
        Kind::Bytes => {
            json.as_str().and_then(|text| BASE64_STANDARD.decode(text).ok()).map(|bytes| Value::Bytes(bytes.into()))
        }
        Kind::Enum(symbols) => json
            .as_str()
            .and_then(|name| symbols.get_value_by_name(name))
            .map(|symbol| Value::EnumNumber(symbol.number())),
        Kind::Message(message) => Some(Value::Message(to_message(message.clone(), json)?)),
    };
    value.ok_or_else(|| misfit(json))
}
