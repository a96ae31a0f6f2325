//! `TombstoneHandler`: Confluent's transform of that name, with other names for the behaviors.

use crate::{
    ConnectRecord, Part, Plugin,
    confluent::{OnTombstone, handle_tombstone},
};
use levada_connector_api::{ConfigEnum, ConnectorConfig, Result, config::KeyError};

#[derive(Clone, Copy, Debug, PartialEq, Eq, ConfigEnum)]
enum Behavior {
    #[config(name = "drop_silent")]
    DropSilent,
    #[config(name = "drop_warn")]
    DropWarn,
    Fail,
}

#[derive(Debug, ConnectorConfig)]
pub(super) struct Config {
    /// Whether a tombstone is dropped silently, is dropped with a warning, or is an error.
    #[config(importance = "high")]
    behavior: Behavior,
}

pub(super) struct TombstoneHandler(OnTombstone);

impl Plugin for TombstoneHandler {
    type Config = Config;

    fn new(_: Part, config: Config) -> Result<Self, KeyError> {
        Ok(Self(match config.behavior {
            Behavior::DropSilent => OnTombstone::Ignore,
            Behavior::DropWarn => OnTombstone::Warn,
            Behavior::Fail => OnTombstone::Fail,
        }))
    }

    fn apply<R: ConnectRecord>(&mut self, record: R) -> Result<Option<R>> {
        handle_tombstone(record, self.0)
    }
}
