//! `CelFilter`: keeps the records for which a condition is true.

use super::{NullHandling, compile, record_error};
use crate::{ConnectRecord, Part, Plugin, unavailable::Placeholder};
use levada_connector_api::{ConnectorConfig, Result, config::KeyError};
use levada_expressions::{Dialect, Expression, Kind};
use std::sync::Arc;

#[derive(Debug, ConnectorConfig)]
pub(crate) struct Config {
    /// A CEL expression, such as `value.amount > 100`. Records for which it is false are dropped.
    #[config(importance = "high", width = "long")]
    condition: String,
    /// Whether tombstones are kept, dropped, or evaluated with a null `value`.
    #[config(key = "null.handling.mode", default = "keep")]
    tombstones: NullHandling,
}

pub(crate) struct CelFilter {
    condition: Expression,
    tombstones: NullHandling,
}

impl CelFilter {
    pub(crate) fn compile(condition: &str, dialect: Dialect, tombstones: NullHandling) -> Result<Self, KeyError> {
        Ok(Self { condition: compile("condition", condition, dialect, Some(Kind::Bool))?, tombstones })
    }
}

impl Plugin for CelFilter {
    type Config = Config;

    fn new(_: Part, config: Config) -> Result<Self, KeyError> {
        Self::compile(&config.condition, Dialect::Cel, config.tombstones)
    }

    fn set_placeholder(&mut self, placeholder: &Arc<Placeholder>) {
        self.condition.set_placeholder(placeholder);
    }

    fn apply<R: ConnectRecord>(&mut self, record: R) -> Result<Option<R>> {
        let keep = if record.is_tombstone() && self.tombstones != NullHandling::Evaluate {
            self.tombstones == NullHandling::Keep
        } else {
            self.condition.test(&record).map_err(|error| record_error("condition", &error))?
        };
        Ok(keep.then_some(record))
    }
}
