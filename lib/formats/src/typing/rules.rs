//! What a target allows an inference to do, and how a record is divided into fields.

use super::{Classified, declared::for_each_inferred};
use crate::{FormatError, Result, exact_number::verbatim_text};
use levada_connector_api::Value;

/// The field of a record that is not an object.
const WHOLE_VALUE: &str = "__value";

/// Whether an existing column of integers may get a type with fractions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Widening {
    /// The fractions get a second column.
    Never,
    /// Only if the columns have recorded that no earlier integer would be rounded.
    IfExact,
    /// The target takes care of the earlier integers.
    Always,
}

/// The rules for one target.
#[derive(Clone, Copy, Debug)]
pub struct Rules {
    /// Whether nested values are JSON, and ISO 8601 strings are times. Otherwise they are structs, lists and strings.
    pub is_flat: bool,
    /// Whether an existing column of integers may get a type with fractions.
    pub widens: Widening,
    /// Whether the target has [`super::Kind::Numeric`].
    pub has_numeric: bool,
    /// The maximum number of columns in a row or struct, apart from [`super::EXTRA`].
    pub max_columns: usize,
    /// Whether a column can have this name.
    pub allows_name: fn(&str) -> bool,
}

impl Rules {
    /// `preset=json`.
    pub const FLAT: Self = Self {
        is_flat: true,
        widens: Widening::Never,
        has_numeric: false,
        max_columns: 500,
        allows_name: |name| !name.is_empty() && !name.contains('\0'),
    };

    /// `schemaless.schema.infer`.
    pub const NESTED: Self = Self { is_flat: false, widens: Widening::Always, max_columns: 2000, ..Self::FLAT };

    /// Fails for a record that cannot become a row.
    pub fn check(self, record: &Value) -> Result<()> {
        if self.is_flat || is_object(record) {
            return Ok(());
        }
        Err(FormatError::record("the value is not a JSON object, so it has no fields to infer a schema from"))
    }

    /// Calls `visit` with the name and the value of each field, which is `None` for null.
    pub(super) fn for_each_field<'a>(self, record: &'a Value, mut visit: impl FnMut(&'a str, Option<Classified<'a>>)) {
        match record {
            Value::Map(members) if is_object(record) => {
                for (name, value) in members {
                    if let Value::String(name) = name {
                        visit(name, Classified::new(value, None, self.is_flat));
                    }
                }
            }
            Value::Struct(row) if verbatim_text(row).is_none() => for_each_inferred(row, visit),
            other => visit(WHOLE_VALUE, Classified::new(other, None, self.is_flat)),
        }
    }
}

fn is_object(value: &Value) -> bool {
    matches!(value, Value::Map(members) if members.iter().all(|(name, _)| matches!(name, Value::String(_))))
}
