//! The conversions of the types that DuckDB would unite wrongly.
//!
//! DuckDB reads a time without a zone in the reader's zone, and rounds decimals whose union has over 38 digits.

use levada_table_format::records::{Conversion, StoredColumn};

/// The conversion that an earlier type may need for the type of `column`.
pub(crate) fn to_type_of(column: &StoredColumn) -> Option<Conversion> {
    match column.schema.clone().into_schema().name.as_deref()? {
        "io.debezium.time.ZonedTimestamp" => Some(Conversion::Instant),
        "io.debezium.time.Timestamp" | "io.debezium.time.MicroTimestamp" => Some(Conversion::LocalTime),
        "io.debezium.data.VariableScaleDecimal" => Some(Conversion::Decimal),
        _ => None,
    }
}

/// The condition that a Parquet column with this `type`, `scale` and number of whole `digits` needs the conversion.
pub(crate) fn is_needed(conversion: Conversion) -> &'static str {
    match conversion {
        Conversion::Instant => "type IN ('TIMESTAMP', 'TIMESTAMP_MS', 'TIMESTAMP_NS')",
        Conversion::LocalTime => "type = 'TIMESTAMP WITH TIME ZONE'",
        Conversion::Decimal => "type LIKE 'DECIMAL%' AND (scale > 18 OR digits > 20)",
    }
}

/// The value of an Iceberg history's column. That keeps its earlier type until the table's next change.
pub(crate) fn history_value(column: &str, conversion: Conversion) -> String {
    let (earlier, present) = match conversion {
        Conversion::Instant => ("timestamp", "timestamptz"),
        Conversion::LocalTime => ("timestamptz", "timestamp"),
        Conversion::Decimal => return column.to_owned(),
    };

    let value = converted(&format!("{column}::{earlier}"), conversion);
    format!("if(typeof({column}) = typeof(NULL::{earlier}), {value}, {column}::{present})")
}

/// The expression for the converted `value`. It fails rather than round a decimal.
pub(crate) fn converted(value: &str, conversion: Conversion) -> String {
    match conversion {
        Conversion::Instant | Conversion::LocalTime => format!("timezone('UTC', {value})"),
        Conversion::Decimal => format!(
            "if({value}::varchar !~ '-?[0-9]{{0,20}}([.][0-9]{{0,18}}0*)?', \
             error('An earlier decimal does not fit its new type. Run `levada resync` for this table.'), \
             {value}::decimal(38, 18))"
        ),
    }
}
