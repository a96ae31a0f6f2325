//! Lets decoders build a value in its final place.
//!
//! A [`Value`] is written field by field but moved in wide copies, which stall on those writes. Returning it through a few
//! calls costs more than decoding it, so the loop over a struct's fields passes a slot down instead.

use levada_connector_api::Value;

/// Stores a value in a slot that holds null.
#[inline]
pub fn fill(slot: &mut Value, value: Value) {
    debug_assert!(slot.is_null());
    // An assignment would call the destructor of the null.
    std::mem::forget(std::mem::replace(slot, value));
}

/// Creates `count` slots.
#[inline]
pub fn nulls(count: usize) -> Vec<Value> {
    (0..count).map(|_| Value::Null).collect()
}
