//! Converts the result of an expression to a Connect value.

use crate::{
    decimal::Decimal,
    error::Fault,
    eval::{Context, MAX_VALUE_DEPTH},
    functions,
    kind::Kind,
    time,
    val::{Map, Val},
};
use levada_connector_api::{Bytes, Schema, SchemaType, Value};
use levada_formats::time_type::Encoding;
use levada_formats::typing::number_value;
use std::sync::Arc;

/// The value in the encoding of `schema`. A decimal is rounded to the schema's scale and a time to its unit; any other value that
/// does not fit is an error.
pub(crate) fn to_connect(
    value: &Val<'_>,
    schema: Option<&Arc<Schema>>,
    context: &mut Context,
    depth: usize,
) -> Result<Value, Fault> {
    if depth > MAX_VALUE_DEPTH {
        return Err(Fault::ValueTooDeep);
    }
    let kind = schema.map(|schema| Kind::of(schema));
    let is = |wanted: SchemaType| schema.is_none_or(|schema| schema.kind == wanted);
    let nested = |value: &Val<'_>, schema: Option<&Arc<Schema>>, context: &mut Context| {
        to_connect(value, schema, context, depth + 1)
    };
    match (value, schema.zip(kind)) {
        (Val::Optional(_), _) => to_connect(&value.clone().unwrapped(), schema, context, depth),
        // A copy of a whole row keeps its placeholders.
        (Val::Unavailable(Value::String(text)), _) if depth > 0 && is(SchemaType::String) => {
            Ok(Value::String(text.clone()))
        }
        (Val::Unavailable(Value::Bytes(bytes)), _) if depth > 0 && is(SchemaType::Bytes) => {
            Ok(Value::Bytes(bytes.clone()))
        }
        (Val::Unavailable(_), _) => Err(Fault::Unavailable),
        (Val::Null, None) => Ok(Value::Null),
        (Val::Null, Some((schema, _))) if schema.optional => Ok(Value::Null),
        (Val::List(list), _) if is(SchemaType::Array) => {
            let element = schema.and_then(|schema| schema.value_schema.as_ref());
            let items = list.to_vec(context)?;
            items.iter().map(|item| nested(item, element, context)).collect::<Result<_, _>>().map(Value::Array)
        }
        (Val::Map(map), _) if is(SchemaType::Map) => {
            let keys = schema.and_then(|schema| schema.key_schema.as_ref());
            let values = schema.and_then(|schema| schema.value_schema.as_ref());
            let mut entries = Vec::new();
            for (key, value) in map.entries(context)? {
                entries.push((nested(&key, keys, context)?, nested(&value, values, context)?));
            }
            Ok(Value::Map(entries))
        }
        (Val::Map(map), Some((schema, Kind::Map))) => structure(map, schema, context, depth),
        (_, Some((schema, kind))) => scalar(value, schema, kind),
        (_, None) => schemaless(value, context),
    }
}

fn structure(map: &Map<'_>, schema: &Arc<Schema>, context: &mut Context, depth: usize) -> Result<Value, Fault> {
    let (mut values, mut found) = (Vec::with_capacity(schema.fields.len()), 0);
    for field in &schema.fields {
        let value = map.field(&field.name, context)?;
        found += usize::from(value.is_some());
        values.push(to_connect(
            &context.charged(value.unwrap_or(Val::Null))?,
            Some(&field.schema),
            context,
            depth + 1,
        )?);
    }
    if found < map.len() {
        return Err(Fault::Invalid("struct: it has a field that the schema lacks"));
    }
    Ok(Value::structure(Arc::clone(schema), values))
}

