//! Converters for previews: they read the registry and never register a schema.

use crate::{BuiltinRegistry, ConvertError, Converter, Known, Registry, create_with, schema::registry_of};
use levada_connector_api::Config;
use levada_registry::Content;
use std::sync::Arc;

type Lookup = Result<Known, ConvertError>;

/// As [`create_with`], but a schema that would have to be registered gets the id 0 instead.
pub fn create_dry_run(
    class: &str,
    is_key: bool,
    config: &Config,
    builtin: &BuiltinRegistry,
) -> Result<Arc<dyn Converter>, ConvertError> {
    let converter = create_with(class, is_key, config, Some(builtin))?;
    // Only converters that use a registry can block.
    if !converter.may_wait() {
        return Ok(converter);
    }
    let registry = Arc::new(ReadOnly(registry_of(config, Some(builtin))?));
    let mut config = config.clone();
    config.shift_remove("schema.registry.url");
    create_with(class, is_key, &config, Some(&BuiltinRegistry { registry, runtime: builtin.runtime.clone() }))
}

struct ReadOnly(Arc<dyn Registry>);

impl Registry for ReadOnly {
    fn register(&self, subject: &str, content: &Content, normalize: bool) -> Lookup {
        match self.0.look_up(subject, content, normalize) {
            Err(error) if !error.retriable => Ok(Known {
                id: 0,
                guid: content.guid(),
                version: None,
                content: content.clone(),
                references: Vec::new(),
            }),
            found => found,
        }
    }

    fn look_up(&self, subject: &str, content: &Content, normalize: bool) -> Lookup {
        self.0.look_up(subject, content, normalize)
    }

    fn latest(&self, subject: &str) -> Lookup {
        self.0.latest(subject)
    }

    fn by_id(&self, id: i32, subject: &str) -> Lookup {
        self.0.by_id(id, subject)
    }

    fn by_guid(&self, guid: &str) -> Lookup {
        self.0.by_guid(guid)
    }
}
