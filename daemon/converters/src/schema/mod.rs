//! Confluent's converters, whose records begin with the id of their schema in a registry.
//!
//! This module holds what the formats share: subjects, ids, caches, and the built-in or external registry. A [`Format`]
//! defines how values are serialized.

mod any;
mod avro;
mod cache;
mod fields;
mod framing;
mod http;
mod incompatible;
mod json;
mod keys;
mod losses;
mod options;
mod protobuf;
mod registry;
mod rules;
#[cfg(test)]
mod tests;

pub(crate) use any::AnyFormat;
pub(crate) use avro::AvroFormat;
pub use framing::has_schema_id;
pub use http::{HttpRegistry, RegistryTransport};
pub(crate) use json::JsonSchemaFormat;
pub use keys::definition;
pub(crate) use options::flag;
pub(crate) use protobuf::ProtobufFormat;
pub(crate) use registry::of_config as registry_of;
pub use registry::{BuiltinRegistry, Known, Registry};

use super::{BatchReader, ConvertError, Converter, JsonConverter, Picker, RowEncoder, SchemaAndValue};
use bytes::Bytes;
use cache::Cache;
use framing::{Id, Placement};
use levada_connector_api::{
    Config, Diagnostic, RawHeader, Schema, Value,
    block::{Cell, Cells},
    packed::Part,
};
use levada_schema_registry::{Content, SchemaType};
use options::{Choice, Options, Strategy};
use rules::Direction;
use std::{collections::BTreeSet, sync::Arc};

/// The serialization of values in one schema language.
pub(crate) trait Format: Send + Sync + Sized + 'static {
    /// Full class name of the converter.
    const CLASS: &'static str;
    /// The language.
    const TYPE: SchemaType;
    /// Whether it also reads the other languages.
    const READS_ANY_TYPE: bool = false;

    /// Reads the converter's own keys.
    fn from_config(config: &Config) -> Result<Self, ConvertError>;

    /// The schema to register for values of `schema`, and the name of its type.
    fn schema(&self, schema: Option<&Schema>) -> Result<(Content, Option<String>), ConvertError>;

    /// The schema that Confluent's converter generates, if the format's own can differ from it.
    fn confluent_schema(&self, _schema: Option<&Schema>) -> Option<Content> {
        None
    }

    /// Creates a writer that encodes values of `schema` with a registered schema.
    fn writer(&self, known: &Known, schema: Option<&Schema>) -> Result<Box<dyn WriteValue>, ConvertError>;

    /// Reads values of a registered schema.
    fn reader(&self, known: &Known) -> Result<Box<dyn ReadValue>, ConvertError>;

    /// Looks for harm to the consumers of the version before the one that the converter has registered.
    fn compare_versions(&self, _previous: &dyn Fn() -> Option<Known>, _current: &Known) {}

    /// As [`Converter::notes`].
    fn notes(&self) -> Vec<Diagnostic>;
}

/// Writes values of one schema.
pub(crate) trait WriteValue: Send + Sync {
    /// The bytes that follow the schema's id, in the prefix or in the header.
    fn after_id(&self) -> &[u8] {
        &[]
    }

    /// Appends a value after the schema id.
    fn write(&self, value: &Value, out: &mut Vec<u8>) -> Result<(), ConvertError>;

    /// An encoder for packed records that begin with `prefix`, if the format has one.
    fn row_encoder(&self, _prefix: &[u8], _part: &Part) -> Option<Box<dyn RowEncoder>> {
        None
    }
}

/// Reads values of one schema.
pub(crate) trait ReadValue: Send + Sync {
    /// Reads the value that follows the schema id.
    fn read(&self, bytes: Bytes) -> Result<SchemaAndValue, ConvertError>;

    /// The schema of the values that a writer of this format has written.
    fn schema(&self) -> Option<Arc<Schema>>;

    /// As [`BatchReader::read`].
    fn pick(&self, bytes: Bytes, _: &mut Picker<'_>) -> Option<SchemaAndValue> {
        self.read(bytes).ok()
    }

    /// As [`BatchReader::read_cells`], for the value that begins at `start`.
    fn pick_cells(&self, _bytes: &Bytes, _start: usize, _: &mut Picker<'_, Cell>, _: &mut Cells) -> Option<Cell> {
        None
    }
}

/// Reads the values of a batch whose schemas are cached.
struct CachedReader<'a> {
    readers: KnownReaders<'a>,
    picker: Picker<'a>,
    cell_picker: Picker<'a, Cell>,
}

/// Finds the cached reader of a record's schema.
struct KnownReaders<'a> {
    cache: &'a Cache<Id, Box<dyn ReadValue>>,
    topic: &'a str,
    is_key: bool,
    last: Option<(Id, Arc<Box<dyn ReadValue>>)>,
}

