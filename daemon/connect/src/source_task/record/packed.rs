//! Serializes packed records with encoders that are compiled from their templates (ADR 20).
//!
//! Nothing here waits or fails. A record that cannot be serialized here is unpacked, and takes the general path.

#[cfg(test)]
mod tests;

use super::headers::Converted;
use levada_connector_api::{
    RawHeader, Schema, Value,
    packed::{Part, RecordTemplate, Row},
};
use levada_converters::{Converter, HeaderConverter, RowEncoder};
use std::{collections::BTreeMap, sync::Arc};

/// How many records of a template take the general path before it is compiled. The first one registers the schemas, and
/// a template with fewer records is not worth compiling.
const USES_BEFORE_COMPILING: u64 = 4;
/// The number of templates below which unused ones are not looked for.
const MIN_TEMPLATES_TO_EVICT: usize = 16;

/// The key, value and headers of a record.
pub(super) type Serialized<'a> = (Option<&'a [u8]>, Option<&'a [u8]>, &'a [RawHeader]);

/// A task's converters.
#[derive(Clone, Copy)]
pub(super) struct Converters<'a> {
    pub(super) key: &'a dyn Converter,
    pub(super) value: &'a dyn Converter,
    pub(super) header: &'a dyn HeaderConverter,
}

/// The encoders of the templates that the task uses.
#[derive(Default)]
pub(super) struct Templates {
    /// By the address of the template. Its number is proportional to that of the templates that the task holds (invariant 9).
    entries: BTreeMap<usize, Entry>,
    /// The number of entries after the last eviction.
    kept: usize,
    /// The address of the template whose heads are at the start of `key` and `value`.
    buffered: usize,
    key: Vec<u8>,
    value: Vec<u8>,
}

struct Entry {
    /// Prevents the address from being reused.
    template: Arc<RecordTemplate>,
    uses: u64,
    compiled: Option<Compiled>,
}

struct Compiled {
    key: Encoder,
    value: Encoder,
    headers: Vec<RawHeader>,
}

/// `None` for a null.
type Encoder = Option<Box<dyn RowEncoder>>;

impl Templates {
    /// Serializes a record. Returns `None` if it has to take the general path.
    pub(super) fn serialize(
        &mut self,
        converters: Converters<'_>,
        template: &Arc<RecordTemplate>,
        row: &Row,
    ) -> Option<Serialized<'_>> {
        if self.entries.len() >= MIN_TEMPLATES_TO_EVICT.max(2 * self.kept) {
            self.entries.retain(|_, entry| Arc::strong_count(&entry.template) > 1);
            (self.kept, self.buffered) = (self.entries.len(), 0);
        }
        let address = Arc::as_ptr(template) as usize;
        let new = || Entry { template: Arc::clone(template), uses: 0, compiled: None };
        let entry = self.entries.entry(address).or_insert_with(new);
        if entry.compiled.is_none() {
            // An attempt fails if the earlier records have failed too, so it is repeated at growing intervals.
            if entry.uses >= USES_BEFORE_COMPILING && entry.uses.is_power_of_two() {
                entry.compiled = compile(converters, template);
            }
            entry.uses += 1;
        }
        let compiled = entry.compiled.as_ref()?;
        let has_heads = std::mem::replace(&mut self.buffered, 0) == address;
        let key = encode(compiled.key.as_deref(), row, has_heads, &mut self.key)?;
        let value = encode(compiled.value.as_deref(), row, has_heads, &mut self.value)?;
        self.buffered = address;
        Some((key.0, value.0, &compiled.headers))
    }
}

/// A serialized key or value; `None` for a null.
struct Encoded<'a>(Option<&'a [u8]>);

/// Encodes into `out`. With `has_head`, `out` already begins with the encoder's head.
fn encode<'a>(
    encoder: Option<&dyn RowEncoder>,
    row: &Row,
    has_head: bool,
    out: &'a mut Vec<u8>,
) -> Option<Encoded<'a>> {
    let Some(encoder) = encoder else { return Some(Encoded(None)) };
    if has_head {
        out.truncate(encoder.head().len());
    } else {
        out.clear();
        out.extend_from_slice(encoder.head());
    }
    encoder.write(row, out).then_some(Encoded(Some(out)))
}

fn compile(converters: Converters<'_>, template: &RecordTemplate) -> Option<Compiled> {
    let topic = &template.topic;
    let encoder = |converter: &dyn Converter, schema: Option<&Arc<Schema>>, part: &Part| match (schema, part) {
        (Some(schema), Part::Struct(..)) => converter.row_encoder(topic, schema, part).map(Some),
        (_, Part::Constant(Value::Null)) => {
            matches!(converter.from_connect(topic, schema, &Value::Null, &mut Vec::new()), Ok(None)).then_some(None)
        }
        _ => None,
    };
    Some(Compiled {
        key: encoder(converters.key, template.key_schema.as_ref(), &template.key)?,
        value: encoder(converters.value, template.value_schema.as_ref(), &template.value)?,
        headers: Converted::default().of(converters.header, topic, &template.headers).ok()?.to_vec(),
    })
}
