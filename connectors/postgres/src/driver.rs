//! PostgreSQL's driver for the JDBC-compatible classes. Its half for the query source is in `query::driver`.

use crate::sink::{check, config::Settings, offsets, preview, task::PostgresSinkTask};
use levada_connector_api::{Config, OffsetChange, PlannedWrite, Result, SinkRecord, SinkTask, config::KeyError};
use levada_connector_kit::jdbc::{
    Backend, Driver, Drivers,
    sink::{Dialect, SinkDriver},
};

/// Serves URLs that begin with `jdbc:postgresql:`.
#[derive(Clone, Copy, Debug)]
pub struct PostgresDriver;

impl Driver for PostgresDriver {
    fn backends(&self) -> &'static [Backend] {
        &[Backend::Postgres]
    }
}

impl Drivers for PostgresDriver {
    const ALL: &'static [&'static dyn Driver] = &[&Self];
}

impl SinkDriver for PostgresDriver {
    fn check_sink(&self, dialect: Dialect, config: &Config) -> Vec<KeyError> {
        check::check(dialect, config)
    }

    fn advise_sink(&self, dialect: Dialect, config: &Config) -> Vec<KeyError> {
        check::advice(dialect, config)
    }

    fn sink_task(&self, dialect: Dialect) -> Box<dyn SinkTask> {
        Box::new(PostgresSinkTask::new(dialect))
    }

    fn alter_offsets(
        &self,
        dialect: Dialect,
        config: &Config,
        connector: &str,
        changes: &[OffsetChange],
    ) -> Result<()> {
        offsets::alter(Settings::read(dialect, config)?, connector, changes)
    }

    fn preview_sink(&self, dialect: Dialect, config: &Config, records: &[SinkRecord]) -> Result<Vec<PlannedWrite>> {
        preview::writes(&Settings::read(dialect, config)?, records)
    }
}
