//! The schema and decoder of a column, which are computed once.

use super::Decode;
use levada_connector_api::{Schema, Value};

/// How a column's values are represented.
#[derive(Clone, Debug)]
pub(crate) struct Codec {
    /// The schema of a non-null value.
    pub schema: Schema,
    /// How its text becomes a value.
    pub decode: Decode,
    /// The placeholder for a value that the server did not send.
    pub placeholder: Value,
}
