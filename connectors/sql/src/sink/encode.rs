//! Values as SQL literals for their columns. A value that its column would round or reinterpret is rejected.
//!
//! The decisions are made once for a field and its column, so a value costs one pass and no allocation of its own.

use super::target::Target;
use crate::{
    column_type::{ColumnType, Kind},
    literal, time,
};
use levada_connector_api::{Schema, SchemaType, Value, logical};
use levada_connector_kit::{
    Zone,
    jdbc::{
        Backend,
        sink::{
            Dialect,
            encode::{self, DEBEZIUM_TIME, EncodeError, Exact, INSTANTS, LISTED_TIME, Unit, number, structs, whole},
        },
    },
};
use levada_formats::json_value::{Decimals, JsonError, JsonStyle, Maps};
use std::sync::Arc;

/// Decimals are strings, because MySQL and most readers of JSON would round a long number.
const JSON: JsonStyle = JsonStyle {
    decimals: Decimals::String(|unscaled, scale, out| {
        number::decimal(unscaled, scale, out).map_err(|error| JsonError::new(error.0))
    }),
    maps: Maps::ByKeys,
    max_depth: 100,
    ..JsonStyle::PLAIN
};

/// The logical type of a field's values.
#[derive(Clone, Debug)]
enum Form {
    /// The base type alone.
    Plain,
    Decimal(i32),
    VariableDecimal,
    Days,
    Clock(Unit),
    /// A count since 1970, or a string with such a count or with ISO 8601.
    Moment(Unit),
    /// ISO 8601, which is an instant if it has an offset.
    Iso,
    /// A local time in ISO 8601, whose `Z` is ignored.
    IsoLocal,
    Structured,
    /// Bytes with the lowest bit first.
    Bits,
    Geometry,
    Json(Arc<Schema>),
    /// An array of dates, times or decimals, which JSON shows as strings instead of their raw numbers.
    List(Box<Encoder>),
}

#[derive(Clone, Debug)]
pub(super) struct Encoder {
    backend: Backend,
    form: Form,
    column: Kind,
    is_number: bool,
    /// The length to which the column pads bytes with zeros: that of MySQL's `BINARY`, else 0.
    padded_bytes: usize,
    /// The time zone to which instants are converted, or `None` if they are not converted.
    zone: Option<Zone>,
    /// `None` if the column holds every value of the field, or rounding is allowed.
    exact: Option<Exact>,
    exact_nanos: bool,
}

impl Encoder {
    pub(super) fn new(
        backend: Backend,
        target: &Target,
        schema: &Arc<Schema>,
        column: &ColumnType,
    ) -> Result<Self, EncodeError> {
        let settings = &target.settings;
        let (mut form, is_instant) = form(schema, column, settings.dialect);
        if let (SchemaType::Array, Some(items)) = (schema.kind, &schema.value_schema) {
            let element = Self::new(backend, target, items, &ColumnType::parse(backend, "text"))?;
            if matches!(element.form, Form::VariableDecimal | Form::Days | Form::Clock(_) | Form::Moment(_)) {
                form = Form::List(Box::new(element));
            }
        }
        let is_bytes = matches!(form, Form::Plain) && schema.kind == SchemaType::Bytes;
        let is_number =
            matches!(form, Form::Plain | Form::Decimal(_) | Form::VariableDecimal) && schema.kind != SchemaType::String;
        // MySQL would read bytes as a number, and a number as the digits of a date.
        if backend != Backend::Sqlite && (is_bytes && column.is_number() || is_number && column.is_temporal()) {
            return Err(EncodeError::new(format!(
                "a value of type {:?} does not fit a column of type {}; convert it with the Cast or TimestampConverter transform",
                schema.kind, column.declared
            )));
        }
        let exact =
            if backend == Backend::Sqlite { sqlite_check(schema, column) } else { mysql_check(&form, schema, column) };
        let is_padded = backend != Backend::Sqlite && column.declared.starts_with("binary(");
        Ok(Self {
            backend,
            form,
            column: column.kind,
            is_number: column.is_number(),
            padded_bytes: column.length.filter(|_| is_padded).and_then(|length| length.try_into().ok()).unwrap_or(0),
            zone: target.zone.clone().filter(|_| is_instant && column.kind != Kind::Timestamp),
            exact: exact.filter(|_| !settings.rounding),
            exact_nanos: !settings.rounding && settings.native,
        })
    }

