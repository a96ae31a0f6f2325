//! The converter's readers and writers.

use super::{
    direct::Direct,
    generate, indexes,
    mapping::Mapping,
    plan::{self, Node},
    read, risks, write,
};
use crate::{
    ConvertError, SchemaAndValue,
    schema::{
        Format, ReadValue, WriteValue,
        cache::Cache,
        fields::Typed,
        losses::{Loss, Losses, Watch},
        options::flag,
        registry::Known,
    },
};
use bytes::{Buf, Bytes};
use levada_connector_api::{Config, Diagnostic, Schema, Value};
use levada_formats::limits::ValueCount;
use levada_schema_registry::{Content, ProtobufSchema, SchemaType};
use prost_reflect::{DynamicMessage, MessageDescriptor, Value as Proto, prost::Message};
use std::sync::{Arc, OnceLock};

/// Maximum number of cached message plans for one file.
const KEPT_PLANS: usize = 100;

const OVERFLOW_KEY: &str = "uint64.overflow.allowed";

/// Protobuf as Confluent's converter maps it.
pub(crate) struct ProtobufFormat {
    mapping: Mapping,
    allows_overflow: bool,
    losses: Losses,
}

impl Format for ProtobufFormat {
    const CLASS: &'static str = "io.confluent.connect.protobuf.ProtobufConverter";
    const TYPE: SchemaType = SchemaType::Protobuf;

    fn from_config(config: &Config) -> Result<Self, ConvertError> {
        let allows_overflow = flag(config, OVERFLOW_KEY, false)?;
        Ok(Self { mapping: Mapping::from_config(config)?, allows_overflow, losses: Losses::default() })
    }

    fn schema(&self, schema: Option<&Schema>) -> Result<(Content, Option<String>), ConvertError> {
        let schema = schema.ok_or_else(|| {
            ConvertError::new(
                "the value has no schema, and Protobuf needs one; register a schema, and set auto.register.schemas=false \
                 and use.latest.version=true",
            )
        })?;
        let file = ProtobufSchema::parse(&generate::file(schema, self.mapping)?, &[])
            .map_err(|cause| ConvertError::new(format!("Protobuf can't express the value's schema: {cause}")))?;
        let name = file.messages().next().map(|message| message.full_name().to_owned());
        Ok((Content::new(Self::TYPE, file.text()), name))
    }

    /// Writes the message that has the name of `schema`, or else the file's first message.
    fn writer(&self, known: &Known, schema: Option<&Schema>) -> Result<Box<dyn WriteValue>, ConvertError> {
        let file = parse(known)?;
        let name = schema.and_then(|schema| schema.name.as_ref()?.rsplit('.').next());
        let index = file.messages().position(|message| Some(message.name()) == name).unwrap_or(0);
        let message =
            file.message(&[index]).ok_or_else(|| ConvertError::new("the registered schema has no message"))?;
        let root = plan::of(&message, self.mapping, None)?;
        let direct = Direct::of(&root, self.mapping);
        Ok(Box::new(Writer {
            watch: Watch::for_rounding(&self.losses, &root.schema, schema),
            root,
            direct,
            indexes: indexes::encode(index),
            schema: schema.cloned(),
            mapping: self.mapping,
        }))
    }

    /// Generated fields are numbered by position, so a dropped column moves those after it.
    fn compare_versions(&self, previous: &dyn Fn() -> Option<Known>, current: &Known) {
        let Some(Ok(previous)) = previous().as_ref().map(parse) else { return };
        let Ok(current) = parse(current) else { return };

        for message in current.messages() {
            if let Some(field) = previous.messages().find_map(|old| risks::renumbered_field(&old, &message)) {
                self.losses.add(Loss::Renumbered, field);
            }
        }
    }

    fn notes(&self) -> Vec<Diagnostic> {
        self.losses.notes()
    }

    fn reader(&self, known: &Known) -> Result<Box<dyn ReadValue>, ConvertError> {
        let plans = Cache::new(KEPT_PLANS);
        Ok(Box::new(Reader {
            file: parse(known)?,
            version: known.version,
            mapping: self.mapping,
            allows_overflow: self.allows_overflow,
            losses: self.losses.clone(),
            plans,
            first: OnceLock::new(),
        }))
    }
}

fn parse(known: &Known) -> Result<ProtobufSchema, ConvertError> {
    ProtobufSchema::parse(&known.content.schema, &known.named()).map_err(|cause| known.invalid(&cause))
}

