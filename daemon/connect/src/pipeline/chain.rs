//! What a connector's own transforms are known to do to its topics and its rows. Pure.

use super::profile::Profile;
use levada_connector_api::{Config, ConnectorKind, Preset};
use levada_connector_mirror::format::keyed_rows;
use levada_java_compat::regex::JavaRegex;
use levada_transforms::aliases;

/// The alias of the transform that `preset=changes` gives a sink.
const PRESET_ALIAS: &str = "changes";

/// The transforms that a user has given a connector.
pub(crate) struct Chain {
    /// The pattern and the replacement of each router. `None` if another transform may change a topic too.
    routers: Option<Vec<(JavaRegex, String)>>,
    /// Whether the records are those that the connector's preset alone would give.
    pub(crate) keeps_records: bool,
    /// Whether the transform of `preset=table` identifies the rows of a sink.
    pub(crate) adds_row_keys: bool,
}

impl Chain {
    pub(crate) fn of(connector: &Profile) -> Self {
        let stored = &connector.stored;
        let mut own = aliases(stored, "transforms");
        let mut keeps_preset = true;

        // An empty list turns the preset's transform off.
        let is_off = own.is_empty() && stored.contains_key("transforms");
        let adds_row_keys = keyed_rows::is_selected(stored) && !is_off;

        if connector.kind == ConnectorKind::Sink && Preset::Changes.is_selected(stored) {
            let prefix = format!("transforms.{PRESET_ALIAS}.");
            keeps_preset = !is_off && !stored.keys().any(|key| key.starts_with(&prefix));
            own.retain(|alias| *alias != PRESET_ALIAS);
        }

        let routers: Vec<_> = own.iter().filter_map(|alias| router(stored, alias)).collect();
        let keeps_records = keeps_preset && routers.len() == own.len();
        let has_no_other = connector.transforms.iter().filter(|link| link.may_route).count() == routers.len();
        Self { routers: has_no_other.then_some(routers), keeps_records, adds_row_keys }
    }

    /// The name that all records of a topic have after the transforms, if that is known.
    pub(crate) fn route(&self, topic: &str) -> Option<String> {
        let mut topic = topic.to_owned();
        for (pattern, replacement) in self.routers.as_ref()? {
            if pattern.matches(&topic).ok()? {
                topic = pattern.replace_first(&topic, &pattern.replacement(replacement).ok()?).ok()?;
            }
        }
        Some(topic)
    }
}

/// The pattern and the replacement of a `RegexRouter` that applies to all records.
fn router(config: &Config, alias: &str) -> Option<(JavaRegex, String)> {
    let value = |key: &str| config.get(&format!("transforms.{alias}.{key}")).map(|value| value.trim());
    let is_router = value("type")?.rsplit('.').next() == Some("RegexRouter");
    if !is_router || value("predicate").is_some_and(|predicate| !predicate.is_empty()) {
        return None;
    }
    Some((JavaRegex::new(value("regex")?).ok()?, value("replacement")?.to_owned()))
}
