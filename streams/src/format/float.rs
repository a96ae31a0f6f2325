//! Floating-point numbers as JSON.

use serde_json::{Number, Value};

/// JSON has no infinity or NaN, so those become strings.
pub(super) fn from_f64(number: f64) -> Value {
    Number::from_f64(number).map_or_else(|| number.to_string().into(), Value::Number)
}

/// Converts through the shortest decimal representation, so that 0.1 stays 0.1.
pub(super) fn from_f32(number: f32) -> Value {
    from_f64(number.to_string().parse().unwrap_or(number.into()))
}
