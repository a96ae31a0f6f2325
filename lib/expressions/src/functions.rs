//! The functions that expressions can call: CEL's standard ones, its extensions, and those for decimals.

use crate::{
    decimal::Decimal,
    error::Fault,
    eval::Context,
    format::format,
    math::{bits, extreme, of_number},
    strings::{base64, join, strings},
    time,
    val::Val,
};
use chrono::{Datelike, TimeDelta, Timelike};
use levada_formats::time_type::Encoding;
use std::{borrow::Cow, ops::RangeInclusive};

/// The type of a function's result, for deriving schemas.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Returns {
    Bool,
    Int,
    Double,
    String,
    Strings,
    Bytes,
    Timestamp,
    Duration,
    Decimal,
    /// The type of the first argument. For a decimal, the second argument gives the scale.
    Rounded,
    /// The type of the first argument, widened as in arithmetic.
    Argument,
    /// Exactly the type of the first argument.
    Unchanged,
    /// The type that holds all arguments, or the elements of a list.
    Common,
    /// An optional without a value.
    Nothing,
    /// A type that is deliberately unknown.
    Dynamic,
}

/// `Ok(None)` if the function does not apply to the types of the arguments.
pub(crate) type Outcome<'a> = Result<Option<Val<'a>>, Fault>;
type Body = for<'a> fn(&str, &[Val<'a>], &mut Context) -> Outcome<'a>;

#[derive(Debug)]
pub(crate) struct Function {
    pub(crate) name: &'static str,
    /// The number of arguments, including a receiver.
    pub(crate) arguments: RangeInclusive<usize>,
    pub(crate) returns: Returns,
    pub(crate) usage: &'static str,
    body: Body,
}

impl Function {
    pub(crate) fn call<'a>(&self, arguments: &[Val<'a>], context: &mut Context) -> Result<Val<'a>, Fault> {
        (self.body)(self.name, arguments, context)?
            .ok_or_else(|| Fault::types(self.name, arguments.iter().map(Val::type_name)))
    }
}

const fn function(
    name: &'static str,
    arguments: RangeInclusive<usize>,
    returns: Returns,
    usage: &'static str,
    body: Body,
) -> Function {
    Function { name, arguments, returns, usage, body }
}

pub(crate) static NEGATE: Function = function("-", 1..=1, Returns::Argument, "-x", numbers);

