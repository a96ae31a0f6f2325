//! Record keys in Avro and Parquet files, which have one schema although some records have no key.
//!
//! A file admits null keys if its first record has none; a later null key starts a new file. So topics whose records all
//! have keys keep the key's own schema, and the same records always give the same files.

use levada_connector_api::{Schema, SchemaType, Value, block::RecordRef};
use levada_formats::{Datum, FileEncoder, Format, FormatError, Result, implied_schema};
use std::sync::Arc;

/// The only column of a Parquet file whose keys are not structs, or may be null. A row of Parquet is always a struct.
const KEY_COLUMN: &str = "__kafka_key";

/// Whether a file that starts with this record admits null keys.
pub(super) fn admits_null_keys(first: RecordRef<'_>) -> bool {
    first.key().is_null()
        || first.key_schema().is_some_and(|schema| schema.optional && schema.kind != SchemaType::Struct)
}

/// Writes the keys of one file.
#[derive(Debug)]
pub(super) struct KeyWriter {
    nullable: bool,
    parquet: bool,
    /// The number of null keys that are held back until a non-null key determines the type, and their schema.
    pending: (u64, Option<Arc<Schema>>),
    /// The file's schema, and whether keys are wrapped in [`KEY_COLUMN`].
    settled: Option<(Arc<Schema>, bool)>,
}

impl KeyWriter {
    pub(super) fn new(format: &Format, nullable: bool) -> Self {
        Self { nullable, parquet: matches!(format, Format::Parquet(_)), pending: (0, None), settled: None }
    }

    pub(super) fn write(&mut self, (schema, key): &Datum, encoder: &mut FileEncoder, out: &mut Vec<u8>) -> Result<()> {
        if self.settled.is_none() {
            if key.is_null() {
                self.pending = (self.pending.0 + 1, schema.clone());
                return Ok(());
            }
            let schema = schema.clone().or_else(|| implied_schema(key));
            self.settle(schema.ok_or_else(|| FormatError::record("the key has no schema"))?, encoder, out)?;
        }
        self.put(key, encoder, out)
    }

    /// Writes the keys of a file in which all are null.
    pub(super) fn finish(&mut self, encoder: &mut FileEncoder, out: &mut Vec<u8>) -> Result<()> {
        if self.settled.is_some() {
            return Ok(());
        }
        let schema = self.pending.1.take().unwrap_or_else(|| Arc::new(Schema::new(SchemaType::String)));
        self.settle(schema, encoder, out)
    }

    fn settle(&mut self, mut schema: Arc<Schema>, encoder: &mut FileEncoder, out: &mut Vec<u8>) -> Result<()> {
        if self.nullable && !schema.optional {
            Arc::make_mut(&mut schema).optional = true;
        }
        let wrapped = self.parquet && (self.nullable || schema.kind != SchemaType::Struct);
        let schema = if wrapped { Arc::new(Schema::structure([(KEY_COLUMN, schema)])) } else { schema };
        self.settled = Some((schema, wrapped));
        (0..self.pending.0).try_for_each(|_| self.put(&Value::Null, encoder, out))
    }

    fn put(&self, key: &Value, encoder: &mut FileEncoder, out: &mut Vec<u8>) -> Result<()> {
        match &self.settled {
            Some((row, true)) => encoder.write(Some(row), &Value::structure(Arc::clone(row), vec![key.clone()]), out),
            settled => encoder.write(settled.as_ref().map(|(schema, _)| schema), key, out),
        }
    }
}

/// The key of an entry in a file of keys.
pub fn restored_key((schema, entry): Datum) -> Datum {
    let (schema, key) = match &entry {
        Value::Struct(row) => match (row.schema.fields.as_slice(), row.values.as_slice()) {
            ([field], [key]) if field.name == KEY_COLUMN => (Some(Arc::clone(&field.schema)), key.clone()),
            // Use the struct's own schema. The file's schema may be optional although the key's schema is not.
            _ => (Some(Arc::clone(&row.schema)), entry.clone()),
        },
        _ => (schema, entry),
    };
    (schema.filter(|_| !key.is_null()), key)
}
