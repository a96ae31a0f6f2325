//! `Filter`: keeps or drops the records that a JSONPath matches.

use crate::{ConnectRecord, Part, Plugin, unavailable::Placeholder};
use levada_connector_api::{ConfigEnum, ConnectorConfig, ConnectorError, Result, config::KeyError};
use levada_expressions::JsonPath;
use std::sync::Arc;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ConfigEnum)]
enum FilterType {
    Include,
    Exclude,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ConfigEnum)]
enum OnMissing {
    Fail,
    Include,
    Exclude,
}

#[derive(Debug, ConnectorConfig)]
pub(super) struct Config {
    /// The JSONPath predicate that records are tested against, such as `$[?(@.amount > 100)]`.
    #[config(key = "filter.condition", importance = "high", width = "long")]
    condition: String,
    /// Whether matching records are kept or dropped.
    #[config(key = "filter.type", importance = "high")]
    kind: FilterType,
    /// What happens to a record in which the path before the predicate is missing or null, as in a tombstone.
    #[config(key = "missing.or.null.behavior", default = "fail")]
    on_missing: OnMissing,
}

pub(super) struct Filter {
    part: Part,
    path: JsonPath,
    config: Config,
    placeholder: Arc<Placeholder>,
}

impl Plugin for Filter {
    type Config = Config;

    fn new(part: Part, config: Config) -> Result<Self, KeyError> {
        let path = JsonPath::compile(&config.condition)
            .map_err(|error| KeyError::invalid("filter.condition", &config.condition, &error.to_string()))?;
        Ok(Self { part, path, config, placeholder: Arc::default() })
    }

    fn set_placeholder(&mut self, placeholder: &Arc<Placeholder>) {
        self.placeholder = Arc::clone(placeholder);
    }

    fn apply<R: ConnectRecord>(&mut self, record: R) -> Result<Option<R>> {
        let matched = self.path.matches(&record, self.part, &self.placeholder);
        let keep = match matched.map_err(|error| crate::cel::record_error("filter.condition", &error))? {
            Some(matched) => matched == (self.config.kind == FilterType::Include),
            None if self.config.on_missing == OnMissing::Fail => {
                return Err(ConnectorError::data(
                    "the path of filter.condition is missing or null; set missing.or.null.behavior to include or exclude",
                ));
            }
            None => self.config.on_missing == OnMissing::Include,
        };
        Ok(keep.then_some(record))
    }
}