    /// Appends the literal of a value that is not null. `text` is scratch space.
    pub(super) fn write(&self, value: &Value, text: &mut Vec<u8>, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        text.clear();
        match (&self.form, value) {
            (Form::Plain, Value::String(string)) => self.string(string.as_bytes(), out),
            // Pad the value as the column does. An unpadded key would not match its stored row.
            (Form::Plain, Value::Bytes(bytes)) if bytes.len() < self.padded_bytes => {
                text.extend_from_slice(bytes);
                text.resize(self.padded_bytes, 0);
                literal::write_bytes(text, out);
                Ok(())
            }
            (Form::Plain, Value::Bytes(bytes)) => {
                literal::write_bytes(bytes, out);
                Ok(())
            }
            (Form::Plain, value) => {
                match value {
                    Value::Boolean(value) => text.push(b'0' + u8::from(*value)),
                    // Write all digits of the DOUBLE value, because the server compares a FLOAT column with a literal
                    // as a DOUBLE.
                    Value::Float32(value) if self.column == Kind::Float => {
                        number::float(f64::from(*value), f64::from(*value), text);
                    }
                    Value::Float32(value) => number::float(f64::from(*value), *value, text),
                    Value::Float64(value) => number::float(*value, *value, text),
                    value => encode::integer(whole(value)?, text),
                }
                self.number(text, out)
            }
            (Form::Decimal(scale), Value::Bytes(unscaled)) => {
                number::decimal(unscaled, *scale, text)?;
                self.decimal(text, out)
            }
            (Form::VariableDecimal, Value::Struct(value)) => {
                structs::variable_decimal(value, text)?;
                self.decimal(text, out)
            }
            (Form::Days, value) => {
                encode::time::days(whole(value)?, text);
                self.date(text, out)
            }
            (Form::Clock(unit), value) => {
                // Encode it as a duration, because MySQL's TIME may be negative or longer than a day.
                encode::time::duration(self.micros(whole(value)?, *unit)?, text);
                self.string(text, out)
            }
            (Form::Moment(unit), Value::String(string)) => match string.trim().parse() {
                Ok(count) => self.moment(count, *unit, text, out),
                Err(_) => self.iso(string.trim(), text, out),
            },
            (Form::Moment(unit), value) => self.moment(whole(value)?, *unit, text, out),
            (Form::Iso, Value::String(string)) => self.iso(string, text, out),
            (Form::IsoLocal, Value::String(string)) => self.string(string.trim_end_matches('Z').as_bytes(), out),
            (Form::Structured, Value::Struct(value)) => {
                structs::structured(value, text)?;
                let string = String::from_utf8_lossy(text).into_owned();
                text.clear();
                self.iso(&string, text, out)
            }
            (Form::Bits, Value::Bytes(bytes)) => {
                let (low, high) = bytes.split_at(bytes.len().min(8));
                if high.iter().any(|byte| *byte != 0) {
                    return Err(EncodeError::new("it has more than 64 bits"));
                }
                let bits = low.iter().rev().fold(0u64, |bits, byte| bits << 8 | u64::from(*byte));
                self.number(bits.to_string().as_bytes(), out)
            }
            (Form::Geometry, Value::Struct(value)) => {
                let Value::Bytes(wkb) = structs::field(value, "wkb") else {
                    return Err(EncodeError::new("the struct has no wkb"));
                };
                if self.column == Kind::Geometry {
                    // MySQL's own format: the reference system, then well-known binary.
                    text.extend((whole(structs::field(value, "srid")).unwrap_or(0) as u32).to_le_bytes());
                }
                text.extend_from_slice(wkb);
                literal::write_bytes(text, out);
                Ok(())
            }
            (Form::List(element), Value::Array(items)) => {
                let (start, mut json) = (out.len(), vec![b'[']);
                for (index, item) in items.iter().enumerate() {
                    json.extend_from_slice(if index == 0 { b"" } else { b"," });
                    if item.is_null() {
                        json.extend_from_slice(b"null");
                        continue;
                    }
                    // The element's encoder leaves its unquoted text in `text`. These types need no JSON escaping.
                    element.write(item, text, out)?;
                    out.truncate(start);
                    json.push(b'"');
                    json.extend_from_slice(text);
                    json.push(b'"');
                }
                json.push(b']');
                self.string(&json, out)
            }
            (Form::Json(schema), value) => {
                JSON.write(value, Some(schema), text).map_err(|error| EncodeError::new(error.message))?;
                self.string(text, out)
            }
            _ => Err(EncodeError::new("the value is not what its schema says")),
        }
    }

    fn check(&self, text: &[u8]) -> Result<(), EncodeError> {
        let Some(exact) = self.exact else { return Ok(()) };
        // A double preserves any 15 digits, and SQLite stores a 64-bit integer exactly.
        let is_integer =
            || self.column != Kind::Double && std::str::from_utf8(text).is_ok_and(|text| text.parse::<i64>().is_ok());
        if exact == Exact::Double && (text.len() <= 15 && !text.contains(&b'e') || is_integer()) {
            return Ok(());
        }
        let fix = if self.backend == Backend::Sqlite { "use a TEXT column" } else { "widen the column" };
        exact
            .loss(text)
            .map_or(Ok(()), |loss| Err(EncodeError::new(format!("{loss}; {fix}, or set rounding.allowed=true"))))
    }

