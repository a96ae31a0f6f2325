//! Converts between the values that the server returns and the text that a verification compares.

use crate::{
    datatype::{Column, ColumnType as Type},
    reader::big_endian,
};
use levada_connector_api::{
    Bytes,
    verify::{Cell, Kind, Row},
};

/// The name under which `levada-verify` knows the form of spatial values.
pub(super) const GEOMETRY: &str = levada_table_sync::setup::database::SRID_AND_WKB;

/// The form of a column's values.
pub(super) fn kind_of(column: &Column) -> Kind {
    match column.kind {
        Type::Bit { bits: 1 } => Kind::Boolean,
        Type::Integer { .. } | Type::Decimal { .. } | Type::Year | Type::Bit { .. } => Kind::Number,
        Type::Float => Kind::Float32,
        Type::Double => Kind::Float64,
        Type::Date | Type::DateTime { .. } | Type::Timestamp { .. } => Kind::Timestamp,
        Type::Time { .. } => Kind::Time,
        Type::Char { .. }
        | Type::VarChar { .. }
        | Type::Text { .. }
        | Type::Enum { .. }
        | Type::Set { .. }
        | Type::Uuid
        | Type::Inet4 => Kind::Text,
        Type::Binary { .. } | Type::VarBinary { .. } | Type::Blob { .. } => Kind::Bytes,
        Type::Json => Kind::Json,
        Type::Geometry(_) => Kind::Other(GEOMETRY.to_owned()),
        Type::Vector { .. } | Type::Inet6 | Type::Unknown(_) => Kind::Other(format!("mysql {}", column.type_name())),
    }
}

/// Appends a selected value in the form of its kind.
pub(super) fn push(column: &Column, value: Option<&[u8]>, row: &mut Row) {
    let Some(value) = value else { return row.push(Cell::Null) };
    match (&column.kind, column.charset()) {
        (_, Some(charset)) => row.push(Cell::Text(charset.decode(Bytes::copy_from_slice(value)).as_bytes())),
        (Type::Bit { .. }, _) => row.push(Cell::Text(big_endian(value).to_string().as_bytes())),
        (
            Type::Binary { .. } | Type::VarBinary { .. } | Type::Blob { .. } | Type::Geometry(_) | Type::Vector { .. },
            _,
        ) => {
            row.push(Cell::Text(format!("\\x{}", hex::encode(value)).as_bytes()));
        }
        _ => row.push(Cell::Text(value)),
    }
}

/// A key's value as the server would return it, given its text in the source or in a target. A string stays in UTF-8.
pub(super) fn selected(column: &Column, text: &str) -> Vec<u8> {
    let converted = match column.kind {
        Type::Binary { .. } | Type::VarBinary { .. } | Type::Blob { .. } => {
            text.strip_prefix("\\x").and_then(|digits| hex::decode(digits).ok())
        }
        Type::Bit { bits } => {
            let number = match text {
                "t" | "true" => Some(1),
                "f" | "false" => Some(0),
                _ => text.parse::<u64>().ok(),
            };
            number.and_then(|number| {
                Some(number.to_be_bytes().get(8_usize.checked_sub(bits.div_ceil(8).into())?..)?.to_vec())
            })
        }
        // A target may print fewer or more trailing zeros than the scale has digits.
        Type::Decimal { scale, .. } => {
            let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
            let number = format!("{whole}.{:0<1$}", fraction.trim_end_matches('0'), usize::from(scale));
            Some(number.trim_end_matches('.').as_bytes().to_vec())
        }
        Type::DateTime { .. } | Type::Timestamp { .. } => {
            let local = ["Z", "+00:00", "+00"].iter().find_map(|zone| text.strip_suffix(zone)).unwrap_or(text);
            Some(local.replacen('T', " ", 1).into_bytes())
        }
        _ => None,
    };
    converted.unwrap_or_else(|| text.as_bytes().to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::datatype::Format;

    #[test]
    fn the_keys_of_targets_become_the_servers_values() {
        for (kind, text, expected) in [
            (Type::VarBinary { length: 4 }, "\\x00ff", b"\x00\xff".as_slice()),
            (Type::Decimal { precision: 5, scale: 2 }, "1.5", b"1.50"),
            (Type::Decimal { precision: 5, scale: 0 }, "10.0", b"10"),
            (Type::Bit { bits: 9 }, "257", b"\x01\x01"),
            (Type::Bit { bits: 1 }, "t", b"\x01"),
            (Type::Timestamp { precision: 1 }, "2024-01-02T03:04:05.6Z", b"2024-01-02 03:04:05.6"),
            (Type::DateTime { precision: 0 }, "2024-01-02 03:04:05+00", b"2024-01-02 03:04:05"),
        ] {
            let column =
                Column { name: String::new(), kind, nullable: false, format: Format::Standard, declared: None };
            assert_eq!(selected(&column, text), expected, "{text}");
        }
    }
}
