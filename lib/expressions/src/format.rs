//! `format` of CEL's string extension: `'%s costs %.2f'.format([value.name, value.price])`.

use crate::{
    decimal::Decimal,
    error::Fault,
    eval::{Context, MAX_VALUE_DEPTH},
    functions::{self, Outcome},
    val::{BYTES_PER_STEP, Val},
};

const DEFAULT_PRECISION: u8 = 6;
const INVALID_CLAUSE: Fault = Fault::Invalid("format; use %s, %d, %f, %.2f, %e, %b, %o, %x, %X or %%");

pub(crate) fn format<'a>(_: &str, arguments: &[Val<'a>], context: &mut Context) -> Outcome<'a> {
    let [Val::String(pattern), Val::List(list)] = arguments else { return Ok(None) };
    let (mut rest, mut output, mut index) = (&**pattern, String::new(), 0);
    while let Some((text, clause)) = rest.split_once('%') {
        output.push_str(text);
        if let Some(after) = clause.strip_prefix('%') {
            output.push('%');
            rest = after;
            continue;
        }
        let (precision, clause) = match clause.strip_prefix('.') {
            Some(digits) => {
                let (digits, after) =
                    digits.split_at(digits.find(|c: char| !c.is_ascii_digit()).ok_or(INVALID_CLAUSE)?);
                (digits.parse().map_err(|_| INVALID_CLAUSE)?, after)
            }
            None => (DEFAULT_PRECISION, clause),
        };
        let mut characters = clause.chars();
        let conversion = characters.next().filter(|c| "sdfeboxX".contains(*c)).ok_or(INVALID_CLAUSE)?;
        if index == list.len() {
            return Err(Fault::Invalid("format: it has more clauses than arguments"));
        }
        let converted = convert(conversion, precision, &list.get(index, context)?, context)?;
        context.charge(converted.len() / BYTES_PER_STEP)?;
        output.push_str(&converted);
        (rest, index) = (characters.as_str(), index + 1);
    }
    Ok(Some(Val::string(output + rest)))
}

fn convert(conversion: char, precision: u8, value: &Val<'_>, context: &mut Context) -> Result<String, Fault> {
    let places = usize::from(precision);
    let sign = |number: i64| if number < 0 { "-" } else { "" };
    Ok(match (conversion, value) {
        ('s', _) | ('d', Val::Int(_) | Val::Double(_) | Val::Decimal(_)) => plain(value, context, 0)?,
        ('f' | 'e', Val::Double(number)) if !number.is_finite() => plain(value, context, 0)?,
        ('f', Val::Double(number)) => format!("{number:.places$}"),
        ('f', Val::Int(number)) => Decimal::from(*number).rounded(precision.into())?.to_string(),
        ('f', Val::Decimal(number)) => number.rounded(precision.into())?.to_string(),
        ('e', Val::Double(number)) => scientific(*number, places),
        ('e', Val::Int(number)) => scientific(*number as f64, places),
        ('e', Val::Decimal(number)) => scientific(number.to_double(), places),
        ('b', Val::Bool(flag)) => u8::from(*flag).to_string(),
        ('b', Val::Int(number)) => format!("{}{:b}", sign(*number), number.unsigned_abs()),
        ('o', Val::Int(number)) => format!("{}{:o}", sign(*number), number.unsigned_abs()),
        ('x', Val::Int(number)) => format!("{}{:x}", sign(*number), number.unsigned_abs()),
        ('x', Val::String(text)) => hex::encode(&**text),
        ('x', Val::Bytes(bytes)) => hex::encode(bytes),
        ('X', _) => convert('x', precision, value, context)?.to_ascii_uppercase(),
        _ => return Err(Fault::types(&format!("%{conversion}"), [value.type_name()])),
    })
}

/// The exponent has a sign and at least two digits.
fn scientific(number: f64, places: usize) -> String {
    let text = format!("{number:.places$e}");
    let Some((mantissa, exponent)) = text.split_once('e') else { return text };
    format!("{mantissa}e{:+03}", exponent.parse::<i32>().unwrap_or(0))
}

/// What `%s` gives. The entries of a map are sorted.
fn plain(value: &Val<'_>, context: &mut Context, depth: usize) -> Result<String, Fault> {
    if depth > MAX_VALUE_DEPTH {
        return Err(Fault::ValueTooDeep);
    }
    Ok(match value {
        Val::Null => "null".to_owned(),
        Val::Double(number) if number.is_infinite() => if *number < 0.0 { "-Infinity" } else { "Infinity" }.to_owned(),
        Val::List(list) => {
            let items = list.to_vec(context)?;
            let items = items.iter().map(|item| plain(item, context, depth + 1)).collect::<Result<Vec<_>, _>>()?;
            format!("[{}]", items.join(", "))
        }
        Val::Map(map) => {
            let mut entries = Vec::new();
            for (key, value) in map.entries(context)? {
                entries.push([plain(&key, context, depth + 1)?, plain(&value, context, depth + 1)?]);
            }
            entries.sort_unstable();
            format!("{{{}}}", entries.iter().map(|entry| entry.join(": ")).collect::<Vec<_>>().join(", "))
        }
        _ => functions::to_string(value).ok_or_else(|| Fault::types("%s", [value.type_name()]))??.into_owned(),
    })
}
