//! A connector in a child.

use super::{
    object::{Object, TaskObject},
    sink::SinkProxy,
    source::SourceProxy,
};
use crate::{
    description::ClassKind,
    host::Host,
    protocol::{Message, Reply, decode, is_host_failure, millis, payload, unknown_method},
    spec::TaskSetup,
    supervisor::Listener,
};
use levada_connector_api::{
    Config, ConnectorContext, ConnectorError, ConnectorInfo, Declaration, ExactlyOnceSupport, OffsetChange,
    PlannedWrite, PreviewLimits, Result, SinkConnector, SinkRecord, SinkTask, SourceConnector, SourcePartition,
    SourceRecord, SourceTask,
    abi::batch,
    extension::{Response, open_source_check, open_target_check},
    verify::{SourceCheck, TargetCheck},
};
use serde::de::DeserializeOwned;
use serde_json::json;
use std::sync::Arc;

pub(super) struct ConnectorProxy {
    object: Object,
    info: ConnectorInfo,
    setup: TaskSetup,
}

impl ConnectorProxy {
    pub(super) fn create(host: &Arc<Host>, kind: ClassKind, info: &ConnectorInfo, setup: TaskSetup) -> Result<Self> {
        let object = Object::create(host, json!({ "kind": kind, "class": info.class }), host.process.limits.call)?;
        Ok(Self { object, info: info.clone(), setup })
    }

    fn start(&mut self, context: ConnectorContext, config: &Config) -> Result<()> {
        let can_reconfigure = context.can_request_task_reconfiguration();
        let params = json!({ "name": context.name, "config": config, "can_reconfigure": can_reconfigure });
        self.object.start(Arc::new(context), None, params).map(drop)
    }

    fn task_configs(&self, max_tasks: usize) -> Result<Vec<Config>> {
        self.object.query("task_configs", json!({ "max_tasks": max_tasks.min(i32::MAX as usize) }))
    }

    fn alter_offsets(&self, config: &Config, changes: &[OffsetChange]) -> Result<bool> {
        self.object.query("alter_offsets", json!({ "config": config, "offsets": changes }))
    }

    fn preview(&self, config: &Config, limits: &PreviewLimits, data: &[u8]) -> Result<Reply> {
        let timeout_ms = millis(limits.timeout);
        let params =
            json!({ "config": config, "records": limits.records, "bytes": limits.bytes, "timeout_ms": timeout_ms });
        self.object.call("preview", params, data)
    }

    /// A further instance, which holds a check. A check may outlive the connector that has opened it. Its calls query a
    /// source or a target, so they have the deadline of a task's calls.
    fn session(&self, kind: ClassKind) -> Result<Option<Object>> {
        let host = &self.object.host;
        if !host.has_extensions() {
            return Ok(None);
        }

        let params = json!({ "kind": kind, "class": self.info.class });
        Object::create(host, params, host.process.limits.task_call).map(Some)
    }

    /// A request about a configuration. Kafka Connect's interface has no such call, so a JVM is not asked.
    fn describe<T: Default + DeserializeOwned>(&self, method: &'static str, config: &Config) -> Result<T> {
        if self.object.host.process.is_jvm {
            return Ok(T::default());
        }
        self.object.query(method, json!({ "config": config }))
    }

    fn describe_or_default<T: Default + DeserializeOwned>(&self, method: &'static str, config: &Config) -> T {
        self.object.logged(method, self.describe(method, config)).unwrap_or_default()
    }

    /// Whether the connector supports the feature. Also returns true if the child has died, so that the next call fails
    /// with that cause and triggers a restart. Returning false would be reported as an invalid configuration, which
    /// triggers no restart.
    fn supports(&self, method: &'static str, config: &Config) -> bool {
        let outcome = self.object.query::<Option<bool>>(method, json!({ "config": config }));
        outcome.as_ref().is_err_and(is_host_failure) || self.object.logged(method, outcome) == Some(Some(true))
    }
}

impl SourceConnector for ConnectorProxy {
    fn info(&self) -> ConnectorInfo {
        self.info.clone()
    }

    fn start(&mut self, context: ConnectorContext, config: Config) -> Result<()> {
        Self::start(self, context, &config)
    }

    fn task_configs(&self, max_tasks: usize) -> Result<Vec<Config>> {
        Self::task_configs(self, max_tasks)
    }

