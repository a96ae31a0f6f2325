//! Records that name their schema in a registry: a zero byte, the schema's id, and the data.

use super::{FormatError, avro::Avro, protobuf::Protobuf, registry_client::RegistryClient};
use levada_registry_client::{MAX_REFERENCES, ResolveError, Route, resolve_references};
use parking_lot::RwLock;
use serde_json::{Value, json};
use std::{borrow::Cow, collections::HashMap, fmt, sync::Arc};

/// A schema registry with Confluent's API, such as Levada's at `http://127.0.0.1:8083/registry`. Clones share the schemas that were fetched.
///
/// While the registry is unavailable, a record with a new schema waits for a minute and then stops the instance; it is never skipped.
#[derive(Clone)]
pub struct SchemaRegistry(Arc<Shared>);

struct Shared {
    client: RegistryClient,
    codecs: RwLock<HashMap<u32, Arc<Codec>>>,
    /// The id of each schema that is written, by subject.
    ids: RwLock<HashMap<(String, RegistrySchema), u32>>,
}

enum Codec {
    Avro(Box<Avro>),
    Json,
    Protobuf(Protobuf),
}

/// The schema with which [`crate::Format::registry_with_schema`] writes.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct RegistrySchema {
    language: &'static str,
    text: Arc<str>,
}

impl RegistrySchema {
    /// An Avro schema.
    pub fn avro(schema: &str) -> Self {
        Self { language: "AVRO", text: schema.into() }
    }

    /// A JSON Schema. Records are not validated against it.
    pub fn json(schema: &str) -> Self {
        Self { language: "JSON", text: schema.into() }
    }

    /// A `.proto` file, whose first message is written.
    pub fn protobuf(schema: &str) -> Self {
        Self { language: "PROTOBUF", text: schema.into() }
    }
}

impl SchemaRegistry {
    /// The registry at an `http` or `https` URL, which may have `USER:PASSWORD@`. Nothing is requested before the first record.
    pub fn new(url: &str) -> Self {
        Self(Arc::new(Shared { client: RegistryClient::new(url), codecs: RwLock::default(), ids: RwLock::default() }))
    }

    pub(super) fn read<'a>(&self, bytes: &'a [u8]) -> Result<Option<Cow<'a, [u8]>>, FormatError> {
        let Some(([0, id @ ..], data)) = bytes.split_first_chunk::<5>() else {
            return Err(FormatError::invalid(
                "it does not begin with a schema id; for JSON use `Format::connect_json`",
            ));
        };
        let value = match &*self.codec(u32::from_be_bytes(*id))? {
            Codec::Json => return Ok(Some(data.into())),
            Codec::Avro(avro) => avro.read(data)?,
            Codec::Protobuf(protobuf) => protobuf.read(data)?,
        };
        Ok((!value.is_null()).then(|| value.to_string().into_bytes().into()))
    }

    pub(super) fn write(&self, subject: &str, schema: &RegistrySchema, json: &[u8]) -> Result<Vec<u8>, FormatError> {
        let id = self.register(subject, schema)?;
        let mut out = [&[0][..], &id.to_be_bytes()].concat();
        let value = || serde_json::from_slice(json).map_err(FormatError::invalid);
        match &*self.codec(id)? {
            Codec::Json => out.extend_from_slice(json),
            Codec::Avro(avro) => avro.write(&value()?, &mut out)?,
            Codec::Protobuf(protobuf) => protobuf.write(&value()?, &mut out)?,
        }
        Ok(out)
    }

    fn register(&self, subject: &str, schema: &RegistrySchema) -> Result<u32, FormatError> {
        let key = (subject.to_owned(), schema.clone());
        if let Some(id) = self.0.ids.read().get(&key) {
            return Ok(*id);
        }
        let body = json!({ "schemaType": schema.language, "schema": &*schema.text });
        let response = self.0.client.call(Route::Register(subject, &body), false)?;
        let id = response["id"].as_u64().and_then(|id| u32::try_from(id).ok());
        let id =
            id.ok_or_else(|| FormatError::Fatal(format!("the schema registry returned no id for subject {subject}")))?;
        self.0.ids.write().insert(key, id);
        Ok(id)
    }

    fn codec(&self, id: u32) -> Result<Arc<Codec>, FormatError> {
        if let Some(codec) = self.0.codecs.read().get(&id) {
            return Ok(codec.clone());
        }
        let route = Route::ById(id.into());
        let found = self.0.client.call(route, false)?;
        let unusable =
            |error: FormatError| FormatError::Fatal(format!("the schema with id {id} can't be used: {error}"));
        let codec = Arc::new(match found["schemaType"].as_str() {
            Some("JSON") => Codec::Json,
            Some("PROTOBUF") => {
                let found = self.0.client.call(route, true)?;
                Codec::Protobuf(Protobuf::new(text(&found), &self.references(&found, true)?).map_err(unusable)?)
            }
            _ => Codec::Avro(Box::new(Avro::new(text(&found), &self.references(&found, false)?).map_err(unusable)?)),
        });
        self.0.codecs.write().insert(id, codec.clone());
        Ok(codec)
    }

    /// The name and text of every schema that `schema` refers to. Each comes after its own references, because Avro
    /// resolves them in order.
    fn references(&self, schema: &Value, serialized: bool) -> Result<Vec<(String, String)>, FormatError> {
        let listed = |schema: &Value| schema["references"].as_array().into_iter().flatten().rev().cloned().collect();
        let name = |reference: &Value| reference["name"].as_str().unwrap_or_default().to_owned();
        let fetch = |reference: &Value| {
            let (subject, version) =
                (reference["subject"].as_str().unwrap_or_default(), reference["version"].to_string());
            let used = self.0.client.call(Route::Version(subject, &version), serialized)?;
            Ok((text(&used).to_owned(), listed(&used)))
        };
        let resolved = resolve_references(listed(schema), name, fetch).map_err(|error| match error {
            ResolveError::TooMany => {
                FormatError::Fatal(format!("a schema refers to more than {MAX_REFERENCES} others"))
            }
            ResolveError::Fetch(error) => error,
        })?;
        Ok(resolved.into_iter().map(|(reference, text)| (name(&reference), text)).collect())
    }
}

fn text(response: &Value) -> &str {
    response["schema"].as_str().unwrap_or_default()
}

impl fmt::Debug for SchemaRegistry {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("SchemaRegistry").finish_non_exhaustive()
    }
}
