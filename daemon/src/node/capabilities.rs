//! The settings in which the workers of a group must agree: they decide a preset's format and a source's guarantee.
//!
//! A node publishes its values through its broker, and a worker that shares its connectors takes them as its defaults.

use super::NodeError;
use crate::config::{Settings, keys};
use levada_client::Admin;
use levada_connect::validate::ExactlyOnceSources;
use std::collections::BTreeMap;

const REGISTRY: &str = "levada.worker.schema.registry.enable";
/// Absent if the node has the default.
const EXACTLY_ONCE: &str = "levada.worker.exactly.once.source.support";

/// What a worker offers to its connectors.
#[derive(Clone, Copy)]
pub(super) struct Capabilities {
    pub has_registry: bool,
    pub exactly_once_sources: ExactlyOnceSources,
}

impl Capabilities {
    /// The defaults of a node with a broker.
    pub(super) const NODE: Self = Self { has_registry: true, exactly_once_sources: ExactlyOnceSources::ByDefault };
    /// Kafka Connect's defaults: an external cluster may have its own registry, and no permissions for transactions.
    pub(super) const EXTERNAL: Self = Self { has_registry: false, exactly_once_sources: ExactlyOnceSources::Disabled };

    /// Overrides these defaults with the explicit settings.
    pub(super) fn with_settings(self, settings: &Settings) -> Self {
        self.with(
            settings.get(keys::worker::SCHEMA_REGISTRY_ENABLE),
            settings.get(keys::worker::EXACTLY_ONCE_SOURCE_SUPPORT),
        )
    }

    fn with(self, has_registry: Option<bool>, exactly_once: Option<&str>) -> Self {
        let exactly_once_sources = match exactly_once {
            None => self.exactly_once_sources,
            Some("enabled") => ExactlyOnceSources::Enabled,
            Some(_) => ExactlyOnceSources::Disabled,
        };
        Self { has_registry: has_registry.unwrap_or(self.has_registry), exactly_once_sources }
    }

    /// What a node's broker returns to [`Self::discover`].
    pub(super) fn published(settings: &Settings) -> BTreeMap<String, String> {
        let has_registry = Self::NODE.with_settings(settings).has_registry;
        let mut values = BTreeMap::from([(REGISTRY.to_owned(), has_registry.to_string())]);
        let exactly_once = settings.get(keys::worker::EXACTLY_ONCE_SOURCE_SUPPORT);
        values.extend(exactly_once.map(|value| (EXACTLY_ONCE.to_owned(), value.to_owned())));
        values
    }

    /// The defaults of a worker without a broker.
    pub(super) async fn discover(admin: &Admin, settings: &Settings) -> Result<Self, NodeError> {
        let topic = settings.get(keys::worker::CONFIG_STORAGE_TOPIC);
        let values = match admin.topic_configs(topic, &[REGISTRY, EXACTLY_ONCE]).await {
            Ok(values) => BTreeMap::from_iter(values),
            // The topic is not a node's and does not exist yet, or the herder reports why it cannot be used.
            Err(error) if error.code().is_some() => BTreeMap::new(),
            Err(error) => return Err(NodeError::Environment(format!("the topic {topic} can't be described: {error}"))),
        };
        let Some(has_registry) = values.get(REGISTRY).map(|value| value == "true") else { return Ok(Self::EXTERNAL) };
        let node = Self::NODE.with(Some(has_registry), values.get(EXACTLY_ONCE).map(String::as_str));
        if node.with_settings(settings).has_registry != has_registry {
            return Err(NodeError::Config(format!(
                "this worker shares the connectors of a node with worker.schema.registry.enable={has_registry}, and \
                 would read and write their topics in another format. Remove that key from this worker"
            )));
        }
        Ok(node)
    }
}
