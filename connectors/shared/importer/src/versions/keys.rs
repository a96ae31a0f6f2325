//! The key that says what a changed file means.

use levada_connector_api::{Config, ConfigEnum, ConnectorConfig, config::KeyError};
use levada_connector_support::table;

/// What happens to a file's earlier rows when it changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ConfigEnum)]
pub enum OnChange {
    /// They are replaced, unless the new version shares too few rows with them. It then waits for the user.
    Auto,
    /// They are replaced.
    Replace,
    /// They stay.
    Add,
}

impl OnChange {
    /// The name of its key.
    pub const KEY: &'static str = "file.on.change";

    /// Whether a source with this configuration may delete rows.
    pub fn may_delete(config: &Config) -> bool {
        table::is_selected(config)
            && config.get(Self::KEY).is_none_or(|value| !value.trim().eq_ignore_ascii_case("add"))
    }
}

/// The keys of `preset=table` in a source of files.
#[derive(Clone, Debug, ConnectorConfig)]
#[config(rule = needs_preset)]
pub struct VersionKeys {
    /// With `preset=table`, what a new version of a file does. `replace` deletes the rows of the previous version, as for
    /// a correction. `add` keeps them, as for a daily export with a fixed name. `auto` replaces them, but waits for your
    /// choice if the versions share too few rows. A source that moves or deletes its files has the default `add`.
    #[config(key = "file.on.change", default = "auto", importance = "high", group = "Versions")]
    #[config(display = "When a file changes")]
    on_change: OnChange,
}

impl VersionKeys {
    /// `None` without the preset.
    pub fn on_change(&self, config: &Config) -> Option<OnChange> {
        table::is_selected(config).then_some(self.on_change)
    }
}

fn needs_preset(config: &Config) -> Vec<KeyError> {
    let is_chosen = |value: &&String| !["", "auto"].contains(&value.trim());
    let value = config.get(OnChange::KEY).filter(is_chosen).filter(|_| !table::is_selected(config));

    Vec::from_iter(value.map(|value| KeyError::invalid(OnChange::KEY, value, "it needs preset=table")))
}
