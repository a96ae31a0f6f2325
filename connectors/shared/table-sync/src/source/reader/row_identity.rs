//! Identifies rows and keys by their values, which are not hashable themselves.

use levada_connector_api::Value;

/// Bytes that are equal for two rows of one table exactly if their values are. Floating-point numbers are compared by their bits.
pub fn row_identity(row: &[Value]) -> Vec<u8> {
    let mut identity = Vec::new();
    write_all(row.iter(), &mut identity);
    identity
}

fn write_all<'a>(values: impl Iterator<Item = &'a Value>, out: &mut Vec<u8>) {
    for value in values {
        out.push(if value.is_null() { 1 } else { 2 });
        match value {
            Value::Null => {}
            Value::Boolean(value) => out.push((*value).into()),
            Value::Int8(number) => out.extend(number.to_le_bytes()),
            Value::Int16(number) => out.extend(number.to_le_bytes()),
            Value::Int32(number) => out.extend(number.to_le_bytes()),
            Value::Int64(number) => out.extend(number.to_le_bytes()),
            Value::Float32(number) => out.extend(number.to_le_bytes()),
            Value::Float64(number) => out.extend(number.to_le_bytes()),
            Value::String(text) => write_bytes(text.as_str().as_bytes(), out),
            Value::Bytes(bytes) => write_bytes(bytes, out),
            Value::Array(items) => write_all(items.iter(), out),
            Value::Map(entries) => write_all(entries.iter().flat_map(entry_parts), out),
            Value::Struct(fields) => write_all(fields.values.iter(), out),
        }
    }
    out.push(0);
}

fn entry_parts((key, value): &(Value, Value)) -> [&Value; 2] {
    [key, value]
}

fn write_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    out.extend(bytes.len().to_le_bytes());
    out.extend_from_slice(bytes);
}
