//! The connector: its classes, its tasks, and the calls that need no task.

use crate::{
    config::{self, Settings},
    doctor, preview,
    stored_offsets::{self, Alteration, name},
    task::IcebergTask,
    verify::{HistoryVerifier, RowVerifier},
};
use levada_connector_api::{
    Committed, Config, ConnectorContext, ConnectorInfo, ConnectorKind, Declaration, OffsetChange, PlannedWrite,
    PreviewLimits, Result, SinkConnector, SinkRecord, SinkTask, TopicPartition,
    config::Rule,
    extension::{Extension, Response, respond},
    inventory::{Inventory, Pin, PinRequest, RecordOrigin},
    verify::Written,
};
use levada_iceberg::catalog::CatalogConfig;
use levada_table_format::calls::{AlterOffsetsStep, FollowsRenames};
use levada_table_sync::{setup::database::Endpoint, target::warehouse::SINK_CLASS};
use parking_lot::Mutex;
use std::time::Duration;

/// Apache's and Tabular's classes take the same keys, so they are one connector.
#[derive(Default)]
pub(crate) struct IcebergSink {
    config: Config,
    /// The change of offsets that has further steps.
    alteration: Mutex<Option<Alteration>>,
}

impl SinkConnector for IcebergSink {
    fn info(&self) -> ConnectorInfo {
        // Only validation contacts the catalog.
        let mut config_def = config::config_def();
        config_def.rules.push(Rule::new(doctor::errors));
        config_def.advice.extend([Rule::new(config::advice), Rule::diagnosing(doctor::advice)]);
        let aliases =
            ["io.tabular.iceberg.connect.IcebergSinkConnector", "IcebergSink", "iceberg-sink", "levada.IcebergSink"];
        ConnectorInfo {
            class: SINK_CLASS.to_owned(),
            aliases: aliases.map(str::to_owned).into(),
            kind: ConnectorKind::Sink,
            version: crate::VERSION.to_owned(),
            config_def,
        }
    }

    fn start(&mut self, _context: ConnectorContext, config: Config) -> Result<()> {
        Settings::read(&config)?;
        self.config = config;
        Ok(())
    }

    fn task_configs(&self, max_tasks: usize) -> Result<Vec<Config>> {
        Ok(vec![self.config.clone(); max_tasks.max(1)])
    }

    fn declare(&self, config: &Config) -> Declaration {
        let mut declared = Declaration::default().with_address(crate::registration::MirrorTarget.address(config));
        declared.can_verify = Some(true);

        // These also describe the Java original, whose other keys may be invalid here.
        let is = |key: &str, value: &str| config.get(key).is_some_and(|given| given.trim().eq_ignore_ascii_case(value));
        declared.rows.upserts_records = is("iceberg.tables.upsert-mode-enabled", "true")
            || config.get("iceberg.tables.cdc-field").is_some_and(|field| !field.trim().is_empty());
        declared.rows.upserts_events = !is("iceberg.tables.debezium-enabled", "false");
        declared.rows.applies_truncations = true;
        if declared.rows.upserts_records {
            let columns = config.get("iceberg.tables.default-id-columns").into_iter().flat_map(|list| list.split(','));
            declared.upsert_key =
                Some(columns.map(str::trim).filter(|name| !name.is_empty()).map(str::to_owned).collect());
        }

        // The worker must repair current tables as change logs. A sink that upserts would end that for the whole topic.
        if config::is_current(config) {
            declared.rows.keeps_current_rows = true;
            declared.rows.upserts_records = false;
        }

        declared.exclusive_output = config::exclusive_output(config);

        // On a worker with another disk, the task would begin a second table, and the first would stop growing.
        if config.get("iceberg.catalog.uri").is_none_or(|uri| uri.trim().is_empty())
            && let Some(warehouse) = config.get("iceberg.catalog.warehouse")
        {
            return declared.with_local_path(CatalogConfig::local_directory(warehouse.trim()));
        }
        declared
    }

    fn task(&self) -> Box<dyn SinkTask> {
        Box::new(IcebergTask::default())
    }

    fn alter_offsets(&self, config: &Config, changes: &[OffsetChange]) -> Result<bool> {
        let mut alteration = Alteration::new(config.clone(), changes)?;
        while !alteration.step(Duration::MAX)? {}
        Ok(true)
    }

    fn extension(&self, name: &str, request: &[u8]) -> Response {
        if name == FollowsRenames::NAME {
            return respond(request, |FollowsRenames {}| Ok(true));
        }
        if name != AlterOffsetsStep::NAME {
            return Ok(None);
        }

        respond(request, |AlterOffsetsStep { config, changes, timeout_ms }| {
            let mut unfinished = self.alteration.lock();
            let mut alteration = unfinished.take().map_or_else(|| Alteration::new(config, &changes), Ok)?;

            let is_done = alteration.step(Duration::from_millis(timeout_ms))?;
            *unfinished = (!is_done).then_some(alteration);
            Ok(is_done)
        })
    }

    fn written_offsets(&self, config: &Config) -> Result<Option<Vec<(TopicPartition, Written)>>> {
        stored_offsets::written(config).map(Some)
    }

    fn inventory(&self, config: &Config, committed: &[Committed]) -> Result<Option<Inventory>> {
        Ok(crate::inventory::of_tables(&Settings::read(config)?, config, committed))
    }

    fn folders(&self, config: &Config, origins: &[RecordOrigin]) -> Result<Vec<Option<String>>> {
        let settings = Settings::read(config)?;
        Ok(origins.iter().map(|origin| crate::inventory::folder(&settings, config, origin)).collect())
    }

    fn pins(&self, config: &Config, request: &PinRequest) -> Result<Vec<Pin>> {
        crate::pins::of_tables(&Settings::read(config)?, request)
    }

    fn example_file(&self, config: &Config, topic: &str) -> Option<String> {
        crate::inventory::example_file(config, topic)
    }

    fn preview(&self, config: &Config, records: &[SinkRecord], _: &PreviewLimits) -> Result<Option<Vec<PlannedWrite>>> {
        Ok(Some(preview::plan(&Settings::read(config)?, records)))
    }

    fn preset_defaults(&self, config: &Config) -> Config {
        config::preset_defaults(config)
    }

    fn verifier(&self, config: &Config) -> Result<Option<Box<dyn levada_connector_api::verify::TargetCheck>>> {
        let settings = Settings::read(config)?;
        if settings.keys.mode().is_change_log() {
            return Ok(Some(Box::new(HistoryVerifier::new(settings, config)?)));
        }
        Ok(Some(Box::new(RowVerifier::new(settings, name(config))?)))
    }
}
