//! Decodes the keys or the values of one topic with the converters of a format.

use super::{
    content::Content,
    envelope::may_be_envelope,
    format::{Format, schema_id, short},
    readable::Readable,
    selection::Selection,
};
use crate::{BatchReader, ConvertError, Converter, JsonConverter, Picker, SchemaAndValue};
use bytes::Bytes;
use levada_connector_api::{Projection, Value};
use std::cell::RefCell;

static EVERYTHING: Projection = Projection::ALL;

type Reader<'f> = Box<dyn BatchReader + 'f>;

/// Decodes keys or values of one topic. It may keep a batch's memory alive, so it should last for one fetch or request.
pub struct Decoder<'f> {
    pub(super) format: &'f Format,
    pub(super) topic: &'f str,
    /// The fast path of each converter, with its class. The one that succeeded last is first.
    readers: RefCell<Vec<(&'f str, Reader<'f>)>>,
    envelopes: RefCell<Option<Reader<'f>>>,
}

/// What a converter has read.
pub(super) struct Typed<'f> {
    pub read: SchemaAndValue,
    /// The converter's class.
    pub class: &'f str,
    /// The id in the registry, if the bytes name one.
    pub schema_id: Option<i32>,
}

impl Typed<'_> {
    /// The value of [`Part::format`].
    pub(super) fn format_name(&self) -> String {
        short(self.class)
    }

    /// `None` if the registry's schema is only that of a string, or of bytes without a meaning.
    pub(super) fn readable<'a>(&'a self, selection: &'a Selection) -> Option<Readable<'a>> {
        let value = &self.read.value;
        let schema = self.read.schema.as_deref()?;

        let is_opaque =
            matches!(value, Value::String(_)) || (matches!(value, Value::Bytes(_)) && schema.name.is_none());
        if is_opaque && self.schema_id.is_some() {
            return None;
        }
        Some(Readable { value, schema: Some(schema), selection })
    }
}

impl<'f> Decoder<'f> {
    pub(super) fn new(format: &'f Format, topic: &'f str) -> Self {
        let reader = |converter: &'f dyn Converter| converter.batch_reader(topic, Picker::values(&EVERYTHING));
        let readers = format.converters.iter().filter_map(|converter| Some((converter.class(), reader(&**converter)?)));

        Self {
            format,
            topic,
            readers: RefCell::new(readers.collect()),
            envelopes: RefCell::new(reader(&*format.envelopes)),
        }
    }

    /// A key or a value, which is decoded when it is first used.
    pub fn content<'a>(&'a self, bytes: &'a Bytes) -> Content<'a, 'f> {
        Content::new(self, bytes)
    }

    /// What the first converter that can read the bytes makes of them. `None` if none is meant for them.
    pub(super) fn convert(&self, bytes: &Bytes) -> Result<Option<Typed<'f>>, ConvertError> {
        let format = self.format;
        if !format.converts(bytes) {
            return Ok(None);
        }

        let typed = |class, read| Some(Typed { read, class, schema_id: schema_id(bytes) });
        if let Some((class, read)) = self.read_with_known_schema(bytes) {
            return Ok(typed(class, read));
        }

        let mut failure = None;
        for converter in &format.converters {
            match format.call(|| converter.to_connect(self.topic, Some(bytes.clone()))) {
                Ok(read) => return Ok(typed(converter.class(), read)),
                Err(error) => failure = Some(error),
            }
        }
        failure.map_or(Ok(None), Err)
    }

    /// A schema is known only to the converter of its language. Each other converter would ask the registry for it again.
    fn read_with_known_schema(&self, bytes: &Bytes) -> Option<(&'f str, SchemaAndValue)> {
        let mut readers = self.readers.borrow_mut();
        let (index, read) =
            readers.iter_mut().enumerate().find_map(|(index, (_, reader))| Some((index, reader.read(&[], bytes)?)))?;

        readers.swap(0, index);
        Some((readers[0].0, read))
    }

    /// The content of JsonConverter's envelope, if it has a schema that its payload fits.
    pub(super) fn open_envelope(&self, bytes: &Bytes) -> Option<Typed<'f>> {
        if !may_be_envelope(bytes) {
            return None;
        }

        let known = self.envelopes.borrow_mut().as_mut().and_then(|reader| reader.read(&[], bytes));
        let read = known.or_else(|| self.format.envelopes.to_connect(self.topic, Some(bytes.clone())).ok())?;
        read.schema.is_some().then_some(Typed { read, class: JsonConverter::CLASS, schema_id: None })
    }
}
