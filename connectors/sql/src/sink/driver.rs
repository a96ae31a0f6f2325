//! The sink's entry points.

use super::{check, ledger::Ledger, preview, target::Target, task::SqlSinkTask};
use crate::{SqlDriver, watch::briefly};
use levada_connector_api::{Config, OffsetChange, PlannedWrite, Result, SinkRecord, SinkTask, config::KeyError};
use levada_connector_kit::jdbc::sink::{Dialect, SinkDriver};

impl SinkDriver for SqlDriver {
    fn check_sink(&self, dialect: Dialect, config: &Config) -> Vec<KeyError> {
        check::errors(dialect, config)
    }

    fn advise_sink(&self, dialect: Dialect, config: &Config) -> Vec<KeyError> {
        check::advice(dialect, config)
    }

    fn sink_task(&self, dialect: Dialect) -> Box<dyn SinkTask> {
        Box::new(SqlSinkTask::new(dialect))
    }

    fn alter_offsets(
        &self,
        dialect: Dialect,
        config: &Config,
        connector: &str,
        changes: &[OffsetChange],
    ) -> Result<()> {
        let target = Target::read(dialect, config)?;
        let Some(mut ledger) = Ledger::new(&target.settings, connector)? else { return Ok(()) };
        Ok(briefly(async {
            let mut connection = target.endpoint().connect(target.access(), None).await?;
            ledger.alter(&mut connection, changes).await?;
            connection.close().await;
            Ok(())
        })?)
    }

    fn preview_sink(&self, dialect: Dialect, config: &Config, records: &[SinkRecord]) -> Result<Vec<PlannedWrite>> {
        preview::writes(&Target::read(dialect, config)?, records)
    }
}