impl KnownReaders<'_> {
    #[inline]
    fn find(&mut self, id: Id) -> Option<&dyn ReadValue> {
        if self.last.as_ref().is_none_or(|(known, _)| *known != id) {
            self.last = Some((id.clone(), self.cache.get(&id, self.topic)?));
        }

        let (_, reader) = self.last.as_ref()?;
        Some(reader.as_ref().as_ref())
    }
}

impl BatchReader for CachedReader<'_> {
    fn read(&mut self, headers: &[RawHeader], bytes: &Bytes) -> Option<SchemaAndValue> {
        let (id, body) = framing::split(self.readers.is_key, headers, bytes.clone()).ok()?;
        self.readers.find(id)?.pick(body, &mut self.picker)
    }

    fn read_cells(&mut self, headers: &[RawHeader], bytes: &Bytes, cells: &mut Cells) -> Option<Cell> {
        let (id, buffer, start) = framing::locate(self.readers.is_key, headers, bytes)?;
        self.readers.find(id)?.pick_cells(&buffer, start, &mut self.cell_picker, cells)
    }
}

/// A converter that uses a schema registry.
pub(crate) struct SchemaConverter<F> {
    format: F,
    options: Options,
    registry: Arc<dyn Registry>,
    /// Keyed by the address of the Connect schema, which the entry keeps alive.
    writers: Cache<usize, Writer>,
    readers: Cache<Id, Box<dyn ReadValue>>,
    /// Reads the JSON objects of a topic, with `read.json`.
    json: Option<JsonConverter>,
}

fn json_reader(config: &Config) -> Result<Option<JsonConverter>, ConvertError> {
    if !flag(config, "read.json", false)? {
        return Ok(None);
    }

    JsonConverter::from_config(config).map(Some)
}

/// As [`Converter::round_trip_schema`].
fn round_trip_schema(format: &impl Format, schema: &Schema) -> Option<Arc<Schema>> {
    let (content, _) = format.schema(Some(schema)).ok()?;
    let known = Known { id: 0, guid: String::new(), version: None, content, references: Vec::new() };

    format.reader(&known).ok()?.schema()
}

struct Writer {
    /// Connect's schema.
    schema: Option<Arc<Schema>>,
    /// The prefix of each value.
    prefix: Vec<u8>,
    /// The header that identifies the schema instead of a prefix.
    header: Option<RawHeader>,
    value: Box<dyn WriteValue>,
}

impl<F: Format> SchemaConverter<F> {
    /// Reads the keys. Uses the built-in registry unless they name another.
    pub(crate) fn create(
        is_key: bool,
        config: &Config,
        builtin: Option<&BuiltinRegistry>,
    ) -> Result<Arc<dyn Converter>, ConvertError> {
        keys::check_supported(F::CLASS, config)?;
        let (format, options) = (F::from_config(config)?, Options::from_config(is_key, config)?);
        let registry = registry::of_config(config, builtin)?;
        let (writers, readers) = (Cache::new(options.cache_size), Cache::new(options.cache_size));
        Ok(Arc::new(Self { format, options, registry, writers, readers, json: json_reader(config)? }))
    }

    /// The writer for a schema and a topic. The first call queries the registry.
    fn writer(&self, topic: &str, schema: Option<&Arc<Schema>>) -> Result<Arc<Writer>, ConvertError> {
        let address = schema.map_or(0, |schema| Arc::as_ptr(schema) as usize);
        if let Some(writer) = self.writers.get(&address, topic) {
            return Ok(writer);
        }
        // Plugin libraries create new, equal schema instances for each batch.
        let same = |writer: &Arc<Writer>| writer.schema.as_deref() == schema.map(AsRef::as_ref);
        let writer = match self.writers.find(topic, same) {
            Some(known) => known,
            None => Arc::new(self.new_writer(topic, schema)?),
        };
        self.writers.put(address, topic, Arc::clone(&writer), schema.cloned(), self.options.latest_life());
        Ok(writer)
    }

    fn new_writer(&self, topic: &str, schema: Option<&Arc<Schema>>) -> Result<Writer, ConvertError> {
        let plain = schema.map(AsRef::as_ref);
        let (content, name) = match (self.format.schema(plain), self.options.choice) {
            // These choices write with an already registered schema, so it does not matter if the format cannot
            // generate a schema.
            (Err(_), Choice::Latest | Choice::Id(_) | Choice::Guid(_)) => {
                (Content::default(), plain.and_then(|schema| schema.name.clone()))
            }
            (generated, _) => generated?,
        };
        let subject = self.options.strategy.subject(topic, self.options.is_key, name.as_deref())?;
        let registry = &self.registry;
        let known = match self.options.choice {
            Choice::Register => self.register(&subject, &content),
            Choice::Id(id) => registry.by_id(id, &subject),
            Choice::Guid(guid) => registry.by_guid(&framing::guid_text(&guid)).and_then(|known| {
                // The response for a guid may lack the id, which the prefix needs.
                let lacks_id = known.id <= 0 && self.options.placement == Placement::Prefix;
                if lacks_id { registry.look_up(&subject, &known.content, false) } else { Ok(known) }
            }),
            Choice::Latest => registry.latest(&subject),
            Choice::LookUp => self.look_up(&subject, &content, plain),
        };
        let known = known.map_err(|error| self.explained(error, &subject))?;
        self.writer_with(&known, &subject, schema)
    }