static FUNCTIONS: &[Function] = &[
    function("size", 1..=1, Returns::Int, "size(x)", size),
    function("contains", 2..=2, Returns::Bool, "s.contains(part)", strings),
    function("startsWith", 2..=2, Returns::Bool, "s.startsWith(prefix)", strings),
    function("endsWith", 2..=2, Returns::Bool, "s.endsWith(suffix)", strings),
    function("lowerAscii", 1..=1, Returns::String, "s.lowerAscii()", strings),
    function("upperAscii", 1..=1, Returns::String, "s.upperAscii()", strings),
    function("trim", 1..=1, Returns::String, "s.trim()", strings),
    function("indexOf", 2..=3, Returns::Int, "s.indexOf(part[, start])", strings),
    function("lastIndexOf", 2..=3, Returns::Int, "s.lastIndexOf(part[, start])", strings),
    function("charAt", 2..=2, Returns::String, "s.charAt(index)", strings),
    function("reverse", 1..=1, Returns::String, "s.reverse()", strings),
    function("strings.quote", 1..=1, Returns::String, "strings.quote(s)", strings),
    function("format", 2..=2, Returns::String, "s.format([arguments])", format),
    function("base64.encode", 1..=1, Returns::String, "base64.encode(bytes)", base64),
    function("base64.decode", 1..=1, Returns::Bytes, "base64.decode(s)", base64),
    function("substring", 2..=3, Returns::String, "s.substring(start[, end])", strings),
    function("replace", 3..=4, Returns::String, "s.replace(old, new[, limit])", strings),
    function("split", 2..=3, Returns::Strings, "s.split(separator[, limit])", strings),
    function("join", 1..=2, Returns::String, "list.join([separator])", join),
    function("round", 1..=2, Returns::Rounded, "round(x[, places])", numbers),
    function("math.greatest", 1..=usize::MAX, Returns::Common, "math.greatest(x, y, ...)", extreme),
    function("math.least", 1..=usize::MAX, Returns::Common, "math.least(x, y, ...)", extreme),
    function("math.abs", 1..=1, Returns::Argument, "math.abs(x)", of_number),
    function("math.sign", 1..=1, Returns::Rounded, "math.sign(x)", of_number),
    function("math.ceil", 1..=1, Returns::Rounded, "math.ceil(x)", of_number),
    function("math.floor", 1..=1, Returns::Rounded, "math.floor(x)", of_number),
    function("math.round", 1..=1, Returns::Rounded, "math.round(x)", of_number),
    function("math.trunc", 1..=1, Returns::Rounded, "math.trunc(x)", of_number),
    function("math.sqrt", 1..=1, Returns::Double, "math.sqrt(x)", of_number),
    function("math.isNaN", 1..=1, Returns::Bool, "math.isNaN(x)", of_number),
    function("math.isInf", 1..=1, Returns::Bool, "math.isInf(x)", of_number),
    function("math.isFinite", 1..=1, Returns::Bool, "math.isFinite(x)", of_number),
    function("math.bitNot", 1..=1, Returns::Int, "math.bitNot(n)", bits),
    function("math.bitAnd", 2..=2, Returns::Int, "math.bitAnd(n, m)", bits),
    function("math.bitOr", 2..=2, Returns::Int, "math.bitOr(n, m)", bits),
    function("math.bitXor", 2..=2, Returns::Int, "math.bitXor(n, m)", bits),
    function("math.bitShiftLeft", 2..=2, Returns::Int, "math.bitShiftLeft(n, places)", bits),
    function("math.bitShiftRight", 2..=2, Returns::Int, "math.bitShiftRight(n, places)", bits),
    function("optional.of", 1..=1, Returns::Unchanged, "optional.of(x)", optionals),
    function("optional.ofNonZeroValue", 1..=1, Returns::Unchanged, "optional.ofNonZeroValue(x)", optionals),
    function("optional.none", 0..=0, Returns::Nothing, "optional.none()", optionals),
    function("hasValue", 1..=1, Returns::Bool, "o.hasValue()", optionals),
    function("value", 1..=1, Returns::Unchanged, "o.value()", optionals),
    function("dyn", 1..=1, Returns::Dynamic, "dyn(x)", convert),
    function("bool", 1..=1, Returns::Bool, "bool(x)", convert),
    function("int", 1..=1, Returns::Int, "int(x)", convert),
    function("double", 1..=1, Returns::Double, "double(x)", convert),
    function("decimal", 1..=1, Returns::Decimal, "decimal(x)", convert),
    function("string", 1..=1, Returns::String, "string(x)", convert),
    function("bytes", 1..=1, Returns::Bytes, "bytes(x)", convert),
    function("timestamp", 1..=1, Returns::Timestamp, "timestamp(x)", convert),
    function("duration", 1..=1, Returns::Duration, "duration(x)", convert),
    function("fromMillis", 1..=1, Returns::Timestamp, "fromMillis(n)", convert),
    function("fromMicros", 1..=1, Returns::Timestamp, "fromMicros(n)", convert),
    function("toMillis", 1..=1, Returns::Int, "toMillis(t)", convert),
    function("type", 1..=1, Returns::String, "type(x)", convert),
    function("getFullYear", 1..=2, Returns::Int, "t.getFullYear([zone])", time_part),
    function("getMonth", 1..=2, Returns::Int, "t.getMonth([zone])", time_part),
    function("getDate", 1..=2, Returns::Int, "t.getDate([zone])", time_part),
    function("getDayOfMonth", 1..=2, Returns::Int, "t.getDayOfMonth([zone])", time_part),
    function("getDayOfWeek", 1..=2, Returns::Int, "t.getDayOfWeek([zone])", time_part),
    function("getDayOfYear", 1..=2, Returns::Int, "t.getDayOfYear([zone])", time_part),
    function("getHours", 1..=2, Returns::Int, "t.getHours([zone])", time_part),
    function("getMinutes", 1..=2, Returns::Int, "t.getMinutes([zone])", time_part),
    function("getSeconds", 1..=2, Returns::Int, "t.getSeconds([zone])", time_part),
    function("getMilliseconds", 1..=2, Returns::Int, "t.getMilliseconds([zone])", time_part),
];

/// The names of all functions, which the reference must describe.
pub fn function_names() -> impl Iterator<Item = &'static str> {
    FUNCTIONS.iter().map(|function| function.name)
}

pub(crate) fn find(name: &str) -> Option<&'static Function> {
    FUNCTIONS.iter().find(|function| function.name == name)
}

