//! A column in SQL: its type's name, how to select it, and its values as literals.

use super::{
    catalog::as_in_catalog,
    charset::Charset,
    column::{
        Column,
        ColumnType::{
            Binary, Bit, Blob, Char, Date, DateTime, Decimal, Double, Enum, Float, Geometry, Inet4, Inet6, Integer,
            Json, Set, Text, Time, Timestamp, Unknown, Uuid, VarBinary, VarChar, Vector, Year,
        },
    },
    error::TypeError,
};
use crate::reader::big_endian;
use bytes::Bytes;
use levada_connector_api::Str;

impl Column {
    /// What a query must select so that the codec gets the exact value.
    pub(crate) fn select_expression(&self) -> String {
        let name = format!("`{}`", self.name.replace('`', "``"));
        match self.kind {
            // The server prints a FLOAT with six digits, and a DOUBLE(M, D) with D places.
            Float | Double => format!("{name} * 1e0"),
            _ => name,
        }
    }

    /// Whether each of its values has a [`Self::literal`]. The catalog shows some characters of labels as `?`.
    pub(crate) fn has_literals(&self) -> bool {
        !matches!(self.kind, Json | Geometry(_) | Vector { .. } | Unknown(_))
            && self.declared.as_ref().is_none_or(|declared| declared.column_type != "year(2)")
            && self.labels().iter().all(|label| !label.contains('?'))
    }

    /// A selected value as a literal that compares with the column in the order of its index.
    pub(crate) fn literal(&self, text: &[u8]) -> Result<String, TypeError> {
        let only = |symbols: &[u8]| {
            let is_plain = !text.is_empty() && text.iter().all(|byte| byte.is_ascii_digit() || symbols.contains(byte));
            str::from_utf8(text).ok().filter(|_| is_plain)
        };
        let decoded = |charset: &Charset| charset.decode(Bytes::copy_from_slice(text));
        let literal = match &self.kind {
            // MariaDB compares a YEAR(2) by its two digits, but sorts it by the whole year.
            Year if text.len() == 2 => None,
            Integer { .. } | Decimal { .. } | Year => only(b"-.").map(str::to_owned),
            Float | Double => {
                only(b"-+.e").and_then(|text| text.parse::<f64>().ok()).map(|number| format!("{number:e}"))
            }
            Bit { .. } => Some(big_endian(text).to_string()),
            Date | Time { .. } | DateTime { .. } | Timestamp { .. } | Uuid | Inet4 | Inet6 => {
                only(b"-:. abcdef").map(|text| format!("'{text}'"))
            }
            Char { charset, .. } | VarChar { charset, .. } | Text { charset, .. } => {
                Some(format!("_{} X'{}'", charset.name(), hex::encode(text)))
            }
            Binary { .. } | VarBinary { .. } | Blob { .. } => Some(format!("X'{}'", hex::encode(text))),
            // These sort by number, but would be compared with a string by name.
            Enum { labels, charset } => {
                let number = position(labels, &decoded(charset)).map(|index| index + 1);
                number.or(text.is_empty().then_some(0)).map(|number| number.to_string())
            }
            Set { labels, charset } => decoded(charset)
                .split(',')
                .filter(|_| !text.is_empty())
                .try_fold(0u64, |bits, label| Some(bits | 1u64.checked_shl(position(labels, label)? as u32)?))
                .map(|bits| bits.to_string()),
            Json | Geometry(_) | Vector { .. } | Unknown(_) => None,
        };
        literal.ok_or_else(|| TypeError::NoLiteral { column: self.name.clone() })
    }

    /// The type without its arguments, such as `INT UNSIGNED`.
    pub(crate) fn type_name(&self) -> String {
        format!("{}{}", self.base_name(), self.sign()).to_ascii_uppercase()
    }

    /// The type with its arguments, such as `decimal(10,2)`.
    pub(crate) fn sql_type(&self) -> String {
        let quoted = |label: &Str| format!("'{}'", label.replace('\\', "\\\\").replace('\'', "''"));
        let arguments = match (self.length(), self.scale()) {
            _ if !self.labels().is_empty() => {
                format!("({})", self.labels().iter().map(quoted).collect::<Vec<_>>().join(","))
            }
            (Some(length), Some(scale)) => format!("({length},{scale})"),
            (Some(length), None) => format!("({length})"),
            (None, _) => String::new(),
        };
        format!("{}{arguments}{}", self.base_name(), self.sign())
    }

