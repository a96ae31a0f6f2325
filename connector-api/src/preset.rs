//! The presets that the worker and the connectors implement together.

use crate::Config;
use std::fmt;

/// A value of the key `preset` for which the worker adds defaults of its own to the connector's. A connector may offer
/// other values, which select only what its `preset_defaults` returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Preset {
    /// An exact copy of tables, which follows their migrations.
    Mirror,
    /// Every change of a table, in order, with exact values.
    Changes,
}

impl Preset {
    /// The key that selects a preset.
    pub const KEY: &'static str = "preset";

    /// The preset that a configuration names.
    pub fn of(config: &Config) -> Option<Self> {
        Self::parse(config.get(Self::KEY)?)
    }

    /// Parses a value of the key, ignoring case and surrounding spaces.
    pub fn parse(value: &str) -> Option<Self> {
        [Self::Mirror, Self::Changes].into_iter().find(|preset| preset.name().eq_ignore_ascii_case(value.trim()))
    }

    /// Whether a configuration names this preset.
    pub fn is_selected(self, config: &Config) -> bool {
        Self::of(config) == Some(self)
    }

    /// The value of the key.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Mirror => "mirror",
            Self::Changes => "changes",
        }
    }
}

impl fmt::Display for Preset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
