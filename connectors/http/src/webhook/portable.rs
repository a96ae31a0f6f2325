//! Decides whether every table can store a JSON document. Pure.

use levada_formats::{ReadLimits, json_read};
use serde_json::{Number, Value as Json, value::RawValue};

/// MariaDB's JSON columns have the lowest limit, of 31 levels.
const MAX_DEPTH: usize = 30;
/// MySQL reads each number of a JSON column as a double, and PostgreSQL's `numeric` has a limited number of digits.
const MAX_DIGITS: usize = 300;

/// Whether sinks can parse the document, and databases accept it as JSON. A bare `null` would be a tombstone.
pub(super) fn is_portable(document: &RawValue) -> bool {
    if json_read::has_too_many_values(document.get().as_bytes(), ReadLimits::default()) {
        return false;
    }

    // Unlike the check of a raw value, parsing rejects half of a surrogate pair.
    serde_json::from_str(document.get()).is_ok_and(|json: Json| !json.is_null() && fits(&json, MAX_DEPTH))
}

fn fits(json: &Json, levels: usize) -> bool {
    match json {
        Json::Array(items) => levels > 0 && items.iter().all(|item| fits(item, levels - 1)),
        Json::Object(members) => levels > 0 && members.values().all(|member| fits(member, levels - 1)),
        Json::Number(number) => digits(number).is_some_and(|digits| digits <= MAX_DIGITS),
        Json::Null | Json::Bool(_) | Json::String(_) => true,
    }
}

/// An upper bound of a number's digits when it is written without an exponent.
fn digits(number: &Number) -> Option<usize> {
    let text = number.as_str();
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    mantissa.len().checked_add(exponent.parse::<isize>().ok()?.unsigned_abs())
}
