//! The sink connector: one for each dialect, and what each says of itself.

use super::{
    Dialect, Settings,
    config::{config_def, ignored, native_types_advice, rounding_advice, unsupported},
};
use crate::jdbc::drivers::{DriverList, VERSION, select, unavailable};
use levada_connector_api::{
    Committed, Config, ConnectorContext, ConnectorError, ConnectorInfo, ConnectorKind, OffsetChange, PlannedWrite,
    PreviewLimits, Result, SinkConnector, SinkRecord, SinkTask, SinkTaskContext, TopicPartition,
    config::{KeyError, Rule},
};
use std::{sync::Arc, time::Duration};

/// The part of the sink that depends on the database.
pub trait SinkDriver: Sync {
    /// Asks the database for errors that waiting will not fix.
    fn check_sink(&self, dialect: Dialect, config: &Config) -> Vec<KeyError>;

    /// Asks the database for problems that may be transient or affect only some records.
    fn advise_sink(&self, dialect: Dialect, config: &Config) -> Vec<KeyError>;

    /// A task that is not started yet. It commits what it accepts in `put`, and keeps no thread-local state.
    fn sink_task(&self, dialect: Dialect) -> Box<dyn SinkTask>;

    /// Changes the table of offsets.
    fn alter_offsets(&self, dialect: Dialect, config: &Config, connector: &str, changes: &[OffsetChange])
    -> Result<()>;

    /// Describes the writes of `records` without contacting the database.
    fn preview_sink(&self, dialect: Dialect, config: &Config, records: &[SinkRecord]) -> Result<Vec<PlannedWrite>>;
}

/// A sink with the keys of one of the JDBC sink connectors.
pub(crate) struct JdbcSink {
    dialect: Dialect,
    drivers: DriverList,
    config: Config,
}

impl JdbcSink {
    /// Not started yet.
    pub(crate) fn new(dialect: Dialect, drivers: DriverList) -> Self {
        Self { dialect, drivers, config: Config::new() }
    }
}

impl SinkConnector for JdbcSink {
    fn info(&self) -> ConnectorInfo {
        let (class, aliases): (_, &[&str]) = match self.dialect {
            Dialect::Debezium => (
                "io.debezium.connector.jdbc.JdbcSinkConnector",
                &["PostgresSink", "postgres-sink", "levada.PostgresSink"],
            ),
            Dialect::Confluent => ("io.confluent.connect.jdbc.JdbcSinkConnector", &["levada.ConfluentJdbcSink"]),
            Dialect::Aiven => ("io.aiven.connect.jdbc.JdbcSinkConnector", &["levada.AivenJdbcSink"]),
        };
        // Only validation asks the server: the definition that tasks parse by does not have these rules.
        let (dialect, drivers) = (self.dialect, self.drivers);
        let mut config_def = config_def(dialect);
        config_def.rules.push(Rule::new(move |config| unsupported(dialect, config)));
        config_def.advice.push(Rule::new(move |config| native_types_advice(dialect, config)));
        config_def.advice.push(Rule::new(rounding_advice));
        config_def.rules.push(Rule::new(move |config| {
            select(drivers, config)
                .map_or_else(|_| unavailable(drivers, config), |driver| driver.check_sink(dialect, config))
        }));
        config_def.advice.push(Rule::new(move |config| {
            select(drivers, config).map(|driver| driver.advise_sink(dialect, config)).unwrap_or_default()
        }));
        ConnectorInfo {
            class: class.to_owned(),
            aliases: aliases.iter().map(|alias| (*alias).to_owned()).collect(),
            kind: ConnectorKind::Sink,
            version: VERSION.to_owned(),
            config_def,
        }
    }

    fn start(&mut self, _context: ConnectorContext, config: Config) -> Result<()> {
        Settings::read(self.dialect, &config)?;
        select(self.drivers, &config)?;
        self.config = config;
        Ok(())
    }

    /// Tasks share the topics' partitions: a key's records stay in order, since they are of one partition.
    fn task_configs(&self, max_tasks: usize) -> Result<Vec<Config>> {
        Ok(vec![self.config.clone(); max_tasks.max(1)])
    }

    fn task(&self) -> Box<dyn SinkTask> {
        Box::new(RoutedTask { dialect: self.dialect, drivers: self.drivers, task: None })
    }

    fn alter_offsets(&self, config: &Config, changes: &[OffsetChange]) -> Result<bool> {
        let settings = Settings::read(self.dialect, config)?;
        if settings.offsets_table.is_some() {
            let name = config.get("name").map_or("", |name| name.trim());
            select(self.drivers, config)?.alter_offsets(self.dialect, config, name, changes)?;
        }
        Ok(true)
    }

    fn preview(
        &self,
        config: &Config,
        records: &[SinkRecord],
        _limits: &PreviewLimits,
    ) -> Result<Option<Vec<PlannedWrite>>> {
        select(self.drivers, config)?.preview_sink(self.dialect, config, records).map(Some)
    }
}

/// Becomes the task of a driver when it starts, since only its configuration names the database.
struct RoutedTask {
    dialect: Dialect,
    drivers: DriverList,
    task: Option<Box<dyn SinkTask>>,
}

impl RoutedTask {
    fn task(&mut self) -> Result<&mut Box<dyn SinkTask>> {
        self.task.as_mut().ok_or_else(|| ConnectorError::fatal("the task is not started"))
    }
}

impl SinkTask for RoutedTask {
    fn start(&mut self, context: Arc<dyn SinkTaskContext>, config: Config) -> Result<()> {
        let task = select(self.drivers, &config)?.sink_task(self.dialect);
        for found in ignored(self.dialect, &config_def(self.dialect), &config) {
            context.warn(&format!("{}: {}", found.key, found.reason));
        }
        self.task.insert(task).start(context, config)
    }

    fn open(&mut self, added: &[Committed], owned: &[TopicPartition]) -> Result<()> {
        self.task()?.open(added, owned)
    }

    fn put(&mut self, records: &[SinkRecord]) -> Result<()> {
        self.task()?.put(records)
    }

    fn pre_commit(&mut self, consumed: &[(TopicPartition, i64)]) -> Result<Vec<(TopicPartition, i64, String)>> {
        self.task()?.pre_commit(consumed)
    }

    fn committed(&mut self) -> Result<()> {
        self.task()?.committed()
    }

    fn close(&mut self, partitions: &[TopicPartition], lost: bool) -> Result<()> {
        self.task()?.close(partitions, lost)
    }

    /// Every driver commits in `put`, so `pre_commit` is cheap.
    fn commit_interval(&self) -> Option<Duration> {
        Some(Duration::from_secs(1))
    }

    fn is_movable(&self) -> bool {
        true
    }

    fn stop(&mut self) {
        if let Some(task) = &mut self.task {
            task.stop();
        }
    }

    fn version(&self) -> String {
        VERSION.to_owned()
    }
}
