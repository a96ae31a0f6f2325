//! `TombstoneHandler`: drops tombstones, or fails on them.

use crate::{ConnectRecord, Part, Plugin};
use levada_connector_api::{ConfigEnum, ConnectorConfig, ConnectorError, Result, config::KeyError};

#[derive(Clone, Copy, Debug, PartialEq, Eq, ConfigEnum)]
pub(crate) enum OnTombstone {
    Ignore,
    Warn,
    Fail,
}

#[derive(Debug, ConnectorConfig)]
pub(super) struct Config {
    /// Whether a tombstone is dropped silently, is dropped with a warning, or is an error.
    #[config(default = "warn")]
    behavior: OnTombstone,
}

pub(super) struct TombstoneHandler(OnTombstone);

impl Plugin for TombstoneHandler {
    type Config = Config;

    fn new(_: Part, config: Config) -> Result<Self, KeyError> {
        Ok(Self(config.behavior))
    }

    fn apply<R: ConnectRecord>(&mut self, record: R) -> Result<Option<R>> {
        handle_tombstone(record, self.0)
    }
}

pub(crate) fn handle_tombstone<R: ConnectRecord>(record: R, behavior: OnTombstone) -> Result<Option<R>> {
    match behavior {
        _ if !record.is_tombstone() => return Ok(Some(record)),
        OnTombstone::Ignore => {}
        OnTombstone::Warn => tracing::warn!("dropped a tombstone of topic {}", record.topic()),
        OnTombstone::Fail => return Err(ConnectorError::data("the record is a tombstone, and behavior is fail")),
    }
    Ok(None)
}
