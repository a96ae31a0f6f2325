//! Binary operators. Numbers of different types mix: a decimal operand makes the result an exact decimal, and otherwise a
//! double makes it a double.

use crate::{
    error::Fault,
    eval::{Context, Dialect, MAX_VALUE_DEPTH},
    functions, time,
    tree::Binary,
    val::{Map, Val},
};
use levada_connector_api::Value;
use std::{borrow::Cow, cmp::Ordering};

/// Steps for a decimal division, which always uses big integers.
const DIVISION_STEPS: usize = 50;

pub(crate) fn apply<'a>(
    binary: Binary,
    left: &Val<'a>,
    right: &Val<'a>,
    context: &mut Context,
) -> Result<Val<'a>, Fault> {
    let dialect = context.dialect;
    let ordered = |test: fn(Ordering) -> bool| {
        let order = match compare(left, right) {
            Comparison::Ordered(order) => Some(order),
            Comparison::Unordered => None,
            Comparison::Mismatched => {
                compare_null(left, right, dialect).ok_or_else(|| mismatch(binary, left, right))?.order()
            }
        };
        Ok(Val::Bool(order.is_some_and(test)))
    };
    match binary {
        Binary::Less => ordered(Ordering::is_lt),
        Binary::LessOrEqual => ordered(Ordering::is_le),
        Binary::Greater => ordered(Ordering::is_gt),
        Binary::GreaterOrEqual => ordered(Ordering::is_ge),
        Binary::Equal | Binary::NotEqual => {
            // JavaScript would convert the string to a number.
            if dialect == Dialect::JavaScript && is_coerced(left, right) {
                return Err(mismatch(binary, left, right));
            }
            Ok(Val::Bool(equal(left, right, context, 0)? == (binary == Binary::Equal)))
        }
        Binary::In => contains(right, left, context)?.map(Val::Bool).ok_or_else(|| mismatch(binary, left, right)),
        Binary::OptionalIndex => optional_index(left, right, context),
        Binary::Index => match (left, right) {
            (Val::Optional(_), _) => optional_index(left, right, context),
            (Val::List(list), Val::Int(index)) => list.get(usize::try_from(*index).unwrap_or(usize::MAX), context),
            (Val::Map(map), key) => map.get(key, context)?.ok_or(Fault::NoEntry),
            _ => Err(mismatch(binary, left, right)),
        },
        _ => arithmetic(binary, left, right, context),
    }
}

/// As with `has`, null counts as absent.
pub(crate) fn optional_index<'a>(container: &Val<'a>, key: &Val<'_>, context: &mut Context) -> Result<Val<'a>, Fault> {
    let found = match (container.clone().unwrapped(), key) {
        (Val::Null, _) => None,
        (Val::Map(map), key) => map.get(key, context)?,
        (Val::List(list), Val::Int(index)) => {
            let index = usize::try_from(*index).ok().filter(|index| *index < list.len());
            index.map(|index| list.get(index, context)).transpose()?
        }
        (other, _) => return Err(mismatch(Binary::OptionalIndex, &other, key)),
    };
    Ok(Val::optional(found.filter(|found| !matches!(found, Val::Null))))
}

/// For `==`, `!=` and `in`: the types that the operator compares, if values of them are never equal. The first element
/// stands for a list.
pub(crate) fn unequal_types(
    binary: Binary,
    left: &Val<'_>,
    right: &Val<'_>,
    context: &mut Context,
) -> Option<(&'static str, &'static str)> {
    match (binary, left, right) {
        (Binary::In, _, Val::List(list)) => unequal_types(Binary::Equal, left, &list.get(0, context).ok()?, context),
        (Binary::In, _, Val::Map(Map::Struct(_))) => unequal_types(Binary::Equal, left, &Val::str(""), context),
        (Binary::In, _, Val::Map(Map::Connect([(key, _), ..], Some(schema)))) => {
            let key = Val::from_connect(key, schema.key_schema.as_deref(), context.dialect).ok()?;
            unequal_types(Binary::Equal, left, &key, context)
        }
        (Binary::Equal | Binary::NotEqual, Val::List(left), Val::List(right)) => {
            let (left, right) = (left.get(0, context).ok()?, right.get(0, context).ok()?);
            if matches!(left, Val::List(_)) { None } else { unequal_types(binary, &left, &right, context) }
        }
        (Binary::Equal | Binary::NotEqual, ..) => {
            let family = |value: &Val<'_>| match value {
                Val::Null | Val::Unavailable(_) => None,
                Val::Int(_) | Val::Double(_) | Val::Decimal(_) => Some("number"),
                Val::Type(_) => Some("string"),
                other => Some(other.type_name()),
            };
            (family(left)? != family(right)?).then(|| (left.type_name(), right.type_name()))
        }
        _ => None,
    }
}

fn mismatch(binary: Binary, left: &Val<'_>, right: &Val<'_>) -> Fault {
    Fault::types(binary.symbol(), [left.type_name(), right.type_name()])
}