#[expect(clippy::unnecessary_wraps, reason = "the signature of every function's body")]
fn size<'a>(_: &str, arguments: &[Val<'a>], _: &mut Context) -> Outcome<'a> {
    let size = match arguments {
        [Val::String(text)] => text.chars().count(),
        [Val::Bytes(bytes)] => bytes.len(),
        [Val::List(list)] => list.len(),
        [Val::Map(map)] => map.len(),
        _ => return Ok(None),
    };
    Ok(Some(Val::Int(size as i64)))
}

fn numbers<'a>(name: &str, arguments: &[Val<'a>], _: &mut Context) -> Outcome<'a> {
    let (number, places) = match (name, arguments) {
        ("-", [Val::Int(number)]) => return Ok(Some(Val::Int(number.checked_neg().ok_or(Fault::Range("int"))?))),
        ("-", [Val::Double(number)]) => return Ok(Some(Val::Double(-number))),
        ("-", [Val::Decimal(number)]) => return Ok(Some(Val::Decimal(number.times(&Decimal::from(-1))?))),
        ("-", [Val::Duration(duration)]) => return Ok(Some(Val::Duration(-*duration))),
        ("round", [number]) => (number, 0),
        ("round", [number, Val::Int(places)]) => (number, i32::try_from(*places).unwrap_or(i32::MAX)),
        _ => return Ok(None),
    };
    let Some(exact) = number.to_decimal() else { return Ok(None) };
    let rounded = exact?.rounded(places)?;
    Ok(Some(match number {
        Val::Int(_) => Val::Int(rounded.to_int().ok_or(Fault::Range("int"))?),
        Val::Double(_) => Val::Double(rounded.to_double()),
        _ => Val::Decimal(rounded),
    }))
}

fn optionals<'a>(name: &str, arguments: &[Val<'a>], _: &mut Context) -> Outcome<'a> {
    let is_zero = |value: &Val<'_>| match value {
        Val::Null | Val::Bool(false) => true,
        Val::String(text) => text.is_empty(),
        Val::Bytes(bytes) => bytes.is_empty(),
        Val::List(list) => list.len() == 0,
        Val::Map(map) => map.len() == 0,
        Val::Duration(duration) => duration.is_zero(),
        number => matches!(number.to_decimal(), Some(Ok(number)) if number.compare(&Decimal::from(0)).is_eq()),
    };
    Ok(Some(match (name, arguments) {
        ("optional.none", []) => Val::Optional(None),
        ("optional.of", [value]) => Val::optional(Some(value.clone())),
        ("optional.ofNonZeroValue", [value]) => Val::optional((!is_zero(value)).then(|| value.clone())),
        ("hasValue", [Val::Optional(value)]) => Val::Bool(value.is_some()),
        ("value", [Val::Optional(value)]) => value.as_deref().ok_or(Fault::NoValue)?.clone(),
        _ => return Ok(None),
    }))
}

/// What `string()` returns; `None` for null, lists, maps and optionals.
pub(crate) fn to_string<'a>(value: &Val<'a>) -> Option<Result<Cow<'a, str>, Fault>> {
    let text = match value {
        Val::String(text) => return Some(Ok(text.clone())),
        Val::Bool(flag) => Ok(flag.to_string()),
        Val::Int(number) => Ok(number.to_string()),
        Val::Double(number) => Ok(number.to_string()),
        Val::Decimal(number) => Ok(number.to_string()),
        Val::Bytes(bytes) => String::from_utf8(bytes.to_vec()).map_err(|_| Fault::Invalid("UTF-8 string")),
        Val::Timestamp(timestamp) => time::format_timestamp(*timestamp),
        Val::Duration(duration) => Ok(time::format_duration(*duration)),
        Val::Type(name) => Ok((*name).to_owned()),
        Val::Unavailable(_) => Err(Fault::Unavailable),
        Val::Null | Val::List(_) | Val::Map(_) | Val::Optional(_) => return None,
    };
    Some(text.map(Cow::Owned))
}

