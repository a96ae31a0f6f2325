//! `Filter`: drops every record, so it is useful only with a predicate.

use crate::{ConnectRecord, Part, Plugin};
use levada_connector_api::{ConnectorConfig, Projection, Result, config::KeyError};

/// No keys.
#[derive(Debug, ConnectorConfig)]
pub(super) struct Config {}

pub(super) struct Filter;

impl Plugin for Filter {
    type Config = Config;

    fn new(_: Part, _: Config) -> Result<Self, KeyError> {
        Ok(Self)
    }

    fn projection(&self, later: &Projection) -> Projection {
        later.clone()
    }

    fn apply<R: ConnectRecord>(&mut self, _: R) -> Result<Option<R>> {
        Ok(None)
    }
}