fn is_coerced(left: &Val<'_>, right: &Val<'_>) -> bool {
    let is_scalar = |value: &Val<'_>| !matches!(value, Val::Null | Val::List(_) | Val::Map(_) | Val::Unavailable(_));
    is_scalar(left) && is_scalar(right) && matches!(compare(left, right), Comparison::Mismatched)
}

/// Whether a list has an element or a map has a key; `None` for other types.
pub(crate) fn contains(container: &Val<'_>, item: &Val<'_>, context: &mut Context) -> Result<Option<bool>, Fault> {
    match container {
        Val::List(list) => {
            for index in 0..list.len() {
                if equal(&list.get(index, context)?, item, context, 0)? {
                    return Ok(Some(true));
                }
            }
            Ok(Some(false))
        }
        Val::Map(map) => Ok(Some(map.get(item, context)?.is_some())),
        _ => Ok(None),
    }
}

#[derive(Clone, Copy)]
enum Comparison {
    Ordered(Ordering),
    /// One is NaN.
    Unordered,
    Mismatched,
}

impl Comparison {
    fn order(self) -> Option<Ordering> {
        if let Self::Ordered(order) = self { Some(order) } else { None }
    }
}

fn compare(left: &Val<'_>, right: &Val<'_>) -> Comparison {
    /// Integers below this convert to a double exactly.
    const EXACT: u64 = 1 << 53;
    let order = match (left, right) {
        (Val::Int(left), Val::Int(right)) => Some(left.cmp(right)),
        (Val::String(left), Val::String(right)) => Some(left.cmp(right)),
        (Val::Double(left), Val::Double(right)) => left.partial_cmp(right),
        (Val::Double(left), Val::Int(right)) if right.unsigned_abs() < EXACT => left.partial_cmp(&(*right as f64)),
        (Val::Int(left), Val::Double(right)) if left.unsigned_abs() < EXACT => (*left as f64).partial_cmp(right),
        (Val::Double(left), Val::Int(_) | Val::Decimal(_)) if !left.is_finite() => left.partial_cmp(&0.0),
        (Val::Int(_) | Val::Decimal(_), Val::Double(right)) if !right.is_finite() => 0.0.partial_cmp(right),
        (Val::Bool(left), Val::Bool(right)) => Some(left.cmp(right)),
        (Val::Bytes(left), Val::Bytes(right)) => Some(left.cmp(right)),
        (Val::Timestamp(left), Val::Timestamp(right)) => Some(left.cmp(right)),
        (Val::Duration(left), Val::Duration(right)) => Some(left.cmp(right)),
        _ => match (left.to_decimal(), right.to_decimal()) {
            (Some(Ok(left)), Some(Ok(right))) => Some(left.compare(&right)),
            _ => return Comparison::Mismatched,
        },
    };
    order.map_or(Comparison::Unordered, Comparison::Ordered)
}

/// The order of two numbers, unless one is NaN or not a number.
pub(crate) fn numeric_order(left: &Val<'_>, right: &Val<'_>) -> Option<Ordering> {
    compare(left, right).order()
}

/// Groovy orders null before everything, and JavaScript treats it as 0.
fn compare_null(left: &Val<'_>, right: &Val<'_>, dialect: Dialect) -> Option<Comparison> {
    Some(match (dialect, left, right) {
        (Dialect::Cel, ..) => return None,
        (_, Val::Null, Val::Null) => Comparison::Ordered(Ordering::Equal),
        (Dialect::Groovy, Val::Null, _) => Comparison::Ordered(Ordering::Less),
        (Dialect::Groovy, _, Val::Null) => Comparison::Ordered(Ordering::Greater),
        (_, Val::Null, other) => compare(&Val::Int(0), other),
        (_, other, Val::Null) => compare(other, &Val::Int(0)),
        _ => return None,
    })
}

/// Values of different types are unequal, except for numbers.
pub(crate) fn equal(left: &Val<'_>, right: &Val<'_>, context: &mut Context, depth: usize) -> Result<bool, Fault> {
    if depth > MAX_VALUE_DEPTH {
        return Err(Fault::ValueTooDeep);
    }
    context.charge(right.steps())?;
    match (left, right) {
        (Val::Null, Val::Null) => Ok(true),
        // A large value is neither null nor empty, and an expression may test for the placeholder itself.
        (Val::Unavailable(stand_in), other) | (other, Val::Unavailable(stand_in)) => match (stand_in, other) {
            (_, Val::Null) => Ok(false),
            (_, Val::String(text)) if text.is_empty() => Ok(false),
            (Value::String(placeholder), Val::String(text)) if *placeholder == **text => Ok(true),
            _ => Err(Fault::Unavailable),
        },
        (Val::Optional(Some(left)), Val::Optional(Some(right))) => equal(left, right, context, depth + 1),
        (Val::Optional(left), Val::Optional(right)) => Ok(left.is_none() && right.is_none()),
        (Val::Optional(_), _) | (_, Val::Optional(_)) => Err(Fault::OptionalCompared),
        (Val::Type(left), Val::Type(right)) => Ok(left == right),
        (Val::Type(name), Val::String(text)) | (Val::String(text), Val::Type(name)) => Ok(name == text),
        (Val::List(left), Val::List(right)) if left.len() == right.len() => {
            for index in 0..left.len() {
                if !equal(&left.get(index, context)?, &right.get(index, context)?, context, depth + 1)? {
                    return Ok(false);
                }
            }
            Ok(true)
        }
        (Val::Map(left), Val::Map(right)) if left.len() == right.len() => {
            for (key, value) in left.entries(context)? {
                // A lookup compares keys, so keys that are maps would recurse without a bound.
                if matches!(key, Val::List(_) | Val::Map(_) | Val::Optional(_)) {
                    return Err(Fault::Invalid("map key"));
                }
                let Some(other) = right.get(&key, context)? else { return Ok(false) };
                if !equal(&value, &other, context, depth + 1)? {
                    return Ok(false);
                }
            }
            Ok(true)
        }
        _ => Ok(compare(left, right).order() == Some(Ordering::Equal)),
    }
}

