//! Brings a buffered row to a newer schema of its table, by field id.

use super::codec::structure;
use levada_connector_api::Value;
use levada_iceberg::{Field, Type};

/// `values` has the columns `from`; the result has the columns `to`.
pub(crate) fn project(values: &[Value], from: &[Field], to: &[Field]) -> Vec<Value> {
    let column = |(index, new): (usize, &Field)| {
        let is_it = |old: &Field| old.id == new.id;
        let index = if from.get(index).is_some_and(is_it) { index } else { from.iter().position(is_it)? };
        Some(promote(values.get(index)?, &from[index].kind, &new.kind))
    };
    to.iter().enumerate().map(|new| column(new).or_else(|| new.1.write_default().ok()).unwrap_or_default()).collect()
}

fn promote(value: &Value, from: &Type, to: &Type) -> Value {
    match (value, from, to) {
        (Value::Int32(number), _, Type::Long) => Value::Int64((*number).into()),
        (Value::Float32(number), _, Type::Double) => Value::Float64((*number).into()),
        (Value::Struct(value), Type::Struct(from), Type::Struct(to)) => structure(project(&value.values, from, to)),
        (Value::Array(items), Type::List(from), Type::List(to)) => {
            Value::Array(items.iter().map(|item| promote(item, &from.kind, &to.kind)).collect())
        }
        (Value::Map(entries), Type::Map(from_key, from_value), Type::Map(to_key, to_value)) => {
            let entry = |(key, value): &(Value, Value)| {
                (promote(key, &from_key.kind, &to_key.kind), promote(value, &from_value.kind, &to_value.kind))
            };
            Value::Map(entries.iter().map(entry).collect())
        }
        _ => value.clone(),
    }
}
