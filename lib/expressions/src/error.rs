//! Errors of compilation and evaluation. They name types and positions, never a record's values (invariant 12).

use crate::unavailable::REMEDY;
use crate::{compile, decimal, eval};

/// The type name of a value that the CDC source did not receive.
pub(crate) const UNAVAILABLE: &str = "unavailable";

/// A place in the source of an expression, counted from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Position {
    pub(crate) line: usize,
    pub(crate) column: usize,
}

impl Position {
    pub(crate) const START: Self = Self { line: 1, column: 1 };
}

/// Why an expression does not compile, or has no result for a record.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {}, column {}: {}", .0.0.line, .0.0.column, .0.1)]
pub struct ExpressionError(Box<(Position, Fault)>);

impl ExpressionError {
    /// The line of the error in the expression, counted from 1.
    pub fn line(&self) -> usize {
        self.0.0.line
    }

    /// The column of the error in characters, counted from 1.
    pub fn column(&self) -> usize {
        self.0.0.column
    }

    /// Whether the expression read a field or index that the record lacks, or a field of null.
    pub fn is_missing_field(&self) -> bool {
        matches!(self.0.1, Fault::NoField(_) | Fault::FieldOfNull(_) | Fault::NoEntry)
    }

    /// Whether the expression needs a value that the CDC source did not receive.
    pub fn is_unavailable(&self) -> bool {
        self.0.1 == Fault::Unavailable
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Fault {
    #[error("{0}")]
    Syntax(String),
    #[error("the expression is longer than {} bytes; split it across several transforms", compile::MAX_SOURCE_BYTES)]
    TooLong,
    #[error("the expression is nested deeper than {} levels; simplify it", compile::MAX_NESTING)]
    TooDeep,
    #[error("unknown variable {0}; use key, value, headers, topic, partition or timestamp, as in value.{0}")]
    UnknownVariable(String),
    #[error("unknown function {0}; the reference on expressions lists the functions")]
    UnknownFunction(String),
    #[error("wrong arguments; write {0}")]
    Usage(&'static str),
    #[error("invalid regular expression: {0}")]
    Regex(String),
    #[error("{0} does not mean the same in this script language and in CEL")]
    NotPortable(String),
    #[error("no field {0}; check the name, or test for it with has()")]
    NoField(String),
    #[error("cannot read field {0} of null; test for it with has()")]
    FieldOfNull(String),
    #[error("no such key or index; test for it with `in` or size()")]
    NoEntry,
    #[error("{operation} does not apply to ({types}); {}", remedy(*.has_null))]
    Types { operation: String, types: String, has_null: bool },
    #[error(
        "{operation} compares {left} with {right}, which are never equal; convert one side with int(), decimal(), string() \
         or timestamp(), or wrap it in dyn() if its type differs between records"
    )]
    NeverEqual { operation: &'static str, left: &'static str, right: &'static str },
    #[error("an optional value is compared with a plain one; unwrap it with orValue() or value()")]
    OptionalCompared,
    #[error("the optional has no value; use orValue(), or test for it with hasValue()")]
    NoValue,
    #[error("it needs the value of a field, but {REMEDY}")]
    Unavailable,
    #[error("the result must be {expected}, but it is {found}")]
    Result { expected: &'static str, found: &'static str },
    #[error("the value is not a valid {0}")]
    Invalid(&'static str),
    #[error("the result is out of range for {0}")]
    Range(&'static str),
    #[error("division by zero")]
    DivisionByZero,
    #[error("a decimal has more than {} digits", decimal::MAX_DIGITS)]
    DecimalTooLarge,
    #[error(
        "the decimal does not fit a double, and a record without a schema has no decimals; use string() or double()"
    )]
    InexactDouble,
    #[error("the evaluation takes more than {} steps on this record; simplify the expression", eval::MAX_STEPS)]
    TooManySteps,
    #[error("a value is nested deeper than {} levels", eval::MAX_VALUE_DEPTH)]
    ValueTooDeep,
}

fn remedy(has_null: bool) -> &'static str {
    if has_null {
        "test for null first, with has() or != null"
    } else {
        "convert with int(), double(), decimal(), string() or timestamp()"
    }
}

impl Fault {
    #[cold]
    pub(crate) fn at(self, position: Position) -> ExpressionError {
        ExpressionError(Box::new((position, self)))
    }

    #[cold]
    pub(crate) fn result(expected: &'static str, found: &'static str) -> Self {
        if found == UNAVAILABLE { Self::Unavailable } else { Self::Result { expected, found } }
    }

    #[cold]
    pub(crate) fn types<'a>(operation: &str, types: impl IntoIterator<Item = &'a str>) -> Self {
        let types = Vec::from_iter(types);
        if types.contains(&UNAVAILABLE) {
            return Self::Unavailable;
        }
        Self::Types { operation: operation.to_owned(), has_null: types.contains(&"null"), types: types.join(", ") }
    }
}
