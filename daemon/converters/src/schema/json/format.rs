//! The converter's keys, and its readers and writers.

use super::{
    generate::Generator,
    read::{Reading, default_of},
    write,
};
use crate::{
    ConvertError, DecimalFormat, SchemaAndValue,
    json::{direct, read::schemaless, tree::Json, write::Style},
    schema::{
        Format, ReadValue, WriteValue,
        fields::Typed,
        losses::{Losses, Watch},
        options::{self, flag},
        registry::Known,
    },
};
use bytes::Bytes;
use levada_connector_api::{Config, Diagnostic, Schema, Value};
use levada_formats::json_value::Defaults;
use levada_formats::typing::{self, Dialect, Form, Node};
use levada_json_schema::{JsonSchema, JsonValidator};
use levada_schema_registry::{Content, SchemaType};
use std::sync::Arc;

/// JSON Schema as Confluent's converter maps it.
pub(crate) struct JsonSchemaFormat {
    style: Style,
    /// `object.additional.properties`.
    open_objects: bool,
    /// `use.optional.for.nonrequired`.
    optional_unless_required: bool,
    /// `json.fail.invalid.schema`.
    validates: bool,
    drops_defaults: bool,
    losses: Losses,
}

impl JsonSchemaFormat {
    fn compile(&self, known: &Known, dialect: Dialect) -> Result<(Node, Option<JsonValidator>), ConvertError> {
        let schema = JsonSchema::parse(&known.content.schema, &known.named()).map_err(|cause| known.invalid(&cause))?;
        let root = typing::plan(schema.root(), dialect).map_err(|cause| known.invalid(&cause.to_string()))?;
        let validator = self.validates.then(|| schema.validator()).transpose();
        Ok((root, validator.map_err(|cause| known.invalid(&cause.to_string()))?))
    }
}

impl Format for JsonSchemaFormat {
    const CLASS: &'static str = "io.confluent.connect.json.JsonSchemaConverter";
    const TYPE: SchemaType = SchemaType::Json;

    fn from_config(config: &Config) -> Result<Self, ConvertError> {
        let style = Style { decimal_format: DecimalFormat::from_config(config)?, defaults: options::defaults(config)? };
        Ok(Self {
            style,
            open_objects: flag(config, "object.additional.properties", true)?,
            optional_unless_required: flag(config, "use.optional.for.nonrequired", false)?,
            drops_defaults: options::drops_defaults(config)?,
            losses: Losses::default(),
            validates: flag(config, "json.fail.invalid.schema", false)?,
        })
    }

    fn schema(&self, schema: Option<&Schema>) -> Result<(Content, Option<String>), ConvertError> {
        let json = Generator { style: self.style, open_objects: self.open_objects }.schema(schema)?;
        Ok((Content::new(Self::TYPE, json.to_string()), schema.and_then(|schema| schema.name.clone())))
    }

    fn writer(&self, known: &Known, schema: Option<&Schema>) -> Result<Box<dyn WriteValue>, ConvertError> {
        let (root, validator) = self.compile(known, dialect(false, false))?;
        let watch = Watch::for_rounding(&self.losses, &root.schema, schema);
        Ok(Box::new(Writer { root, watch, validator, schema: schema.cloned(), style: self.style }))
    }

    fn notes(&self) -> Vec<Diagnostic> {
        self.losses.notes()
    }

    fn reader(&self, known: &Known) -> Result<Box<dyn ReadValue>, ConvertError> {
        let (mut root, validator) = self.compile(known, dialect(self.optional_unless_required, self.drops_defaults))?;
        root.edit().version = root.schema.version.or(known.version);
        Ok(Box::new(Reader { root, validator, defaults: self.style.defaults }))
    }
}

fn dialect(optional_unless_required: bool, keep_nulls: bool) -> Dialect {
    Dialect::Converter { optional_unless_required, keep_nulls, read_default: default_of }
}

/// Validates the JSON as it is in the topic.
fn validate(validator: Option<&JsonValidator>, bytes: &[u8]) -> Result<(), ConvertError> {
    let Some(validator) = validator else { return Ok(()) };
    let json = serde_json::from_slice(bytes)
        .map_err(|cause| ConvertError::new(format!("the record is not valid JSON: {cause}")))?;
    validator.validate(&json).map_err(|violation| ConvertError::new(violation.to_string()))
}

struct Writer {
    root: Node,
    watch: Watch,
    validator: Option<JsonValidator>,
    /// The schema of the values.
    schema: Option<Schema>,
    style: Style,
}

impl WriteValue for Writer {
    fn write(&self, value: &Value, out: &mut Vec<u8>) -> Result<(), ConvertError> {
        self.watch.check(value);
        let start = out.len();
        write::Writing { style: self.style, out }.value(&self.root, Typed { value, schema: self.schema.as_ref() })?;
        validate(self.validator.as_ref(), &out[start..])
    }
}

struct Reader {
    root: Node,
    validator: Option<JsonValidator>,
    defaults: Defaults,
}

impl ReadValue for Reader {
    fn schema(&self) -> Option<Arc<Schema>> {
        (!matches!(self.root.form, Form::Free)).then(|| Arc::clone(&self.root.schema))
    }

    fn read(&self, bytes: Bytes) -> Result<SchemaAndValue, ConvertError> {
        validate(self.validator.as_ref(), &bytes)?;
        if matches!(self.root.form, Form::Object(_))
            && let Some(value) = direct::document(bytes.clone(), |parser, slot| {
                Reading::new(self.defaults).direct(&self.root, parser, 0, slot)
            })
        {
            return Ok(SchemaAndValue { schema: Some(Arc::clone(&self.root.schema)), value });
        }
        let json =
            Json::parse(&bytes)?.ok_or_else(|| ConvertError::new("the record has no JSON after its schema id"))?;
        Ok(match self.root.form {
            Form::Free => SchemaAndValue { schema: None, value: schemaless(&json)? },
            _ => SchemaAndValue {
                schema: Some(Arc::clone(&self.root.schema)),
                value: Reading::new(self.defaults).value(&self.root, &json)?,
            },
        })
    }
}
