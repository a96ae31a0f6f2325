//! `io.confluent.connect.avro.AvroConverter`.

use super::{
    Format, ReadValue, WriteValue,
    losses::{Losses, Watch},
    options::{self, flag},
    registry::Known,
};
use crate::{ConvertError, Picker, RowEncoder, SchemaAndValue};
use bytes::Bytes;
use levada_connector_api::{
    Config, Diagnostic, Schema, Value,
    block::{Cell, Cells, Trees},
    packed::Part,
};
use levada_formats::avro::{AvroDecoder, AvroMapping, AvroPlan, AvroSchema, avro_schema, with_original_names};
use levada_formats::json_value::Defaults;
use levada_schema_registry::{Content, SchemaType};
use std::sync::Arc;

/// Avro, mapped as Confluent's `AvroData` maps it.
pub(crate) struct AvroFormat {
    mapping: AvroMapping,
    drops_defaults: bool,
    rejects_trailing_data: bool,
    losses: Losses,
}

struct AvroWriter {
    plan: AvroPlan,
    watch: Watch,
}

struct AvroReader {
    schema: AvroSchema,
    decoder: AvroDecoder,
    rejects_trailing_data: bool,
}

impl Format for AvroFormat {
    const CLASS: &'static str = "io.confluent.connect.avro.AvroConverter";
    const TYPE: SchemaType = SchemaType::Avro;

    fn from_config(config: &Config) -> Result<Self, ConvertError> {
        let usual = AvroMapping::default();
        let flag = |key: &str, default| flag(config, key, default);
        let mapping = AvroMapping {
            connect_meta_data: flag("connect.meta.data", usual.connect_meta_data)?,
            enhanced: flag("enhanced.avro.schema.support", usual.enhanced)?,
            allow_optional_map_keys: flag("allow.optional.map.keys", usual.allow_optional_map_keys)?,
            scrub_invalid_names: flag("scrub.invalid.names", usual.scrub_invalid_names)?,
            flatten_singleton_unions: flag("flatten.singleton.unions", usual.flatten_singleton_unions)?,
            keep_nulls: options::defaults(config)? != Defaults::Always,
            ..usual
        };
        // Confluent's default is false, with which a wrong schema id can yield wrong values.
        Ok(Self {
            mapping,
            drops_defaults: options::drops_defaults(config)?,
            rejects_trailing_data: flag("avro.fail.on.trailing.data", true)?,
            losses: Losses::default(),
        })
    }

    fn schema(&self, schema: Option<&Schema>) -> Result<(Content, Option<String>), ConvertError> {
        let json = avro_schema(schema, self.mapping)?;
        let text = |key: &str| json.get(key).and_then(serde_json::Value::as_str);
        let name = text("name").map(|name| match text("namespace") {
            Some(space) if !space.is_empty() => format!("{space}.{name}"),
            _ => name.to_owned(),
        });
        Ok((Content::new(SchemaType::Avro, json.to_string()), name))
    }

    fn confluent_schema(&self, schema: Option<&Schema>) -> Option<Content> {
        let json = avro_schema(schema, AvroMapping { shares_attributes: true, ..self.mapping }).ok()?;
        Some(Content::new(SchemaType::Avro, json.to_string()))
    }

    fn writer(&self, known: &Known, schema: Option<&Schema>) -> Result<Box<dyn WriteValue>, ConvertError> {
        // The plan compares units of time by the names of the types.
        let with_units = AvroMapping { named_microseconds: true, ..self.mapping };
        let avro = AvroSchema::parse(&known.content.schema, &known.used(), with_units)?;
        let plan = AvroPlan::new(&avro, schema, self.mapping)?;
        let watch = match avro.connect() {
            Some(registered) => Watch::for_rounding(&self.losses, &registered, schema),
            None => Watch::new(&self.losses),
        };
        Ok(Box::new(AvroWriter { plan: plan.for_message(), watch }))
    }

    fn notes(&self) -> Vec<Diagnostic> {
        self.losses.notes()
    }

    fn reader(&self, known: &Known) -> Result<Box<dyn ReadValue>, ConvertError> {
        let mapping = AvroMapping { keep_nulls: self.drops_defaults, ..self.mapping };
        let avro = with_original_names(&AvroSchema::parse(&known.content.schema, &known.used(), mapping)?);
        let schema = match known.version {
            Some(version) => avro.with_version(version),
            None => avro,
        };
        let decoder = AvroDecoder::new(&schema);
        Ok(Box::new(AvroReader { schema, decoder, rejects_trailing_data: self.rejects_trailing_data }))
    }
}

impl WriteValue for AvroWriter {
    fn write(&self, value: &Value, out: &mut Vec<u8>) -> Result<(), ConvertError> {
        self.watch.check(value);
        Ok(self.plan.write(value, out)?)
    }

    fn row_encoder(&self, prefix: &[u8], part: &Part) -> Option<Box<dyn RowEncoder>> {
        // Only an unpacked row can be checked.
        if !self.watch.is_empty() {
            return None;
        }
        self.plan.row_encoder(prefix, part)
    }
}

impl ReadValue for AvroReader {
    fn read(&self, bytes: Bytes) -> Result<SchemaAndValue, ConvertError> {
        // A top-level bytes value has no length prefix.
        let (value, left) =
            if self.schema.is_bytes() { (Value::Bytes(bytes), 0) } else { self.schema.read_prefix(bytes)? };
        if left > 0 && self.rejects_trailing_data {
            return Err(ConvertError::new(format!(
                "{left} bytes remain after the value, so its schema may be wrong; avro.fail.on.trailing.data=false ignores them"
            )));
        }
        Ok(SchemaAndValue { schema: self.schema.connect(), value })
    }

    fn schema(&self) -> Option<Arc<Schema>> {
        self.schema.connect()
    }

    fn pick(&self, bytes: Bytes, picker: &mut Picker<'_>) -> Option<SchemaAndValue> {
        let value = if self.schema.is_bytes() {
            Value::Bytes(bytes)
        } else {
            self.decoder.decode(&bytes, 0, picker, &mut Trees)?
        };
        Some(SchemaAndValue { schema: picker.reads_any().then(|| self.schema.connect()).flatten(), value })
    }

    fn pick_cells(
        &self,
        bytes: &Bytes,
        start: usize,
        picker: &mut Picker<'_, Cell>,
        cells: &mut Cells,
    ) -> Option<Cell> {
        if !self.decoder.is_record() {
            return None;
        }
        self.decoder.decode(bytes, start, picker, cells)
    }
}
