//! What distinguishes one connector class from the others.

use levada_clouds::Cloud;
use levada_connector_api::{Config, ConfigDef, ConnectorInfo, ConnectorKind, config::ConfigErrors};

/// The vendor whose keys select formats, names and topics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dialect {
    /// Confluent's.
    Confluent,
    /// Aiven's.
    Aiven,
}

/// A connector class, whose keys are read into `Settings`.
#[derive(Debug)]
pub(crate) struct Class<Settings> {
    /// The name of its Java counterpart.
    pub name: &'static str,
    /// Its short names. The last one is Levada's own.
    pub aliases: &'static [&'static str],
    /// The cloud that has its bucket.
    pub cloud: Cloud,
    /// The vendor of its Java counterpart.
    pub dialect: Dialect,
    pub(super) keys: fn() -> ConfigDef,
    pub(super) read: fn(&Config) -> Result<Settings, ConfigErrors>,
}

impl<Settings> Class<Settings> {
    /// Whether this build has the class's cloud.
    pub(crate) fn is_built(&self) -> bool {
        self.cloud.check_built().is_ok()
    }

    /// Describes the class to the worker.
    pub(crate) fn info(&self, kind: ConnectorKind, config_def: ConfigDef) -> ConnectorInfo {
        ConnectorInfo {
            class: self.name.to_owned(),
            aliases: self.aliases.iter().map(|alias| (*alias).to_owned()).collect(),
            kind,
            version: crate::VERSION.to_owned(),
            config_def,
        }
    }
}