    fn string(&self, mut text: &[u8], out: &mut Vec<u8>) -> Result<(), EncodeError> {
        if self.is_number {
            // Accept only numeric strings. MySQL would convert any other string to 0 in a comparison.
            if is_numeric(text.trim_ascii()) {
                return self.number(text.trim_ascii(), out);
            } else if self.backend != Backend::Sqlite {
                return Err(EncodeError::new("it is not a number"));
            }
        }
        while let (Kind::Char, [rest @ .., b' ']) = (self.column, text) {
            text = rest;
        }
        self.check(text)?;
        literal::write_string(self.backend, text, out);
        Ok(())
    }

    fn number(&self, text: &[u8], out: &mut Vec<u8>) -> Result<(), EncodeError> {
        if !self.is_number && self.column != Kind::Any {
            return self.string(text, out);
        }
        let text: &[u8] = match text {
            b"NaN" | b"Infinity" | b"-Infinity" if self.backend != Backend::Sqlite => {
                return Err(EncodeError::new("MySQL and MariaDB cannot store NaN or infinity in a numeric column"));
            }
            // Store NaN as a string, because SQLite would turn the number into null.
            b"NaN" => b"'NaN'",
            b"Infinity" => b"9e999",
            b"-Infinity" => b"-9e999",
            text => self.check(text).map(|()| text)?,
        };
        out.extend_from_slice(text);
        Ok(())
    }

    fn decimal(&self, mut text: &[u8], out: &mut Vec<u8>) -> Result<(), EncodeError> {
        if !self.is_number {
            return self.string(text, out);
        }
        // Remove trailing zeros, because a numeric literal has a limited number of digits and a scale of 127 is common.
        if text.contains(&b'.') {
            while let [rest @ .., b'0'] = text {
                text = rest;
            }
            text = text.strip_suffix(b".").unwrap_or(text);
        }
        self.number(text, out)
    }

    /// A date, or a date with a time.
    fn date(&self, text: &[u8], out: &mut Vec<u8>) -> Result<(), EncodeError> {
        let is_temporal = matches!(self.column, Kind::Date | Kind::DateTime | Kind::Timestamp);
        if is_temporal && self.backend != Backend::Sqlite && (text.get(4) != Some(&b'-') || text.ends_with(b"BC")) {
            return Err(EncodeError::new("it is not a date of the years 1 to 9999; use a text column"));
        }
        self.string(text, out)
    }

    fn micros(&self, count: i64, unit: Unit) -> Result<i64, EncodeError> {
        match unit {
            Unit::Millis => Ok(count.saturating_mul(1000)),
            Unit::Micros => Ok(count),
            Unit::Nanos if self.exact_nanos && count % 1000 != 0 => Err(EncodeError::new(
                "the column keeps microseconds and would drop its nanoseconds; use a BIGINT column, or set rounding.allowed=true",
            )),
            Unit::Nanos => Ok(count.div_euclid(1000)),
        }
    }

    fn moment(&self, count: i64, unit: Unit, text: &mut Vec<u8>, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        encode::time::moment(count, unit, false, text);
        if !text.ends_with(b"infinity") {
            let micros = self.micros(count, unit)?;
            if let Some(zone) = &self.zone {
                text.clear();
                encode::time::moment(time::to_local(zone, micros), Unit::Micros, false, text);
            }
        }
        self.date(text, out)
    }

    fn iso(&self, string: &str, text: &mut Vec<u8>, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        match time::timestamp(string) {
            Some(instant) if instant.has_offset => self.moment(instant.micros, Unit::Micros, text, out),
            _ => self.date(string.as_bytes(), out),
        }
    }
}