    /// The type's first argument. For ENUM and SET, it is the number that Debezium reports.
    pub(crate) fn length(&self) -> Option<u32> {
        match &self.kind {
            Decimal { precision: length, .. } | Bit { bits: length } => Some((*length).into()),
            Time { precision } | DateTime { precision } | Timestamp { precision } => {
                (*precision > 0).then_some((*precision).into())
            }
            Char { length, .. } | VarChar { length, .. } | Binary { length } | VarBinary { length } => Some(*length),
            Vector { dimensions } => Some(*dimensions),
            Enum { .. } => Some(1),
            Set { labels, .. } => Some((2 * labels.len() as u32).saturating_sub(1)),
            _ => None,
        }
    }

    pub(crate) fn scale(&self) -> Option<u32> {
        if let Decimal { scale, .. } = self.kind { Some(scale.into()) } else { None }
    }

    /// The constant of `java.sql.Types` that Debezium reports.
    pub(crate) fn jdbc_type(&self) -> i32 {
        match self.kind {
            Integer { bytes: 1, .. } => -6,
            Integer { bytes: 2, .. } => 5,
            Integer { bytes: 8, .. } => -5,
            Integer { .. } | Year => 4,
            Float => 6,
            Double => 8,
            Decimal { .. } => 3,
            Bit { .. } => -7,
            Date => 91,
            Time { .. } => 92,
            DateTime { .. } => 93,
            Timestamp { .. } => 2014,
            Char { .. } | Enum { .. } | Set { .. } => 1,
            VarChar { .. } | Text { .. } => 12,
            Binary { .. } => -2,
            VarBinary { .. } => -3,
            Blob { .. } => 2004,
            Json | Geometry(_) | Vector { .. } | Uuid | Inet4 | Inet6 | Unknown(_) => 1111,
        }
    }

    pub(crate) fn charset(&self) -> Option<Charset> {
        self.kind.charset()
    }

    /// The labels of an ENUM or a SET.
    pub(crate) fn labels(&self) -> &[Str] {
        self.kind.labels()
    }

    fn sign(&self) -> &'static str {
        if matches!(self.kind, Integer { unsigned: true, .. }) { " unsigned" } else { "" }
    }

    pub(super) fn base_name(&self) -> &str {
        let sized = |names: [&'static str; 4], bytes: u8| names[usize::from(bytes.clamp(1, 4)) - 1];
        match &self.kind {
            Integer { bytes: 8, .. } => "bigint",
            Integer { bytes, .. } => sized(["tinyint", "smallint", "mediumint", "int"], *bytes),
            Float => "float",
            Double => "double",
            Decimal { .. } => "decimal",
            Bit { .. } => "bit",
            Year => "year",
            Date => "date",
            Time { .. } => "time",
            DateTime { .. } => "datetime",
            Timestamp { .. } => "timestamp",
            Char { .. } => "char",
            VarChar { .. } => "varchar",
            Text { length_bytes, .. } => sized(["tinytext", "text", "mediumtext", "longtext"], *length_bytes),
            Binary { .. } => "binary",
            VarBinary { .. } => "varbinary",
            Blob { length_bytes } => sized(["tinyblob", "blob", "mediumblob", "longblob"], *length_bytes),
            Enum { .. } => "enum",
            Set { .. } => "set",
            Json => "json",
            Geometry(kind) => kind.name(),
            Vector { .. } => "vector",
            Uuid => "uuid",
            Inet4 => "inet4",
            Inet6 => "inet6",
            Unknown(name) => name,
        }
    }
}

/// The index of a label, unless the catalog's spelling makes it ambiguous.
fn position(labels: &[Str], label: &str) -> Option<usize> {
    labels.iter().position(|known| known == label).or_else(|| {
        let shown = as_in_catalog(label);
        let mut matches = labels.iter().enumerate().filter(|(_, known)| known.as_str() == shown);
        matches.next().filter(|_| matches.next().is_none()).map(|(index, _)| index)
    })
}