fn convert<'a>(name: &str, arguments: &[Val<'a>], _: &mut Context) -> Outcome<'a> {
    let [value] = arguments else { return Ok(None) };
    let int = |number: Option<i64>| number.map(Val::Int).ok_or(Fault::Range("int"));
    let timestamp = |millis| time::finite(time::timestamp_from(millis, Encoding::MILLIS)).map(Val::Timestamp);
    Ok(Some(match (name, value) {
        ("type", Val::Unavailable(_)) => return Ok(None),
        ("type", _) => Val::Type(value.type_name()),
        _ if name == "dyn" || name == value.type_name() => value.clone(),
        ("string", _) => return to_string(value).map(|text| text.map(Val::String)).transpose(),
        ("bool", Val::String(text)) => match &**text {
            "true" | "True" | "TRUE" | "t" | "1" => Val::Bool(true),
            "false" | "False" | "FALSE" | "f" | "0" => Val::Bool(false),
            _ => return Err(Fault::Invalid("bool")),
        },
        ("int", Val::String(text)) => Val::Int(text.parse().map_err(|_| Fault::Invalid("int"))?),
        ("int", Val::Double(number)) => int((number.abs() < i64::MAX as f64).then_some(*number as i64))?,
        ("int", Val::Decimal(number)) => int(number.to_int())?,
        ("int", Val::Timestamp(at)) => Val::Int(time::finite(*at)?.timestamp()),
        ("double", Val::String(text)) => Val::Double(text.parse().map_err(|_| Fault::Invalid("double"))?),
        ("double", Val::Int(number)) => Val::Double(*number as f64),
        ("double", Val::Decimal(number)) => Val::Double(number.to_double()),
        ("decimal", Val::String(text)) => Val::Decimal(Decimal::parse(text)?),
        ("decimal", _) => return value.to_decimal().map(|number| number.map(Val::Decimal)).transpose(),
        ("bytes", Val::String(text)) => Val::Bytes(Cow::Owned(text.as_bytes().to_vec())),
        ("timestamp", Val::String(text)) => Val::Timestamp(time::parse_timestamp(text)?),
        ("timestamp", Val::Int(seconds)) => {
            // The range ends at the year 9999, as in CEL. That catches milliseconds that are mistakenly passed as
            // seconds.
            const SECONDS: RangeInclusive<i64> = -62_135_596_800..=253_402_300_799;
            if !SECONDS.contains(seconds) {
                return Err(Fault::Range("timestamp(), which takes seconds; use fromMillis() for milliseconds"));
            }
            timestamp(seconds * 1000)?
        }
        ("duration", Val::String(text)) => {
            Val::Duration(time::parse_duration(text).ok_or(Fault::Invalid("duration, such as 1h30m"))?)
        }
        ("fromMillis", Val::Int(millis)) => timestamp(*millis)?,
        ("fromMicros", Val::Int(micros)) => {
            Val::Timestamp(time::finite(time::timestamp_from(*micros, Encoding::MICROS))?)
        }
        ("toMillis", Val::Timestamp(at)) => Val::Int(time::timestamp_in(*at, Encoding::MILLIS)?),
        ("toMillis", Val::Duration(duration)) => Val::Int(duration.num_milliseconds()),
        _ => return Ok(None),
    }))
}

fn time_part<'a>(name: &str, arguments: &[Val<'a>], context: &mut Context) -> Outcome<'a> {
    /// Steps for looking up a zone.
    const ZONE_STEPS: usize = 20;
    let local = match (name, arguments) {
        (_, [Val::Timestamp(at)]) => time::finite(*at)?,
        (_, [Val::Timestamp(at), Val::String(zone)]) => {
            context.charge(ZONE_STEPS)?;
            let zone = time::time_zone(zone).ok_or(Fault::Invalid("time zone, such as Europe/Berlin or +02:00"))?;
            let offset = TimeDelta::seconds(time::offset_seconds(&zone, at.timestamp()).into());
            time::finite(*at)?.checked_add_signed(offset).ok_or(Fault::Range("timestamp"))?
        }
        ("getHours", [Val::Duration(duration)]) => return Ok(Some(Val::Int(duration.num_hours()))),
        ("getMinutes", [Val::Duration(duration)]) => return Ok(Some(Val::Int(duration.num_minutes()))),
        ("getSeconds", [Val::Duration(duration)]) => return Ok(Some(Val::Int(duration.num_seconds()))),
        ("getMilliseconds", [Val::Duration(duration)]) => {
            return Ok(Some(Val::Int(duration.num_milliseconds() % 1000)));
        }
        _ => return Ok(None),
    };
    let part = match name {
        "getFullYear" => return Ok(Some(Val::Int(local.year().into()))),
        "getMonth" => local.month0(),
        "getDate" => local.day(),
        "getDayOfMonth" => local.day0(),
        "getDayOfWeek" => local.weekday().num_days_from_sunday(),
        "getDayOfYear" => local.ordinal0(),
        "getHours" => local.hour(),
        "getMinutes" => local.minute(),
        "getSeconds" => local.second(),
        _ => local.timestamp_subsec_millis(),
    };
    Ok(Some(Val::Int(part.into())))
}