struct Writer {
    watch: Watch,
    root: Node,
    direct: Option<Direct>,
    indexes: Vec<u8>,
    /// The schema of the values.
    schema: Option<Schema>,
    mapping: Mapping,
}

impl WriteValue for Writer {
    fn after_id(&self) -> &[u8] {
        &self.indexes
    }

    fn write(&self, value: &Value, out: &mut Vec<u8>) -> Result<(), ConvertError> {
        self.watch.check(value);
        let start = out.len();
        if self.direct.as_ref().is_some_and(|direct| direct.write(value, out).is_some()) {
            return Ok(());
        }
        out.truncate(start);
        let built = write::value(&self.root, Typed { value, schema: self.schema.as_ref() }, self.mapping)?;
        let message = built.as_message().ok_or_else(|| ConvertError::new("a Protobuf record must be a message"))?;
        message.encode(out).map_err(|cause| ConvertError::new(cause.to_string()))
    }
}

struct Reader {
    file: ProtobufSchema,
    version: Option<i32>,
    mapping: Mapping,
    allows_overflow: bool,
    losses: Losses,
    /// By the indexes of the message. A message that no record uses gets no plan.
    plans: Cache<Vec<usize>, MessagePlan>,
    /// The plan of the file's first message, which most records use.
    first: OnceLock<Arc<MessagePlan>>,
}

struct MessagePlan {
    watch: Watch,
    allows_overflow: bool,
    descriptor: MessageDescriptor,
    root: Node,
    direct: Option<Direct>,
}

impl Reader {
    fn plan(&self, indexes: Vec<usize>) -> Result<Arc<MessagePlan>, ConvertError> {
        if let Some(plan) = self.plans.get(&indexes, "") {
            return Ok(plan);
        }
        let missing = || ConvertError::new(format!("the record's schema has no message with the indexes {indexes:?}"));
        let descriptor = self.file.message(&indexes).ok_or_else(missing)?;
        let root = plan::of(&descriptor, self.mapping, self.version)?;
        let mut watch = Watch::new(&self.losses);
        risks::watch_unsigned(&root, &[], &mut watch);
        let direct = Direct::of(&root, self.mapping);
        let plan = Arc::new(MessagePlan { watch, allows_overflow: self.allows_overflow, direct, descriptor, root });
        if indexes == [0] {
            self.first.get_or_init(|| Arc::clone(&plan));
        }
        self.plans.put(indexes, "", Arc::clone(&plan), None, None);
        Ok(plan)
    }
}

impl ReadValue for Reader {
    fn schema(&self) -> Option<Arc<Schema>> {
        Some(Arc::clone(&self.plan(vec![0]).ok()?.root.schema))
    }

    fn read(&self, mut bytes: Bytes) -> Result<SchemaAndValue, ConvertError> {
        if let Some(first) = self.first.get().filter(|_| bytes.first() == Some(&0)) {
            bytes.advance(1);
            return first.read(bytes);
        }
        let indexes = indexes::take(&mut bytes)
            .ok_or_else(|| ConvertError::new("the record has no valid message indexes after its schema id"))?;
        self.plan(indexes)?.read(bytes)
    }
}

impl MessagePlan {
    fn read(&self, bytes: Bytes) -> Result<SchemaAndValue, ConvertError> {
        let schema = Some(Arc::clone(&self.root.schema));
        if let Some(value) = self.direct.as_ref().and_then(|direct| direct.read(&bytes)) {
            self.check(&value)?;
            return Ok(SchemaAndValue { schema, value });
        }
        let message = DynamicMessage::decode(self.descriptor.clone(), bytes).map_err(|cause| {
            ConvertError::new(format!("the bytes do not fit the message {}: {cause}", self.descriptor.full_name()))
        })?;
        let value = read::value(&self.root, Proto::Message(message), &ValueCount::default())?;
        self.check(&value)?;
        Ok(SchemaAndValue { schema, value })
    }

    /// Rejects a `uint64` that has become negative, or reports it if the user allows that.
    fn check(&self, value: &Value) -> Result<(), ConvertError> {
        if self.allows_overflow {
            self.watch.check(value);
            return Ok(());
        }

        let Some(field) = self.watch.first_affected(value) else { return Ok(()) };
        Err(ConvertError::new(format!(
            "field {field} is a uint64 with a value from 2^63, which would be read as negative; produce the field as a \
             string, or set the converter's key {OVERFLOW_KEY}=true"
        )))
    }
}