/// The form of a field, and whether its values are instants.
fn form(schema: &Arc<Schema>, column: &ColumnType, dialect: Dialect) -> (Form, bool) {
    let name = schema.name.as_deref().unwrap_or_default();
    let unit = |names: &[(&str, Unit)]| names.iter().find(|(known, _)| *known == name).map(|(_, unit)| *unit);
    // Debezium's sink writes Connect's timestamps in UTC.
    let shifts_connect = dialect != Dialect::Debezium;
    let has_date = matches!(column.kind, Kind::DateTime | Kind::Timestamp);
    let form = match (name, name.strip_prefix(DEBEZIUM_TIME).unwrap_or_default()) {
        (logical::DECIMAL, _) => Form::Decimal(schema.scale().unwrap_or(0)),
        ("io.debezium.data.VariableScaleDecimal", _) => Form::VariableDecimal,
        ("io.debezium.data.Bits", _) if column.is_number() => Form::Bits,
        (_, time) if time.starts_with("Structured") => return (Form::Structured, time == "StructuredZonedTimestamp"),
        _ if name.starts_with("io.debezium.data.geometry.") && matches!(column.kind, Kind::Geometry | Kind::Blob) => {
            Form::Geometry
        }
        _ if matches!(schema.kind, SchemaType::Array | SchemaType::Map | SchemaType::Struct) => {
            Form::Json(Arc::clone(schema))
        }
        // A date or time is written to a numeric column as its underlying number.
        _ if column.is_number() => Form::Plain,
        (logical::DATE, _) | (_, "Date") => Form::Days,
        (logical::TIME, _) | (_, "Time") => Form::Clock(Unit::Millis),
        (_, "MicroTime") => Form::Clock(Unit::Micros),
        (_, "MicroDuration") if column.kind == Kind::Time => Form::Clock(Unit::Micros),
        (_, "NanoTime") => Form::Clock(Unit::Nanos),
        (logical::TIMESTAMP, _) => return (Form::Moment(Unit::Millis), shifts_connect),
        (_, "Timestamp") => Form::Moment(Unit::Millis),
        (_, "MicroTimestamp") => Form::Moment(Unit::Micros),
        (_, "NanoTimestamp") => Form::Moment(Unit::Nanos),
        (_, "IsoTimestamp") => Form::Iso,
        (_, "IsoDate" | "IsoTime") => Form::IsoLocal,
        (_, "ZonedTime") if column.kind == Kind::Time => Form::IsoLocal,
        _ => match (unit(&LISTED_TIME), unit(&INSTANTS)) {
            (Some(unit), _) => return (Form::Moment(unit), shifts_connect),
            (_, Some(unit)) => return (Form::Moment(unit), true),
            _ if schema.kind == SchemaType::String && has_date => return (Form::Iso, true),
            _ => Form::Plain,
        },
    };
    (form, false)
}

/// The check for values that the server rounds or truncates even with a strict `sql_mode`.
fn mysql_check(form: &Form, schema: &Schema, column: &ColumnType) -> Option<Exact> {
    use SchemaType::{Boolean, Float32, Float64, Int8, Int16, Int32, Int64};
    let scale = match (form, schema.kind) {
        (Form::Decimal(scale), _) => Some(*scale),
        (Form::Bits, _) | (Form::Plain, Boolean | Int8 | Int16 | Int32 | Int64) => Some(0),
        _ => None,
    };
    let within = |max: i32| scale.is_none_or(|scale| scale > max).then_some(Exact::Scale(max));
    let digits = column.length.unwrap_or(0);
    match (column.kind, form) {
        (Kind::Float | Kind::Double, _) if column.scale.is_some() && schema.kind != Float32 => {
            within(column.scale.unwrap_or(0))
        }
        (Kind::Float, _) => (!matches!(schema.kind, Boolean | Int8 | Int16 | Float32)).then_some(Exact::Real),
        (Kind::Double, _) => (!matches!(schema.kind, Float32 | Float64)).then_some(Exact::Double),
        _ if column.is_number() => within(column.scale.unwrap_or(0)),
        (Kind::Date, Form::Days) => None,
        (Kind::Date, _) => Some(Exact::Midnight),
        (Kind::Time, Form::Days | Form::Moment(_) | Form::Iso) => Some(Exact::Dateless),
        (_, Form::Clock(Unit::Millis) | Form::Moment(Unit::Millis)) if column.is_temporal() && digits >= 3 => None,
        _ if column.is_temporal() => (digits < 6).then_some(Exact::Fraction(digits)),
        (Kind::Text, _) => column.length.and_then(|length| length.try_into().ok()).map(Exact::Characters),
        _ => None,
    }
}

/// SQLite's numeric columns turn what is not a 64-bit integer into a float.
fn sqlite_check(schema: &Schema, column: &ColumnType) -> Option<Exact> {
    let is_float = matches!(schema.kind, SchemaType::Float32 | SchemaType::Float64);
    let is_integer =
        matches!(schema.kind, SchemaType::Int8 | SchemaType::Int16 | SchemaType::Int32 | SchemaType::Int64);
    (column.is_number() && !is_float && (!is_integer || column.kind == Kind::Double)).then_some(Exact::Double)
}

/// Whether it is a numeric literal, and so safe to write without quotes.
fn is_numeric(text: &[u8]) -> bool {
    text.iter().all(|byte| matches!(byte, b'0'..=b'9' | b'-' | b'+' | b'.' | b'e' | b'E'))
        && std::str::from_utf8(text).is_ok_and(|text| text.parse::<f64>().is_ok_and(f64::is_finite))
}
