//! Checks a row before any of it is buffered.

use crate::{Error, Field, Result, Type, literal};
use levada_connector_api::Value;

pub(super) const MICROS_PER_DAY: i64 = 86_400_000_000;

/// Returns [`Error::Row`] unless a row has one fitting value for each field.
pub fn check_row(fields: &[Field], row: &[Value]) -> Result<()> {
    if fields.len() != row.len() {
        return Err(Error::Row(format!("the row has {} values for {} columns", row.len(), fields.len())));
    }
    check_all(fields, row).map_err(|misfit| Error::Row(format!("column {:?} {}", misfit.path, misfit.problem)))
}

struct Misfit {
    path: String,
    problem: String,
}

fn check_all(fields: &[Field], values: &[Value]) -> Result<(), Box<Misfit>> {
    fields.iter().zip(values).try_for_each(|(field, value)| check(field, value))
}

fn check(field: &Field, value: &Value) -> Result<(), Box<Misfit>> {
    let inside = |mut misfit: Box<Misfit>| {
        misfit.path = format!("{}.{}", field.name, misfit.path);
        misfit
    };
    let fits = match (&field.kind, value) {
        (_, Value::Null) => !field.required,
        (Type::Boolean, Value::Boolean(_))
        | (Type::Int | Type::Date, Value::Int32(_))
        | (Type::Long | Type::Timestamp | Type::Timestamptz, Value::Int64(_))
        | (Type::Float, Value::Float32(_))
        | (Type::Double, Value::Float64(_))
        | (Type::String, Value::String(_))
        | (Type::Binary, Value::Bytes(_)) => true,
        (Type::Time, Value::Int64(micros)) => (0..MICROS_PER_DAY).contains(micros),
        (Type::Uuid, Value::Bytes(bytes)) => bytes.len() == 16,
        (Type::Fixed(length), Value::Bytes(bytes)) => bytes.len() == *length,
        (Type::Decimal { precision, .. }, Value::Bytes(bytes)) => {
            literal::unscaled(bytes).is_some_and(|number| literal::fits_precision(number, *precision))
        }
        (Type::Struct(fields), Value::Struct(inner)) if fields.len() == inner.values.len() => {
            return check_all(fields, &inner.values).map_err(inside);
        }
        (Type::List(element), Value::Array(items)) => {
            return items.iter().try_for_each(|item| check(element, item)).map_err(inside);
        }
        (Type::Map(keys, values), Value::Map(entries)) => {
            return entries
                .iter()
                .try_for_each(|(key, item)| check(keys, key).and_then(|()| check(values, item)))
                .map_err(inside);
        }
        _ => false,
    };
    if fits { Ok(()) } else { Err(Box::new(misfit(field, value))) }
}

#[cold]
fn misfit(field: &Field, value: &Value) -> Misfit {
    let problem = match (&field.kind, value) {
        (_, Value::Null) => "is required, but the value is null; make the column optional".to_owned(),
        (kind @ Type::Decimal { .. }, Value::Bytes(_)) => format!("has the type {kind}, but the value has more digits"),
        (Type::Time, Value::Int64(_)) => {
            "has the type time, but the value is not from 00:00 to before 24:00".to_owned()
        }
        (kind, _) => format!("has the type {kind}, but the value has another type or length"),
    };
    Misfit { path: field.name.clone(), problem }
}
