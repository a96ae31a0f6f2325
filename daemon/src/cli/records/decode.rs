//! Keys and values as the built-in converters read them, which is how the web UI shows them.
//!
//! The records are fetched with Kafka's protocol, and decoded here. The REST API supplies their schemas.

use super::schemas::NodeSchemas;
use crate::cli::{
    CliError,
    remote::{Rest, Target},
};
use bytes::Bytes;
use levada_converters::{
    ConvertError,
    display::{Content, Decoder, Format, Selection},
};
use reqwest::Method;
use serde_json::Value as Json;
use std::{cell::OnceCell, collections::HashSet, sync::Arc};

/// The format that detects the converter, and shows what `--filter` sees.
const READABLE: &str = "readable";

/// How the command reads keys and values.
#[derive(Default)]
pub(super) struct Decoding {
    /// `None` if neither keys nor values have a format.
    node: Option<Node>,
    keys: Option<Choice>,
    values: Option<Choice>,
    /// Reads what has no format, for `--filter`.
    stored: Format,
}

struct Node {
    rest: Rest,
    schemas: Arc<NodeSchemas>,
    /// The topics whose records the node shows to this user.
    permitted: HashSet<String>,
}

/// The value of `--keys-as` or `--values-as`.
struct Choice {
    format: Format,
    is_readable: bool,
}

impl Decoding {
    /// Must be called in a multi-threaded runtime, because a converter blocks while it fetches a schema.
    pub(super) fn new(target: &Target, keys_as: Option<&str>, values_as: Option<&str>) -> Result<Self, CliError> {
        if keys_as.is_none() && values_as.is_none() {
            return Ok(Self::default());
        }
        // With only bootstrap servers given, the default REST address may belong to another cluster.
        if target.bootstrap.is_some() && target.url.is_none() {
            return Err(CliError::config(
                "--keys-as and --values-as need a Levada node of this cluster: name its REST address with --url",
            ));
        }

        let rest = Rest::new(target)?;
        let schemas = NodeSchemas::new(rest.clone());
        let registry = schemas.for_converters();
        let choice = |name: &str, is_key| {
            let is_readable = name.eq_ignore_ascii_case(READABLE);
            Format::parse(if is_readable { "auto" } else { name }, is_key, Some(&registry))
                .map(|format| Choice { format, is_readable })
                .map_err(|error| CliError::config(error.to_string()))
        };

        Ok(Self {
            keys: keys_as.map(|name| choice(name, true)).transpose()?,
            values: values_as.map(|name| choice(name, false)).transpose()?,
            node: Some(Node { rest, schemas, permitted: HashSet::new() }),
            stored: Format::default(),
        })
    }

    /// Prepares for the fetched records of a partition. Fails unless the node has the topic, and shows it to this user.
    pub(super) async fn begin(&mut self, topic: &str, partition: i32) -> Result<(), CliError> {
        let Some(node) = &mut self.node else { return Ok(()) };
        node.schemas.forget_responses();
        if node.permitted.contains(topic) {
            return Ok(());
        }

        // The page after the last record is empty.
        let query = [("partition", &*partition.to_string()), ("offset", &*i64::MAX.to_string())];
        node.rest.call(Method::GET, &["v1", "topics", topic, "records"], &query, None).await?;
        node.permitted.insert(topic.to_owned());
        Ok(())
    }

    /// Fails if a record was not decoded only because the node could not be asked for its schema.
    pub(super) fn check(&self) -> Result<(), CliError> {
        self.node.as_ref().map_or(Ok(()), |node| node.schemas.check())
    }

    /// The decoders for the keys and for the values of a topic.
    pub(super) fn decoders<'f>(&'f self, topic: &'f str) -> [FieldDecoder<'f>; 2] {
        [self.keys.as_ref(), self.values.as_ref()].map(|choice| FieldDecoder {
            chosen: choice.map(|choice| choice.format.decoder(topic)),
            is_readable: choice.is_some_and(|choice| choice.is_readable),
            stored: self.stored.decoder(topic),
        })
    }
}

