//! CSV: a header of field names, then a row for each struct or map.

use crate::{FormatError, FormatWriter, Result, codec::whole_or_nothing, json};
use base64::{Engine, prelude::BASE64_STANDARD};
use levada_connector_api::{Schema, Value, logical};
use std::sync::Arc;

/// Options of CSV files.
#[derive(Clone, Debug)]
pub struct CsvOptions {
    /// The field separator.
    pub separator: u8,
    /// Whether the first row has the names of the fields.
    pub header: bool,
}

impl Default for CsvOptions {
    fn default() -> Self {
        Self { separator: b',', header: true }
    }
}

/// Writes CSV files according to RFC 4180, with `\n` line endings. Null is an empty field, and an empty string is `""`.
pub(crate) struct CsvWriter {
    options: CsvOptions,
    /// Names of the columns, known from the first row on.
    columns: Option<Vec<String>>,
}

impl CsvWriter {
    pub(crate) fn new(options: CsvOptions) -> Self {
        Self { options, columns: None }
    }

    fn field(&self, schema: Option<&Schema>, value: &Value, out: &mut Vec<u8>) -> Result<()> {
        let logical = schema.and_then(|schema| schema.name.as_deref()).is_some_and(logical::is_logical);
        match value {
            Value::Null => {}
            Value::String(text) => self.text(text.as_bytes(), out),
            Value::Bytes(bytes) if !logical => self.text(BASE64_STANDARD.encode(bytes).as_bytes(), out),
            Value::Array(_) | Value::Map(_) | Value::Struct(_) => {
                let mut text = Vec::new();
                json::write_json(schema, value, json::DecimalFormat::Numeric, &mut text)?;
                self.text(&text, out);
            }
            // Dates, times and decimals are written as numbers, as in JSON.
            _ => json::write_json(schema, value, json::DecimalFormat::Numeric, out)?,
        }
        Ok(())
    }

    fn text(&self, text: &[u8], out: &mut Vec<u8>) {
        let special = |byte: &u8| matches!(byte, b'"' | b'\n' | b'\r') || *byte == self.options.separator;
        let edge = |byte: Option<&u8>| byte.is_none_or(|byte| *byte == b' ');
        if !text.iter().any(special) && !edge(text.first()) && !edge(text.last()) {
            out.extend_from_slice(text);
            return;
        }
        out.push(b'"');
        for byte in text {
            if *byte == b'"' {
                out.push(b'"');
            }
            out.push(*byte);
        }
        out.push(b'"');
    }

    fn row(&self, fields: &[(&str, Option<&Schema>, &Value)], first: bool, out: &mut Vec<u8>) -> Result<()> {
        if first && self.options.header {
            for (index, (name, ..)) in fields.iter().enumerate() {
                self.separate(index, out);
                self.text(name.as_bytes(), out);
            }
            out.push(b'\n');
        }
        for (index, (_, schema, value)) in fields.iter().enumerate() {
            self.separate(index, out);
            self.field(*schema, value, out)?;
        }
        out.push(b'\n');
        Ok(())
    }

    fn separate(&self, index: usize, out: &mut Vec<u8>) {
        if index > 0 {
            out.push(self.options.separator);
        }
    }
}

/// The fields of a struct, or of a map with string keys. Any other value is a row with one field.
fn fields<'a>(schema: Option<&'a Schema>, value: &'a Value) -> Vec<(&'a str, Option<&'a Schema>, &'a Value)> {
    match value {
        Value::Struct(row) => {
            let fields = row.schema.fields.iter().zip(&row.values);
            fields.map(|(field, value)| (field.name.as_str(), Some(&*field.schema), value)).collect()
        }
        Value::Map(entries) => {
            let values = schema.and_then(|schema| schema.value_schema.as_deref());
            let name = |key: &'a Value| if let Value::String(name) = key { name.as_str() } else { "" };
            entries.iter().map(|(key, value)| (name(key), values, value)).collect()
        }
        other => vec![("value", schema, other)],
    }
}

impl FormatWriter for CsvWriter {
    fn write(&mut self, schema: Option<&Arc<Schema>>, value: &Value, out: &mut Vec<u8>) -> Result<()> {
        let mut fields = fields(schema.map(|schema| &**schema), value);
        let first = self.columns.is_none();
        if let Some(columns) = &self.columns
            && !columns.iter().map(String::as_str).eq(fields.iter().map(|field| field.0))
        {
            // Objects of plain JSON name their fields in any order, and leave some out.
            let unknown = fields.iter().find(|field| !columns.iter().any(|column| column == field.0));
            if let Some((name, ..)) = unknown {
                let text = format!("field {name:?} is not among the columns of the file, which its first record gave");
                return Err(FormatError::record(text));
            }
            let found = |column: &'_ String| fields.iter().find(|field| field.0 == column).copied();
            let ordered = columns.iter().map(|column| found(column).unwrap_or(("", None, &Value::Null))).collect();
            fields = ordered;
        }
        whole_or_nothing(out, |out| self.row(&fields, first, out))?;
        if first {
            self.columns = Some(fields.iter().map(|field| field.0.to_owned()).collect());
        }
        Ok(())
    }

    fn finish(&mut self, _out: &mut Vec<u8>) -> Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_have_the_columns_of_the_first_record() {
        let map = |entries: &[(&'static str, Value)]| {
            Value::Map(entries.iter().map(|(name, value)| (Value::string(*name), value.clone())).collect())
        };
        let mut writer = CsvWriter::new(CsvOptions::default());
        let mut out = Vec::new();
        writer.write(None, &map(&[("a", Value::Int8(1)), ("b", Value::string("x,\"y\""))]), &mut out).unwrap();
        writer.write(None, &map(&[("b", Value::string("")), ("a", Value::Null)]), &mut out).unwrap();
        writer.write(None, &map(&[("a", Value::Boolean(true))]), &mut out).unwrap();
        let error = writer.write(None, &map(&[("c", Value::Int8(1))]), &mut out).unwrap_err();
        assert!(matches!(&error, FormatError::Record(text) if text.to_string().contains("\"c\"")), "{error}");
        assert_eq!(String::from_utf8(out).unwrap(), "a,b\n1,\"x,\"\"y\"\"\"\n,\"\"\ntrue,\n");
    }
}