    fn task(&self) -> Box<dyn SourceTask> {
        Box::new(SourceProxy::new(TaskObject::of(&self.object, &self.setup)))
    }

    fn exactly_once_support(&self, config: &Config) -> ExactlyOnceSupport {
        if self.supports("exactly_once_support", config) {
            ExactlyOnceSupport::Supported
        } else {
            ExactlyOnceSupport::Unsupported
        }
    }

    fn can_define_transaction_boundaries(&self, config: &Config) -> bool {
        self.supports("can_define_transaction_boundaries", config)
    }

    fn alter_offsets(&self, config: &Config, changes: &[OffsetChange]) -> Result<bool> {
        Self::alter_offsets(self, config, changes)
    }

    fn preview(&self, config: &Config, limits: &PreviewLimits) -> Result<Option<Vec<SourceRecord>>> {
        let Reply { result, data } = Self::preview(self, config, limits, &[])?;
        let is_supported = decode::<Option<bool>>(result, "preview")? == Some(true);
        is_supported.then(|| batch::read_source(data).map(|batch| batch.records)).transpose()
    }

    fn preset_defaults(&self, config: &Config) -> Config {
        self.describe_or_default("preset_defaults", config)
    }

    fn try_preset_defaults(&self, config: &Config) -> Result<Config> {
        self.describe("preset_defaults", config)
    }

    fn declare(&self, config: &Config) -> Declaration {
        self.describe_or_default("declare", config)
    }

    fn verifier(&self, config: &Config) -> Result<Option<Box<dyn SourceCheck>>> {
        let Some(session) = self.session(ClassKind::Source)? else { return Ok(None) };
        open_source_check(config, move |name, request| session.extension(name, request))
    }

    fn extension(&self, name: &str, request: &[u8]) -> Response {
        self.object.extension(name, request)
    }

    fn stop(&mut self) {
        self.object.stop();
    }
}

impl SinkConnector for ConnectorProxy {
    fn info(&self) -> ConnectorInfo {
        self.info.clone()
    }

    fn start(&mut self, context: ConnectorContext, config: Config) -> Result<()> {
        Self::start(self, context, &config)
    }

    fn task_configs(&self, max_tasks: usize) -> Result<Vec<Config>> {
        Self::task_configs(self, max_tasks)
    }

    fn task(&self) -> Box<dyn SinkTask> {
        Box::new(SinkProxy::new(TaskObject::of(&self.object, &self.setup)))
    }

    fn alter_offsets(&self, config: &Config, changes: &[OffsetChange]) -> Result<bool> {
        Self::alter_offsets(self, config, changes)
    }

    fn preview(
        &self,
        config: &Config,
        records: &[SinkRecord],
        limits: &PreviewLimits,
    ) -> Result<Option<Vec<PlannedWrite>>> {
        let reply = Self::preview(self, config, limits, &batch::write_sink(records)?)?;
        payload::to_planned_writes(reply.result, records.len())
    }

    fn preset_defaults(&self, config: &Config) -> Config {
        self.describe_or_default("preset_defaults", config)
    }

    fn try_preset_defaults(&self, config: &Config) -> Result<Config> {
        self.describe("preset_defaults", config)
    }

    fn declare(&self, config: &Config) -> Declaration {
        self.describe_or_default("declare", config)
    }

    fn verifier(&self, config: &Config) -> Result<Option<Box<dyn TargetCheck>>> {
        let Some(session) = self.session(ClassKind::Sink)? else { return Ok(None) };
        open_target_check(config, move |name, request| session.extension(name, request))
    }

    fn extension(&self, name: &str, request: &[u8]) -> Response {
        self.object.extension(name, request)
    }

    fn stop(&mut self) {
        self.object.stop();
    }
}

impl Listener for ConnectorContext {
    fn task(&self) -> Option<usize> {
        None
    }

    fn raise_error(&self, error: ConnectorError) {
        Self::raise_error(self, error);
    }

    fn notified(&self, message: &mut Message) -> Result<()> {
        if message.method == "request_task_reconfiguration" {
            self.request_task_reconfiguration();
        }
        Ok(())
    }

    fn requested(&self, message: &mut Message) -> Result<Reply> {
        match message.method.as_str() {
            "offsets" => self.offsets(&message.take::<Vec<SourcePartition>>("partitions")?).map(Reply::of),
            _ => Err(unknown_method(message)),
        }
    }
}
