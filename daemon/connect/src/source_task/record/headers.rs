//! Converts the headers of source records. Most equal those of the previous record, whose bytes are reused.

use levada_connector_api::{Header, Headers, RawHeader, Str, Value};
use levada_converters::{ConvertError, HeaderConverter};
use std::{ptr, sync::Arc};

/// The headers of the previous record that had any.
#[derive(Default)]
pub(super) struct Converted {
    raw: Vec<RawHeader>,
    /// What `raw` was converted from; empty after an error.
    headers: Headers,
    topic: Option<Arc<str>>,
}

impl Converted {
    /// The headers of a record of `topic`.
    pub(super) fn of(
        &mut self,
        converter: &dyn HeaderConverter,
        topic: &Arc<str>,
        headers: &Headers,
    ) -> Result<&[RawHeader], ConvertError> {
        if headers.is_empty() {
            return Ok(&[]);
        }
        if self.topic.as_ref() != Some(topic) {
            (self.topic, self.headers) = (Some(Arc::clone(topic)), Headers::new());
        }
        if self.headers.is_shared_with(headers) {
            return Ok(&self.raw);
        }
        let previous = std::mem::take(&mut self.headers);
        self.raw.truncate(headers.len());
        for (index, header) in headers.iter().enumerate() {
            if previous.get(index).is_some_and(|previous| converts_alike(previous, header)) {
                continue;
            }
            let raw = RawHeader { key: header.key.clone(), value: converter.from_connect_header(topic, header)? };
            match self.raw.get_mut(index) {
                Some(slot) => *slot = raw,
                None => self.raw.push(raw),
            }
        }
        self.headers = headers.clone();
        Ok(&self.raw)
    }
}

/// Whether two headers serialize to the same bytes. Compares only the common types: `0.0` equals `-0.0` but prints
/// differently, and structs are costly to compare.
fn converts_alike(one: &Header, other: &Header) -> bool {
    let same_text =
        |one: &Str, other: &Str| ptr::eq::<[u8]>(one.as_bytes().as_ref(), other.as_bytes().as_ref()) || one == other;
    let same_value = match (&one.value, &other.value) {
        (Value::String(one), Value::String(other)) => same_text(one, other),
        (Value::Int32(one), Value::Int32(other)) => one == other,
        (Value::Int64(one), Value::Int64(other)) => one == other,
        _ => false,
    };
    same_value
        && one.schema.as_ref().map(Arc::as_ptr) == other.schema.as_ref().map(Arc::as_ptr)
        && same_text(&one.key, &other.key)
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use levada_connector_api::{Config, Schema, SchemaType, logical};
    use levada_converters::SchemaAndValue;

    /// Writes the topic's name, counts its calls, and rejects strings.
    #[derive(Default)]
    struct Topics(std::sync::atomic::AtomicU32);

    impl HeaderConverter for Topics {
        fn class(&self) -> &'static str {
            "Topics"
        }

        fn from_connect_header(&self, topic: &str, header: &Header) -> Result<Option<Bytes>, ConvertError> {
            self.0.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
            if matches!(header.value, Value::String(_)) {
                return Err(ConvertError::new("a text"));
            }
            Ok(Some(Bytes::copy_from_slice(topic.as_bytes())))
        }

        fn to_connect_header(&self, _: &str, _: &str, _: Option<Bytes>) -> Result<SchemaAndValue, ConvertError> {
            Ok(SchemaAndValue::default())
        }
    }

    #[test]
    fn shared_headers_are_converted_once_for_each_topic() {
        let (converter, mut converted) = (Topics::default(), Converted::default());
        let one = |value: Value| Headers::from(vec![Header { key: "h".into(), schema: None, value }]);
        let topics: [Arc<str>; 2] = ["a".into(), "b".into()];
        let (shared, bad) = (one(Value::Int8(1)), one(Value::string("x")));
        let kept = (shared.clone(), bad.clone());
        let mut asked = |topic: &Arc<str>, headers: &Headers| {
            let headers = converted.of(&converter, topic, headers).map(<[_]>::to_vec);
            let value = headers.ok().map(|headers| headers.first().and_then(|header| header.value.clone()));
            (value, converter.0.swap(0, std::sync::atomic::Ordering::Relaxed))
        };
        let written = |text: &'static str| Some(Some(Bytes::from_static(text.as_bytes())));
        assert_eq!(asked(&topics[0], &shared), (written("a"), 1));
        assert_eq!(asked(&topics[0], &kept.0), (written("a"), 0));
        assert_eq!(asked(&topics[1], &shared), (written("b"), 1));
        assert_eq!(asked(&topics[1], &bad), (None, 1));
        assert_eq!(asked(&topics[1], &bad), (None, 1), "what failed is tried again");
        assert_eq!(asked(&topics[1], &Headers::new()), (Some(None), 0));
        assert_eq!(asked(&topics[1], &shared), (written("b"), 1));
        assert_eq!(asked(&topics[1], &one(Value::Int64(1))), (written("b"), 1));
        assert_eq!(asked(&topics[1], &one(Value::Int64(1))), (written("b"), 0), "an equal header is not converted");
    }

    #[test]
    fn reuse_never_changes_the_bytes() {
        let converter = levada_converters::create_header("SimpleHeaderConverter", &Config::new()).unwrap();
        let time = Arc::new(Schema::new(SchemaType::Int64).named(logical::TIMESTAMP));
        let header = |key: &str, value| Header { key: key.into(), schema: None, value };
        let choices = [
            header("a", Value::Int64(1)),
            header("b", Value::Int64(1)),
            header("a", Value::Int64(2)),
            Header { schema: Some(time), ..header("a", Value::Int64(1)) },
            header("a", Value::Float64(0.0)),
            header("a", Value::Float64(-0.0)),
        ];
        let (topic, mut converted) = (Arc::from("t"), Converted::default());
        for (one, other) in choices.iter().flat_map(|one| choices.iter().map(move |other| (one, other))) {
            for list in [vec![one, one], vec![one, other], vec![other]] {
                let headers: Headers = list.into_iter().cloned().collect();
                let fresh = Converted::default().of(&*converter, &topic, &headers).unwrap().to_vec();
                assert_eq!(converted.of(&*converter, &topic, &headers).unwrap(), fresh);
            }
        }
    }
}
