//! The registry that a converter queries: the built-in one, or an external one over HTTP.

use super::http::{HttpRegistry, Servers};
use crate::ConvertError;
use levada_connector_api::Config;
use levada_schema_registry::{Content, Reference, SchemaType};
use std::sync::Arc;

/// A registered schema.
#[derive(Clone, Debug)]
pub struct Known {
    /// Its id in the registry.
    pub id: i32,
    /// Its GUID; empty if the registry provides none.
    pub guid: String,
    /// Its version in the requested subject, if it has one.
    pub version: Option<i32>,
    /// The schema.
    pub content: Content,
    /// The referenced schemas, each before those that refer to it.
    pub references: Vec<(Reference, Content)>,
}

impl Known {
    /// The texts of the referenced schemas.
    pub fn used(&self) -> Vec<&str> {
        self.references.iter().map(|(_, content)| content.schema.as_str()).collect()
    }

    /// The name and text of each referenced schema.
    pub fn named(&self) -> Vec<(&str, &str)> {
        self.references.iter().map(|(reference, content)| (reference.name.as_str(), content.schema.as_str())).collect()
    }

    /// The error for a schema that the converter can't parse.
    pub fn invalid(&self, cause: &str) -> ConvertError {
        ConvertError::new(format!("the schema with id {} can't be used: {cause}", self.id))
    }

    /// Rejects a schema whose language is not the converter's.
    pub fn expect(&self, wanted: SchemaType, class: &str) -> Result<(), ConvertError> {
        let found = self.content.schema_type;
        if found == wanted {
            return Ok(());
        }
        let right = match found {
            SchemaType::Avro => "io.confluent.connect.avro.AvroConverter",
            SchemaType::Json => "io.confluent.connect.json.JsonSchemaConverter",
            SchemaType::Protobuf => "io.confluent.connect.protobuf.ProtobufConverter",
        };
        let (id, found) = (self.id, found.name());
        Err(ConvertError::new(format!("schema id {id} is of type {found}, which {right} reads and {class} does not")))
    }
}

/// Whether a registry rejected a JSON Schema because it adds a property to an open content model. All incompatibilities share one
/// error code in Confluent's API, so only the message names the rule.
pub(super) fn rejects_open_content_model(error: &ConvertError) -> bool {
    error.message.contains("ADDED_TO_OPEN_CONTENT_MODEL")
}

type Lookup = Result<Known, ConvertError>;

/// The registry operations of a converter. They block the task's thread, and their errors indicate whether they are
/// retriable.
pub trait Registry: Send + Sync {
    /// Registers a schema under a subject, unless the subject already has it.
    fn register(&self, subject: &str, content: &Content, normalize: bool) -> Lookup;
    /// Registers the first versions of several subjects together, and returns them in order. A schema has `None`, or no
    /// entry, if it is left for [`Registry::register`], as when its subject exists or it is rejected.
    fn register_first_versions(&self, _schemas: &[(&str, &Content)], _normalize: bool) -> Vec<Option<Known>> {
        Vec::new()
    }
    /// The version of a subject that has this schema.
    fn look_up(&self, subject: &str, content: &Content, normalize: bool) -> Lookup;
    /// The latest version of a subject.
    fn latest(&self, subject: &str) -> Lookup;
    /// A version of a subject.
    fn version(&self, _subject: &str, _version: i32) -> Lookup {
        NoRegistry::unavailable()
    }
    /// The schema of an id, with its version in the subject.
    fn by_id(&self, id: i32, subject: &str) -> Lookup;
    /// The schema with a GUID.
    fn by_guid(&self, guid: &str) -> Lookup;
    /// Sets a subject's compatibility level to `NONE`, unless it has a level of its own.
    fn relax(&self, _subject: &str) -> Result<(), ConvertError> {
        Ok(())
    }
}

/// The registry that the converter's keys name, or else the built-in one.
pub(crate) fn of_config(config: &Config, builtin: Option<&BuiltinRegistry>) -> Result<Arc<dyn Registry>, ConvertError> {
    let urls = config.get("schema.registry.url").map(|urls| urls.trim()).filter(|urls| !urls.is_empty());
    match (urls, builtin) {
        (Some(urls), builtin) => external(urls, config, builtin),
        (None, Some(builtin)) => Ok(Arc::clone(&builtin.registry)),
        // The configuration is only being validated.
        (None, None) => Ok(Arc::new(NoRegistry)),
    }
}

fn external(urls: &str, config: &Config, builtin: Option<&BuiltinRegistry>) -> Result<Arc<dyn Registry>, ConvertError> {
    let runtime = builtin.map(|builtin| builtin.runtime.clone());
    let servers = Servers::new(urls, config, runtime)?;
    Ok(Arc::new(HttpRegistry::new(Arc::new(servers))))
}

struct NoRegistry;

impl NoRegistry {
    fn unavailable() -> Lookup {
        Err(ConvertError::new("no schema registry is available"))
    }
}

impl Registry for NoRegistry {
    fn register(&self, _: &str, _: &Content, _: bool) -> Lookup {
        Self::unavailable()
    }
    fn look_up(&self, _: &str, _: &Content, _: bool) -> Lookup {
        Self::unavailable()
    }
    fn latest(&self, _: &str) -> Lookup {
        Self::unavailable()
    }
    fn by_id(&self, _: i32, _: &str) -> Lookup {
        Self::unavailable()
    }
    fn by_guid(&self, _: &str) -> Lookup {
        Self::unavailable()
    }
}

/// The built-in registry, which converters use unless `schema.registry.url` names another.
#[derive(Clone)]
pub struct BuiltinRegistry {
    /// Serves the lookups, without a socket.
    pub registry: Arc<dyn Registry>,
    /// Runs the requests to other registries.
    pub runtime: tokio::runtime::Handle,
}
