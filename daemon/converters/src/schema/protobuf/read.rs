//! Reads a decoded message as a Connect value, by the plan of its registered schema.

use super::{
    json,
    plan::{Form, Member, Node, Slot},
};
use crate::{ConvertError, json::write::type_name, schema::fields::integer_of};
use levada_connector_api::{SchemaType, Value};
use levada_formats::limits::ValueCount;
use prost_reflect::{DynamicMessage, Value as Proto};
use std::sync::Arc;

type Read = Result<Value, ConvertError>;

pub(super) fn value(node: &Node, proto: Proto, count: &ValueCount) -> Read {
    let misfit =
        || ConvertError::new(format!("the value does not fit the schema's type {}", type_name(node.schema.kind)));
    Ok(match (&node.form, proto) {
        (Form::Enum(symbols), Proto::EnumNumber(number)) if node.schema.kind == SchemaType::String => {
            // Java's library gives this name to a number that the schema lacks.
            let unknown = || format!("UNKNOWN_ENUM_VALUE_{}_{number}", symbols.name());
            Value::string(symbols.get_value(number).map_or_else(unknown, |symbol| symbol.name().to_owned()))
        }
        (_, Proto::I32(number) | Proto::EnumNumber(number)) => {
            integer_of(&node.schema, number.into()).ok_or_else(misfit)?
        }
        (_, Proto::I64(number)) => Value::Int64(number),
        (_, Proto::U32(number)) => Value::Int64(number.into()),
        // Connect has no unsigned type. The bits stay, as in Java.
        (_, Proto::U64(number)) => Value::Int64(number as i64),
        (_, Proto::F32(number)) => Value::Float32(number),
        (_, Proto::F64(number)) => Value::Float64(number),
        (_, Proto::Bool(truth)) => Value::Boolean(truth),
        (_, Proto::String(text)) => Value::string(text),
        (_, Proto::Bytes(bytes)) => Value::Bytes(bytes),
        (Form::Logical(_, logical), Proto::Message(message)) => logical.read(&message, &node.schema)?,
        (Form::Wrapper(_, inner), Proto::Message(mut message)) => field(inner, &mut message, count)?,
        (Form::Message(_, members), Proto::Message(mut message)) => {
            count.add_struct(members.len())?;
            let values = members.iter().map(|one| member(one, &mut message, count));
            Value::structure(Arc::clone(&node.schema), values.collect::<Result<_, _>>()?)
        }
        (Form::Json(_), Proto::Message(message)) => Value::string(json::of_message(&message, count)?.to_string()),
        (Form::List(item), Proto::List(items)) => {
            let read = |(index, proto)| value(item, proto, count).map_err(|error| error.within(&format!("[{index}]")));
            Value::Array(items.into_iter().enumerate().map(read).collect::<Result<_, _>>()?)
        }
        (Form::Map(_, parts), Proto::List(mut entries)) => {
            let entries = entries.iter_mut().filter_map(Proto::as_message_mut);
            let entries = entries.map(|entry| Ok((field(&parts[0], entry, count)?, field(&parts[1], entry, count)?)));
            Value::Map(entries.collect::<Result<_, ConvertError>>()?)
        }
        (Form::Map(_, parts), Proto::Map(entries)) => {
            // The same record must give the same value each time.
            let mut entries: Vec<_> = entries.into_iter().collect();
            entries.sort_by(|(one, _), (other, _)| one.cmp(other));
            let entries = entries.into_iter().map(|(key, proto)| {
                Ok((value(&parts[0].node, key.into(), count)?, value(&parts[1].node, proto, count)?))
            });
            Value::Map(entries.collect::<Result<_, ConvertError>>()?)
        }
        _ => return Err(misfit()),
    })
}

fn member(member: &Member, message: &mut DynamicMessage, count: &ValueCount) -> Read {
    match member {
        Member::Field(slot) => field(slot, message, count),
        Member::Oneof(schema, slots) => {
            count.add_struct(slots.len())?;
            let values = slots.iter().map(|slot| field(slot, message, count)).collect::<Result<Vec<_>, _>>()?;
            Ok(if values.iter().all(Value::is_null) {
                Value::Null
            } else {
                Value::structure(Arc::clone(schema), values)
            })
        }
    }
}

fn field(slot: &Slot, message: &mut DynamicMessage, count: &ValueCount) -> Read {
    let proto = match message.take_field(&slot.field) {
        Some(proto) => proto,
        None if slot.nullable => return Ok(Value::Null),
        None => Proto::default_value_for_field(&slot.field),
    };
    value(&slot.node, proto, count).map_err(|error| error.within(slot.field.name()))
}