fn arithmetic<'a>(binary: Binary, left: &Val<'a>, right: &Val<'a>, context: &mut Context) -> Result<Val<'a>, Fault> {
    let timestamp = |result: Option<time::Timestamp>| result.map(Val::Timestamp).ok_or(Fault::Range("timestamp"));
    let duration = |result: Option<chrono::TimeDelta>| result.map(Val::Duration).ok_or(Fault::Range("duration"));
    match (binary, left, right) {
        (_, Val::Int(left), Val::Int(right)) => integers(binary, *left, *right).map(Val::Int),
        (_, Val::Double(left), Val::Double(right)) => Ok(Val::Double(doubles(binary, *left, *right))),
        (_, Val::Double(left), Val::Int(right)) => Ok(Val::Double(doubles(binary, *left, *right as f64))),
        (_, Val::Int(left), Val::Double(right)) => Ok(Val::Double(doubles(binary, *left as f64, *right))),
        (Binary::Add, Val::String(left), Val::String(right)) => Ok(Val::string([&**left, &**right].concat())),
        (Binary::Add, Val::Type(name), Val::String(_)) => arithmetic(binary, &Val::str(name), right, context),
        (Binary::Add, Val::String(_), Val::Type(name)) => arithmetic(binary, left, &Val::str(name), context),
        (Binary::Add, Val::String(left), Val::Null | Val::Bool(_) | Val::Int(_)) if context.dialect != Dialect::Cel => {
            let right = functions::to_string(right).transpose()?;
            Ok(Val::string([&**left, right.as_deref().unwrap_or("null")].concat()))
        }
        (Binary::Add, Val::Bytes(left), Val::Bytes(right)) => Ok(Val::Bytes(Cow::Owned([&**left, &**right].concat()))),
        (Binary::Add, Val::List(left), Val::List(right)) => {
            let mut items = left.to_vec(context)?;
            items.append(&mut right.to_vec(context)?);
            Ok(Val::list(items))
        }
        (Binary::Add, Val::Timestamp(at), Val::Duration(by)) | (Binary::Add, Val::Duration(by), Val::Timestamp(at)) => {
            timestamp(time::finite(*at)?.checked_add_signed(*by))
        }
        (Binary::Subtract, Val::Timestamp(at), Val::Duration(by)) => {
            timestamp(time::finite(*at)?.checked_sub_signed(*by))
        }
        (Binary::Subtract, Val::Timestamp(left), Val::Timestamp(right)) => {
            Ok(Val::Duration(time::finite(*left)? - time::finite(*right)?))
        }
        (Binary::Add, Val::Duration(left), Val::Duration(right)) => duration(left.checked_add(right)),
        (Binary::Subtract, Val::Duration(left), Val::Duration(right)) => duration(left.checked_sub(right)),
        _ => {
            let operands = left.to_decimal().zip(right.to_decimal()).ok_or_else(|| mismatch(binary, left, right))?;
            let (left, right) = (operands.0?, operands.1?);
            match binary {
                Binary::Add => left.plus(&right),
                Binary::Subtract => left.minus(&right),
                Binary::Multiply => left.times(&right),
                Binary::Divide => context.charge(DIVISION_STEPS).and_then(|()| left.divided_by(&right)),
                _ => left.remainder(&right),
            }
            .map(Val::Decimal)
        }
    }
}

fn integers(binary: Binary, left: i64, right: i64) -> Result<i64, Fault> {
    match binary {
        Binary::Add => left.checked_add(right),
        Binary::Subtract => left.checked_sub(right),
        Binary::Multiply => left.checked_mul(right),
        _ if right == 0 => return Err(Fault::DivisionByZero),
        Binary::Divide => left.checked_div(right),
        _ => left.checked_rem(right),
    }
    .ok_or(Fault::Range("int"))
}

fn doubles(binary: Binary, left: f64, right: f64) -> f64 {
    match binary {
        Binary::Add => left + right,
        Binary::Subtract => left - right,
        Binary::Multiply => left * right,
        Binary::Divide => left / right,
        _ => left % right,
    }
}
