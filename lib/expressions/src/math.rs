//! CEL's math extension. A function on doubles also takes integers and decimals, and keeps them exact.

use crate::{decimal::Decimal, error::Fault, eval::Context, functions::Outcome, operators::numeric_order, val::Val};
use std::cmp::Ordering;

/// `math.greatest` and `math.least`, of several numbers or of one list.
pub(crate) fn extreme<'a>(name: &str, arguments: &[Val<'a>], context: &mut Context) -> Outcome<'a> {
    let numbers = if let [Val::List(list)] = arguments { list.to_vec(context)? } else { arguments.to_vec() };
    if let Some(other) = numbers.iter().find(|it| !matches!(it, Val::Int(_) | Val::Double(_) | Val::Decimal(_))) {
        return Err(Fault::types(name, [other.type_name()]));
    }
    let wanted = if name == "math.greatest" { Ordering::Greater } else { Ordering::Less };
    let better = |best: Val<'a>, next: Val<'a>| match numeric_order(&next, &best) {
        None => Val::Double(f64::NAN),
        Some(order) if order == wanted => next,
        Some(_) => best,
    };
    numbers.into_iter().reduce(better).map(Some).ok_or(Fault::Invalid("list of numbers: it is empty"))
}

/// The functions of one number.
pub(crate) fn of_number<'a>(name: &str, arguments: &[Val<'a>], _: &mut Context) -> Outcome<'a> {
    Ok(Some(match (name, arguments) {
        (_, [Val::Double(number)]) => of_double(name, *number),
        ("math.isFinite" | "math.isNaN" | "math.isInf", [Val::Int(_) | Val::Decimal(_)]) => {
            Val::Bool(name == "math.isFinite")
        }
        ("math.sqrt", [Val::Int(number)]) => Val::Double((*number as f64).sqrt()),
        ("math.sqrt", [Val::Decimal(number)]) => Val::Double(number.to_double().sqrt()),
        ("math.abs", [Val::Int(number)]) => Val::Int(number.checked_abs().ok_or(Fault::Range("int"))?),
        ("math.sign", [Val::Int(number)]) => Val::Int(number.signum()),
        (_, [Val::Int(number)]) => Val::Int(*number),
        (_, [Val::Decimal(number)]) => Val::Decimal(of_decimal(name, number)?),
        _ => return Ok(None),
    }))
}

fn of_double<'a>(name: &str, number: f64) -> Val<'a> {
    Val::Double(match name {
        "math.isNaN" => return Val::Bool(number.is_nan()),
        "math.isInf" => return Val::Bool(number.is_infinite()),
        "math.isFinite" => return Val::Bool(number.is_finite()),
        "math.abs" => number.abs(),
        "math.sign" if number == 0.0 => 0.0,
        "math.sign" => number.signum(),
        "math.sqrt" => number.sqrt(),
        "math.ceil" => number.ceil(),
        "math.floor" => number.floor(),
        "math.trunc" => number.trunc(),
        _ => number.round(),
    })
}

fn of_decimal(name: &str, number: &Decimal) -> Result<Decimal, Fault> {
    let sign = number.compare(&Decimal::from(0));
    // The side of the number on which the result must not lie.
    let wrong_side = match name {
        "math.abs" => return number.times(&Decimal::from(if sign.is_lt() { -1 } else { 1 })),
        "math.sign" => return Ok(Decimal::from(sign as i64)),
        "math.ceil" => Ordering::Less,
        "math.floor" => Ordering::Greater,
        "math.trunc" => sign,
        _ => return number.rounded(0),
    };
    let nearest = number.rounded(0)?;
    if nearest.compare(number) == wrong_side { nearest.minus(&Decimal::from(wrong_side as i64)) } else { Ok(nearest) }
}

/// The functions on the bits of integers. Both shifts fill with zeros.
pub(crate) fn bits<'a>(name: &str, arguments: &[Val<'a>], _: &mut Context) -> Outcome<'a> {
    Ok(Some(Val::Int(match (name, arguments) {
        ("math.bitNot", [Val::Int(number)]) => !number,
        ("math.bitAnd", [Val::Int(left), Val::Int(right)]) => left & right,
        ("math.bitOr", [Val::Int(left), Val::Int(right)]) => left | right,
        ("math.bitXor", [Val::Int(left), Val::Int(right)]) => left ^ right,
        (_, [Val::Int(_), Val::Int(..0)]) => return Err(Fault::Invalid("shift: it is negative")),
        (_, [Val::Int(_), Val::Int(64..)]) => 0,
        ("math.bitShiftLeft", [Val::Int(number), Val::Int(places)]) => number << places,
        (_, [Val::Int(number), Val::Int(places)]) => (*number as u64 >> places) as i64,
        _ => return Ok(None),
    })))
}
