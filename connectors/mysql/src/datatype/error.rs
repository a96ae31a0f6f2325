//! Why a column or a value cannot be converted.

use crate::reader::Malformed;

/// A column that cannot be described or represented.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum TypeError {
    #[error("column {column} has the unsupported type {name}; add it to column.exclude.list")]
    Unsupported { column: String, name: String },
    #[error("column {column} has an unknown character set; convert it to utf8mb4, or add it to column.exclude.list")]
    UnknownCharset { column: String },
    #[error("information_schema has an unexpected description of column {column}")]
    Catalog { column: String },
    #[error("a value of column {column} cannot be used in a comparison; use a key with other columns")]
    NoLiteral { column: String },
}

/// A value that cannot be converted. The caller adds the table and the column.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ValueError {
    #[error("the value is not valid for its column's type")]
    Malformed,
    #[error("the date does not exist; correct it, or set time.precision.mode=structured")]
    InvalidDate,
    #[error("the date has a zero part; correct it, or set time.precision.mode=structured")]
    ZeroDate,
    #[error(
        "the time is negative or longer than a day, which does not fit a time of day; use the default time.precision.mode"
    )]
    TimeRange,
    #[error("the time does not fit 64 bits of nanoseconds; set time.precision.mode=microseconds")]
    NanosRange,
    #[error("the value is not a label of its ENUM; correct it")]
    InvalidLabel,
    #[error(
        "the binary log has only the changed part of a JSON value; set binlog_row_image=FULL, or \
         binlog_row_value_options='', and take a new snapshot"
    )]
    PartialJson,
}

impl From<Malformed> for ValueError {
    fn from(_: Malformed) -> Self {
        Self::Malformed
    }
}

/// A value of a row that cannot be converted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{source}")]
pub(crate) struct ColumnError {
    pub column: usize,
    pub source: ValueError,
}