/// Decodes the keys or the values of one fetch.
pub(super) struct FieldDecoder<'f> {
    chosen: Option<Decoder<'f>>,
    is_readable: bool,
    stored: Decoder<'f>,
}

impl<'f> FieldDecoder<'f> {
    pub(super) fn field<'a>(&'a self, bytes: &'a Bytes) -> Field<'a, 'f> {
        let content = self.chosen.as_ref().map(|decoder| decoder.content(bytes));
        Field { decoder: self, bytes, content, text: OnceCell::new() }
    }
}

/// A key or a value that is not null. It is decoded and written only if it is needed, and then once.
pub(super) struct Field<'a, 'f> {
    decoder: &'a FieldDecoder<'f>,
    bytes: &'a Bytes,
    content: Option<Content<'a, 'f>>,
    text: OnceCell<Result<Option<String>, ConvertError>>,
}

impl Field<'_, '_> {
    /// The text in the chosen format, or else the stored bytes.
    pub(super) fn shown(&self) -> &[u8] {
        self.text().map_or(&self.bytes[..], str::as_bytes)
    }

    fn text(&self) -> Option<&str> {
        let content = self.content.as_ref()?;
        let write = || {
            // Content without a schema has only one form.
            let readable = if self.decoder.is_readable { content.readable_text() } else { None };
            if readable.is_some() { Ok(readable) } else { content.converted_text() }
        };
        self.text.get_or_init(write).as_ref().ok()?.as_deref()
    }

    /// Why the stored bytes took the place of the text, if that was needed.
    pub(super) fn failure(&self) -> Option<&ConvertError> {
        self.text.get()?.as_ref().err()
    }

    /// What `--filter` sees: the readable form, or else JSON without an envelope. Anything else is a string.
    pub(super) fn operand(&self, selection: &Selection) -> Json {
        if let Some(json) = self.content.as_ref().and_then(|content| content.readable_json(selection)) {
            return json;
        }

        let shown = self.text().map_or_else(|| self.bytes.clone(), |text| Bytes::copy_from_slice(text.as_bytes()));
        let json = self.decoder.stored.content(&shown).json(selection);
        json.unwrap_or_else(|| String::from_utf8_lossy(&shown).into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    const DATE: &str = r#"{"schema":{"type":"int32","name":"io.debezium.time.Date"},"payload":1}"#;

    /// What is shown, what the filter sees, and whether decoding failed.
    fn decoded(name: Option<&str>, bytes: &[u8]) -> (Vec<u8>, Json, bool) {
        let choice = |name| Choice {
            format: Format::parse(if name == READABLE { "auto" } else { name }, false, None).unwrap(),
            is_readable: name == READABLE,
        };
        let decoding = Decoding { values: name.map(choice), ..Decoding::default() };
        let [_, values] = decoding.decoders("t");

        let bytes = Bytes::copy_from_slice(bytes);
        let field = values.field(&bytes);
        (field.shown().to_vec(), field.operand(&Selection::All), field.failure().is_some())
    }

    #[test]
    fn the_filter_sees_the_readable_form_in_every_format() {
        for (name, shown) in
            [(None, DATE), (Some("auto"), DATE), (Some("string"), DATE), (Some(READABLE), "\"1970-01-02\"")]
        {
            assert_eq!(decoded(name, DATE.as_bytes()), (shown.into(), json!("1970-01-02"), false), "{name:?}");
        }
    }

    #[test]
    fn only_a_decoded_text_replaces_the_bytes() {
        assert_eq!(decoded(Some("long"), b"\0\0\0\0\0\0\0\x11"), (b"17".into(), json!(17), false));
        assert_eq!(decoded(Some("long"), b"text"), (b"text".into(), json!("text"), true));
        assert_eq!(decoded(Some(READABLE), b"\xff"), (b"\xff".into(), json!("\u{fffd}"), false));
        assert_eq!(decoded(Some(READABLE), b"[ 1 ]"), (b"[ 1 ]".into(), json!([1]), false));
    }
}