    /// A writer that encodes values of `schema` with a registered schema.
    fn writer_with(&self, known: &Known, subject: &str, schema: Option<&Arc<Schema>>) -> Result<Writer, ConvertError> {
        known.expect(F::TYPE, F::CLASS)?;
        self.options.rules.check(known, Direction::Write)?;
        if matches!(self.options.choice, Choice::Register) {
            self.format.compare_versions(&|| self.previous_version(subject, known), known);
        }
        let value = self.format.writer(known, schema.map(AsRef::as_ref)).map_err(|mut error| {
            error.message = format!("{}; the schema is that of subject {subject}, id {}", error.message, known.id);
            error
        })?;
        let (prefix, header) = match self.options.placement {
            Placement::Prefix => ([framing::prefix(known.id).as_slice(), value.after_id()].concat(), None),
            Placement::Header => (Vec::new(), Some(framing::header(self.options.is_key, known, value.after_id())?)),
        };
        Ok(Writer { schema: schema.cloned(), prefix, header, value })
    }

    /// `None` also if the registry fails, because only a note depends on it.
    fn previous_version(&self, subject: &str, known: &Known) -> Option<Known> {
        let version = known.version.or_else(|| self.registry.look_up(subject, &known.content, false).ok()?.version)?;
        if version <= 1 {
            return None;
        }
        self.registry.version(subject, version - 1).ok()
    }

    /// Also finds a schema that Java or an earlier release has registered.
    fn look_up(&self, subject: &str, content: &Content, schema: Option<&Schema>) -> Result<Known, ConvertError> {
        let look_up = |content: &Content| self.registry.look_up(subject, content, self.options.normalize);
        look_up(content).or_else(|error| match self.format.confluent_schema(schema) {
            Some(other) if !error.retriable && other.schema != content.schema => look_up(&other),
            _ => Err(error),
        })
    }

    fn register(&self, subject: &str, content: &Content) -> Result<Known, ConvertError> {
        let register = || self.registry.register(subject, content, self.options.normalize);
        match register() {
            Err(error) if self.options.relaxes && incompatible::is_incompatible(&error.message) => {
                self.registry.relax(subject)?;
                register()
            }
            registered => registered,
        }
    }

    /// Adds the subject and a suggested fix to a rejection.
    fn explained(&self, mut error: ConvertError, subject: &str) -> ConvertError {
        if !error.retriable {
            let is_incompatible = incompatible::is_incompatible(&error.message);
            let fix = match self.options.choice {
                Choice::LookUp => {
                    "; with auto.register.schemas=false the schema must be registered before, or set use.latest.version=true"
                }
                Choice::Latest => "; register a schema first, or set auto.register.schemas=true",
                Choice::Register if registry::rejects_open_content_model(&error) => {
                    "; set the subject's compatibility to FORWARD, or start a new subject with object.additional.properties=false"
                }
                Choice::Register if is_incompatible => &incompatible::remedy(subject, self.options.is_external),
                Choice::Register | Choice::Id(_) | Choice::Guid(_) => "",
            };
            if is_incompatible {
                error.message = incompatible::summary(&error.message);
            }
            error.message = format!("subject {subject}: {}{fix}", error.message);
        }
        error
    }

    fn reader(&self, topic: &str, id: Id) -> Result<Arc<Box<dyn ReadValue>>, ConvertError> {
        if let Some(reader) = self.readers.get(&id, topic) {
            return Ok(reader);
        }
        // The type's name is not known yet, but any subject in the right context works.
        let subject = self.options.strategy.subject(topic, self.options.is_key, None).unwrap_or_default();
        let known = match &id {
            Id::Number(id) => self.registry.by_id(*id, &subject)?,
            Id::Guid(guid) => self.registry.by_guid(&framing::guid_text(guid))?,
        };
        if !F::READS_ANY_TYPE {
            known.expect(F::TYPE, F::CLASS)?;
        }
        self.options.rules.check(&known, Direction::Read)?;
        if self.options.reads_latest && !subject.is_empty() {
            self.options.rules.check_upgrade(&*self.registry, &subject, &known)?;
        }
        let reader = Arc::new(self.format.reader(&known)?);
        self.readers.put(id, topic, Arc::clone(&reader), None, None);
        Ok(reader)
    }
}

