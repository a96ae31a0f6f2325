//! The registry that a converter asks: that of this process, or one that answers over HTTP.

use crate::ConvertError;
use levada_connector_api::Config;
use levada_registry::{Content, Reference, SchemaType};
use std::sync::Arc;

/// A schema that a registry has.
#[derive(Clone, Debug)]
pub struct Known {
    /// Its id there.
    pub id: i32,
    /// Its id everywhere; empty where the registry gives none.
    pub guid: String,
    /// The version of the subject that was asked about, where it is one.
    pub version: Option<i32>,
    /// The schema.
    pub content: Content,
    /// The schemas that it uses, those first that others use.
    pub references: Vec<(Reference, Content)>,
}

impl Known {
    /// The texts of the schemas that it uses.
    pub fn used(&self) -> Vec<&str> {
        self.references.iter().map(|(_, content)| content.schema.as_str()).collect()
    }

    /// The name and the text of each schema that it uses.
    pub fn named(&self) -> Vec<(&str, &str)> {
        self.references.iter().map(|(reference, content)| (reference.name.as_str(), content.schema.as_str())).collect()
    }

    /// The error for a schema that the converter can't parse.
    pub fn invalid(&self, cause: &str) -> ConvertError {
        ConvertError::new(format!("the schema with id {} can't be used: {cause}", self.id))
    }

    /// Refuses a schema of another language than the converter's.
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

type Lookup = Result<Known, ConvertError>;

/// Questions of a converter. They wait, on the task's thread, and their errors say whether they may pass.
pub trait Registry: Send + Sync {
    /// Makes a schema a version of a subject, unless it is one.
    fn register(&self, subject: &str, content: &Content, normalize: bool) -> Lookup;
    /// The version of a subject that has this schema.
    fn look_up(&self, subject: &str, content: &Content, normalize: bool) -> Lookup;
    /// The latest version of a subject.
    fn latest(&self, subject: &str) -> Lookup;
    /// The schema of an id, with its version in the subject.
    fn by_id(&self, id: i32, subject: &str) -> Lookup;
    /// The schema of an id that is the same everywhere.
    fn by_guid(&self, guid: &str) -> Lookup;
}

/// The registry that the converter's keys name, or that of this process.
pub(super) fn of_config(config: &Config, builtin: Option<&BuiltinRegistry>) -> Result<Arc<dyn Registry>, ConvertError> {
    let urls = config.get("schema.registry.url").map(|urls| urls.trim()).filter(|urls| !urls.is_empty());
    match (urls, builtin) {
        (Some(urls), builtin) => external(urls, config, builtin),
        (None, Some(builtin)) => Ok(Arc::clone(&builtin.registry)),
        // Where a configuration is only checked.
        (None, None) => Ok(Arc::new(Nobody)),
    }
}

fn external(urls: &str, config: &Config, builtin: Option<&BuiltinRegistry>) -> Result<Arc<dyn Registry>, ConvertError> {
    let runtime = builtin.map(|builtin| builtin.runtime.clone());
    Ok(Arc::new(super::http::HttpRegistry::new(urls, config, runtime)?))
}

struct Nobody;

impl Nobody {
    fn answer() -> Lookup {
        Err(ConvertError::new("no schema registry is available"))
    }
}

impl Registry for Nobody {
    fn register(&self, _: &str, _: &Content, _: bool) -> Lookup {
        Self::answer()
    }
    fn look_up(&self, _: &str, _: &Content, _: bool) -> Lookup {
        Self::answer()
    }
    fn latest(&self, _: &str) -> Lookup {
        Self::answer()
    }
    fn by_id(&self, _: i32, _: &str) -> Lookup {
        Self::answer()
    }
    fn by_guid(&self, _: &str) -> Lookup {
        Self::answer()
    }
}

/// The registry of this process, which converters use unless `schema.registry.url` names another.
#[derive(Clone)]
pub struct BuiltinRegistry {
    /// Serves the lookups, without a socket.
    pub registry: Arc<dyn Registry>,
    /// Runs the requests to other registries.
    pub runtime: tokio::runtime::Handle,
}