fn scalar(value: &Val<'_>, schema: &Arc<Schema>, kind: Kind) -> Result<Value, Fault> {
    let mismatch = || Fault::result(kind.name(), value.type_name());
    let decimal = || value.to_decimal().ok_or_else(mismatch)?;
    let bytes = |number: &Decimal| Value::Bytes(Bytes::from(number.to_bytes()));
    Ok(match (kind, value) {
        (Kind::Bool, Val::Bool(flag)) => Value::Boolean(*flag),
        (Kind::Int, Val::Int(number)) => integer(*number, schema.kind)?,
        (Kind::Int, Val::Double(_) | Val::Decimal(_)) => {
            let exact = decimal()?;
            let whole = exact.to_int().filter(|whole| exact.compare(&Decimal::from(*whole)).is_eq());
            integer(whole.ok_or(Fault::Invalid("integer; use int() or round()"))?, schema.kind)?
        }
        (Kind::Double, Val::Double(number)) => float(*number, schema.kind)?,
        (Kind::Double, Val::Int(number)) => float(*number as f64, schema.kind)?,
        (Kind::Double, Val::Decimal(number)) => float(number.to_double(), schema.kind)?,
        (Kind::Decimal(Some(scale)), _) => bytes(&decimal()?.rounded(scale)?),
        (Kind::Decimal(None), _) => {
            let number = decimal()?;
            Value::structure(Arc::clone(schema), vec![Value::Int32(number.scale()), bytes(&number)])
        }
        (Kind::String, _) | (Kind::Timestamp(Encoding::Iso), Val::Timestamp(_)) => {
            Value::string(functions::to_string(value).ok_or_else(mismatch)??.into_owned())
        }
        (Kind::Bytes, Val::Bytes(content)) => Value::Bytes(Bytes::copy_from_slice(content)),
        (Kind::Timestamp(unit), Val::Timestamp(at)) => integer(time::timestamp_in(*at, unit)?, schema.kind)?,
        (Kind::Duration(unit), Val::Duration(duration)) => {
            integer(time::duration_in(*duration, unit).ok_or(Fault::Range("duration"))?, schema.kind)?
        }
        _ => return Err(mismatch()),
    })
}

fn integer(number: i64, kind: SchemaType) -> Result<Value, Fault> {
    match kind {
        SchemaType::Int8 => number.try_into().map(Value::Int8).map_err(|_| Fault::Range("int8")),
        SchemaType::Int16 => number.try_into().map(Value::Int16).map_err(|_| Fault::Range("int16")),
        SchemaType::Int32 => number.try_into().map(Value::Int32).map_err(|_| Fault::Range("int32")),
        _ => Ok(Value::Int64(number)),
    }
}

fn float(number: f64, kind: SchemaType) -> Result<Value, Fault> {
    match kind {
        SchemaType::Float32 if number.is_finite() && (number as f32).is_infinite() => Err(Fault::Range("float32")),
        SchemaType::Float32 => Ok(Value::Float32(number as f32)),
        _ => Ok(Value::Float64(number)),
    }
}

/// Without a schema, times are milliseconds, as in Connect's own transforms.
fn schemaless(value: &Val<'_>, context: &Context) -> Result<Value, Fault> {
    Ok(match value {
        Val::Bool(flag) => Value::Boolean(*flag),
        Val::Int(number) => Value::Int64(*number),
        Val::Double(number) => Value::Float64(*number),
        Val::Decimal(number) => {
            let double = number.to_double();
            if Decimal::from_double(double).is_ok_and(|back| back.compare(number).is_eq()) {
                Value::Float64(double)
            } else if context.has_long_numbers.get() {
                number_value(&number.to_string())
            } else {
                return Err(Fault::InexactDouble);
            }
        }
        Val::String(text) => Value::string(&**text),
        Val::Bytes(content) => Value::Bytes(Bytes::copy_from_slice(content)),
        Val::Timestamp(at) => Value::Int64(time::timestamp_in(*at, Encoding::MILLIS)?),
        Val::Duration(duration) => Value::Int64(duration.num_milliseconds()),
        Val::Type(name) => Value::string(*name),
        Val::Null | Val::List(_) | Val::Map(_) | Val::Optional(_) | Val::Unavailable(_) => Value::Null,
    })
}
