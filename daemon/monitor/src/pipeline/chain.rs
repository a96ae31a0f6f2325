//! What a connector's own transforms are known to do to its topics and its rows. Pure.

use super::profile::Profile;
use levada_connect::{
    preset::PresetKind,
    routers::{REGEX_ROUTER, Routers},
};
use levada_connector_api::ConnectorKind;
use levada_transforms::aliases;

/// The alias of the transform that `preset=changes` gives a sink.
const PRESET_ALIAS: &str = "changes";

/// Whether a setting only gives the tables without a key their old rows, as the preset does. A remedy for one such table
/// sets it, which must not affect the others.
pub(super) fn adds_old_rows(key: &str, value: &str) -> bool {
    key == format!("transforms.{PRESET_ALIAS}.keyless.old.rows") && value.trim().eq_ignore_ascii_case("true")
}

/// The transforms that a user has given a connector.
pub(crate) struct Chain {
    routers: Routers,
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
        let adds_row_keys = connector.has_preset(PresetKind::Table) && !is_off;

        if connector.kind == ConnectorKind::Sink && connector.has_preset(PresetKind::Changes) {
            let prefix = format!("transforms.{PRESET_ALIAS}.");
            keeps_preset =
                !is_off && stored.iter().all(|(key, value)| !key.starts_with(&prefix) || adds_old_rows(key, value));
            own.retain(|alias| *alias != PRESET_ALIAS);
        }

        let routers = Routers::of(stored, &[REGEX_ROUTER], &connector.transforms);
        let keeps_records = keeps_preset && routers.count() == own.len();
        Self { routers, keeps_records, adds_row_keys }
    }

    /// The name that all records of a topic have after the transforms, if that is known.
    pub(crate) fn route(&self, topic: &str) -> Option<String> {
        self.routers.route(topic)
    }
}