impl<F: Format> Converter for SchemaConverter<F> {
    fn class(&self) -> &str {
        F::CLASS
    }

    fn from_connect<'a>(
        &self,
        topic: &str,
        schema: Option<&Arc<Schema>>,
        value: &'a Value,
        scratch: &'a mut Vec<u8>,
    ) -> Result<Option<&'a [u8]>, ConvertError> {
        if value.is_null() {
            return match schema {
                Some(schema) if !schema.optional && schema.default.is_none() => {
                    Err(ConvertError::new("the value is null, but the schema is not optional"))
                }
                _ => Ok(None),
            };
        }
        let writer = self.writer(topic, schema)?;
        scratch.clear();
        scratch.extend_from_slice(&writer.prefix);
        writer.value.write(value, scratch)?;
        Ok(Some(scratch))
    }

    fn forget_topics(&self, topics: &BTreeSet<String>) {
        self.writers.remove_topics(topics);
    }

    fn prepare_topics(&self, schemas: &[(&str, &Arc<Schema>)]) {
        // The versions of a subject that several topics share must keep the order of their records.
        if self.options.choice != Choice::Register || self.options.strategy != Strategy::Topic {
            return;
        }

        let mut generated = Vec::new();
        for &(topic, schema) in schemas {
            let subject = self.options.strategy.subject(topic, self.options.is_key, None);
            if let (Ok(subject), Ok((content, _))) = (subject, self.format.schema(Some(schema))) {
                generated.push((topic, schema, subject, content));
            }
        }

        let requested: Vec<_> = generated.iter().map(|(_, _, subject, content)| (subject.as_str(), content)).collect();
        let registered = self.registry.register_first_versions(&requested, self.options.normalize);

        for (&(topic, schema, ref subject, _), known) in generated.iter().zip(registered) {
            if let Some(Ok(writer)) = known.map(|known| self.writer_with(&known, subject, Some(schema))) {
                let (address, kept) = (Arc::as_ptr(schema) as usize, Some(Arc::clone(schema)));
                self.writers.put(address, topic, Arc::new(writer), kept, self.options.latest_life());
            }
        }
    }

    fn row_encoder(&self, topic: &str, schema: &Arc<Schema>, part: &Part) -> Option<Box<dyn RowEncoder>> {
        // An encoder would outlive a writer that expires.
        if self.options.latest_life().is_some() || self.options.placement != Placement::Prefix {
            return None;
        }
        let writer = self.writers.get(&(Arc::as_ptr(schema) as usize), topic)?;
        writer.value.row_encoder(&writer.prefix, part)
    }

    fn to_connect(&self, topic: &str, bytes: Option<Bytes>) -> Result<SchemaAndValue, ConvertError> {
        self.to_connect_with(topic, &[], bytes)
    }

    fn to_connect_with(
        &self,
        topic: &str,
        headers: &[RawHeader],
        bytes: Option<Bytes>,
    ) -> Result<SchemaAndValue, ConvertError> {
        let Some(bytes) = bytes else { return Ok(SchemaAndValue::default()) };
        if let Some(json) = &self.json
            && bytes.starts_with(b"{")
            && !has_schema_id(self.options.is_key, headers, &bytes)
        {
            return json.to_connect(topic, Some(bytes));
        }

        let (id, body) = framing::split(self.options.is_key, headers, bytes)?;
        self.reader(topic, id)?.read(body)
    }

    fn round_trip_schema(&self, schema: &Arc<Schema>) -> Option<Arc<Schema>> {
        // A schema that the format cannot express is in the topic as JSON, if at all.
        round_trip_schema(&self.format, schema).or_else(|| self.json.as_ref()?.round_trip_schema(schema))
    }

    fn batch_reader<'a>(&'a self, topic: &'a str, picker: Picker<'a>) -> Option<Box<dyn BatchReader + 'a>> {
        let readers = KnownReaders { cache: &self.readers, topic, is_key: self.options.is_key, last: None };
        Some(Box::new(CachedReader { readers, cell_picker: picker.for_cells(), picker }))
    }

    fn header(
        &self,
        topic: &str,
        schema: Option<&Arc<Schema>>,
        value: &Value,
    ) -> Result<Option<RawHeader>, ConvertError> {
        if value.is_null() || matches!(self.options.placement, Placement::Prefix) {
            return Ok(None);
        }
        Ok(self.writer(topic, schema)?.header.clone())
    }

    fn notes(&self) -> Vec<Diagnostic> {
        self.format.notes()
    }

    fn may_wait(&self) -> bool {
        true
    }
}
