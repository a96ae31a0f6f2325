//! Values without a schema: AvroData writes them as records with a field for each type, of which one is set.

use super::{MAX_DEPTH, decode::Cursor, encode};
use crate::{FormatError, Result};
use levada_connector_api::Value;

/// The schema of such records, as Java prints it.
pub(crate) const ANYTHING_SCHEMA: &str = concat!(
    r#"{"type":"record","name":"Anything","namespace":"io.confluent.connect.avro","fields":["#,
    r#"{"name":"boolean","type":["null","boolean"],"default":null},"#,
    r#"{"name":"bytes","type":["null","bytes"],"default":null},"#,
    r#"{"name":"double","type":["null","double"],"default":null},"#,
    r#"{"name":"float","type":["null","float"],"default":null},"#,
    r#"{"name":"int","type":["null","int"],"default":null},"#,
    r#"{"name":"long","type":["null","long"],"default":null},"#,
    r#"{"name":"string","type":["null","string"],"default":null},"#,
    r#"{"name":"array","type":["null",{"type":"array","items":"Anything"}],"default":null},"#,
    r#"{"name":"map","type":["null",{"type":"array","items":{"type":"record","name":"MapEntry","fields":["#,
    r#"{"name":"key","type":"Anything"},{"name":"value","type":"Anything"}]}}],"default":null}]}"#
);
/// Full name of the record.
pub(super) const ANYTHING: &str = "io.confluent.connect.avro.Anything";
const FIELDS: usize = 9;

/// Appends a value.
pub(super) fn write(value: &Value, depth: u32, out: &mut Vec<u8>) -> Result<()> {
    if depth > MAX_DEPTH {
        return Err(FormatError::record(format!("the value is nested deeper than {MAX_DEPTH} levels")));
    }
    let field = match value {
        Value::Null => return none(FIELDS, out),
        Value::Boolean(_) => 0,
        Value::Bytes(_) => 1,
        Value::Float64(_) => 2,
        Value::Float32(_) => 3,
        Value::Int8(_) | Value::Int16(_) | Value::Int32(_) => 4,
        Value::Int64(_) => 5,
        Value::String(_) => 6,
        Value::Array(_) => 7,
        Value::Map(_) => 8,
        Value::Struct(_) => return Err(FormatError::record("a struct stands in a value without a schema")),
    };
    none(field, out)?;
    out.push(2);
    match value {
        Value::Boolean(yes) => out.push(u8::from(*yes)),
        Value::Bytes(raw) => encode::bytes(raw, out),
        Value::Float64(number) => out.extend_from_slice(&number.to_le_bytes()),
        Value::Float32(number) => out.extend_from_slice(&number.to_le_bytes()),
        Value::Int8(number) => encode::long(i64::from(*number), out),
        Value::Int16(number) => encode::long(i64::from(*number), out),
        Value::Int32(number) => encode::long(i64::from(*number), out),
        Value::Int64(number) => encode::long(*number, out),
        Value::String(text) => encode::bytes(text.as_bytes(), out),
        Value::Array(items) => {
            encode::block(items.len(), out);
            items.iter().try_for_each(|item| write(item, depth + 1, out))?;
            out.push(0);
        }
        Value::Map(entries) => {
            encode::block(entries.len(), out);
            for (key, item) in entries {
                write(key, depth + 1, out)?;
                write(item, depth + 1, out)?;
            }
            out.push(0);
        }
        Value::Null | Value::Struct(_) => {}
    }
    none(FIELDS - field - 1, out)
}

#[expect(clippy::unnecessary_wraps, reason = "it ends both ways through the function above")]
fn none(fields: usize, out: &mut Vec<u8>) -> Result<()> {
    out.resize(out.len() + fields, 0);
    Ok(())
}

/// Reads a value.
pub(super) fn read(cursor: &mut Cursor, depth: u32) -> Result<Value> {
    if depth > MAX_DEPTH {
        return Err(FormatError::file(format!("a value is nested deeper than {MAX_DEPTH} levels")));
    }
    let mut found = Value::Null;
    for field in 0..FIELDS {
        if cursor.index(2, "union")? == 0 {
            continue;
        }
        found = match field {
            0 => Value::Boolean(cursor.boolean()?),
            1 => Value::Bytes(cursor.bytes()?),
            2 => Value::Float64(f64::from_le_bytes(cursor.array()?)),
            3 => Value::Float32(f32::from_le_bytes(cursor.array()?)),
            4 => Value::Int32(cursor.narrow("int")?),
            5 => Value::Int64(cursor.long()?),
            6 => Value::String(cursor.text()?),
            7 => {
                let mut items = Vec::new();
                cursor.each(|cursor| {
                    items.push(read(cursor, depth + 1)?);
                    Ok(())
                })?;
                Value::Array(items)
            }
            _ => {
                let mut entries = Vec::new();
                cursor.each(|cursor| {
                    entries.push((read(cursor, depth + 1)?, read(cursor, depth + 1)?));
                    Ok(())
                })?;
                Value::Map(entries)
            }
        };
    }
    Ok(found)
}
