//! Translates requests into calls of connectors, tasks and stages.

use super::{
    context::{self, Link, TaskContext},
    plugins::{NewConnector, Plugins, reload_remedy},
};
use crate::{
    description::ClassKind,
    protocol::{Message, Reply, decode, extension, millis, payload, unknown_method},
};
use levada_connector_api::{
    ConnectorContext, ConnectorError, ExactlyOnceSupport, PreviewLimits, Result, SinkConnector, SinkTask, SourceBatch,
    SourceConnector, SourceTask,
    abi::{
        batch::{self, SourceWriter},
        json,
        serve::{self, Session},
        stage::{RawStage, StageRequest},
    },
};
use serde_json::{Value as Json, json};
use std::sync::{Arc, atomic::Ordering};

pub(super) enum Object {
    Source(Box<dyn SourceConnector>, Session),
    Sink(Box<dyn SinkConnector>, Session),
    SourceTask(Box<dyn SourceTask>, SourceWriter),
    SinkTask(Box<dyn SinkTask>),
    Stage(Box<dyn RawStage>),
}

impl Object {
    /// Serves `create`.
    pub(super) fn create(plugins: &Plugins, request: &mut Message) -> Result<Self> {
        let kind: ClassKind = decode(request.params["kind"].clone(), "create")?;
        if !matches!(kind, ClassKind::Source | ClassKind::Sink) {
            return plugins.create_stage(&StageRequest::from_json(&request.params)?).map(Self::Stage);
        }
        let class: String = request.take("class")?;
        match (kind, &plugins.connector(&class)?.1) {
            (ClassKind::Source, NewConnector::Source(new)) => Ok(Self::Source(new()?, Session::default())),
            (ClassKind::Sink, NewConnector::Sink(new)) => Ok(Self::Sink(new()?, Session::default())),
            _ => Err(ConnectorError::fatal(format!("{class} has changed its kind; {}", reload_remedy()))),
        }
    }

    /// Serves `task`.
    pub(super) fn create_task(&self, request: &Message) -> Result<Self> {
        match self {
            Self::Source(connector, _) => Ok(Self::SourceTask(connector.task(), SourceWriter::default())),
            Self::Sink(connector, _) => Ok(Self::SinkTask(connector.task())),
            _ => Err(unknown_method(request)),
        }
    }

    /// Serves the other requests.
    pub(super) fn call(&mut self, link: &Arc<Link>, request: &mut Message) -> Result<Reply> {
        if request.method == extension::METHOD {
            return extension::receive(request, |name, message| match self {
                Self::Source(connector, session) => serve::source(&**connector, session, name, message),
                Self::Sink(connector, session) => serve::sink(&**connector, session, name, message),
                Self::SourceTask(task, writer) => serve::encoded_source_task(&mut **task, writer, name, message),
                Self::SinkTask(task) => serve::sink_task(&mut **task, name, message),
                Self::Stage(_) => Ok(None),
            });
        }

        match self {
            Self::Source(connector, _) => source(&mut **connector, link, request),
            Self::Sink(connector, _) => sink(&mut **connector, link, request),
            Self::SourceTask(task, writer) => source_task(&mut **task, writer, link, request),
            Self::SinkTask(task) => sink_task(&mut **task, link, request),
            Self::Stage(stage) if request.method == "apply" => {
                Ok(Reply { result: Json::Null, data: stage.apply(&request.data)? })
            }
            Self::Stage(_) => Err(unknown_method(request)),
        }
    }
}

fn source(connector: &mut dyn SourceConnector, link: &Arc<Link>, request: &mut Message) -> Result<Reply> {
    match request.method.as_str() {
        "start" => connector.start(connector_context(link, request)?, request.take("config")?).map(Reply::of),
        "task_configs" => connector.task_configs(request.take("max_tasks")?).map(Reply::of),
        "exactly_once_support" => {
            Ok(Reply::of(connector.exactly_once_support(&request.take("config")?) == ExactlyOnceSupport::Supported))
        }
        "can_define_transaction_boundaries" => {
            Ok(Reply::of(connector.can_define_transaction_boundaries(&request.take("config")?)))
        }
        "preset_defaults" => connector.try_preset_defaults(&request.take("config")?).map(Reply::of),
        "declare" => Ok(Reply::of(connector.declare(&request.take("config")?))),
        "alter_offsets" => {
            let changes = json::to_offsets(request.take_json("offsets"))?;
            connector.alter_offsets(&request.take("config")?, &changes).map(Reply::of)
        }
        "preview" => {
            let Some(records) = connector.preview(&request.take("config")?, &preview_limits(request)?)? else {
                return Ok(Reply::default());
            };
            let data = batch::write_source(&SourceBatch { records, checkpoints: Vec::new() })?.into();
            Ok(Reply { result: Json::Bool(true), data })
        }
        "stop" => {
            connector.stop();
            Ok(Reply::default())
        }
        _ => Err(unknown_method(request)),
    }
}

fn sink(connector: &mut dyn SinkConnector, link: &Arc<Link>, request: &mut Message) -> Result<Reply> {
    match request.method.as_str() {
        "start" => connector.start(connector_context(link, request)?, request.take("config")?).map(Reply::of),
        "task_configs" => connector.task_configs(request.take("max_tasks")?).map(Reply::of),
        "preset_defaults" => connector.try_preset_defaults(&request.take("config")?).map(Reply::of),
        "declare" => Ok(Reply::of(connector.declare(&request.take("config")?))),
        "alter_offsets" => {
            let changes = json::to_offsets(request.take_json("offsets"))?;
            connector.alter_offsets(&request.take("config")?, &changes).map(Reply::of)
        }
        "preview" => {
            let records = batch::read_sink(std::mem::take(&mut request.data))?;
            let writes = connector.preview(&request.take("config")?, &records, &preview_limits(request)?)?;
            Ok(writes.map_or(Json::Null, |writes| payload::of_planned_writes(&writes)).into())
        }
        "stop" => {
            connector.stop();
            Ok(Reply::default())
        }
        _ => Err(unknown_method(request)),
    }
}

fn source_task(
    task: &mut dyn SourceTask,
    writer: &mut SourceWriter,
    link: &Arc<Link>,
    request: &mut Message,
) -> Result<Reply> {
    match request.method.as_str() {
        "start" => {
            task.start(task_context(link, request)?, request.take("config")?)?;
            let rejects_records = link.gets_acknowledgements.load(Ordering::Acquire) && !task.is_movable();
            return Ok(json!({ "version": task.version(), "rejects_records": rejects_records }).into());
        }
        "poll" => {
            let data = task.poll_encoded(request.take_millis("max_wait_ms")?, writer)?;
            let defines_transactions = link.defines_transactions.load(Ordering::Acquire);
            let ends = if defines_transactions { task.take_transaction_ends() } else { Vec::new() };
            return Ok(Reply { result: payload::of_transaction_ends(&ends), data });
        }
        "suspend" => return Ok(Reply::of(task.is_movable().then(|| task.suspend()).flatten().map(millis))),
        "acknowledged" => task.acknowledged(&payload::to_offsets(request.take_json("offsets"))?),
        "committed" => task.committed(&payload::to_offsets(request.take_json("offsets"))?)?,
        "records_committed" => task.records_committed(&payload::to_metadata(request.take("topics")?, &request.data)),
        "offsets_flushed" => task.offsets_flushed()?,
        "stop" => task.stop(),
        _ => return Err(unknown_method(request)),
    }
    Ok(Reply::default())
}

fn sink_task(task: &mut dyn SinkTask, link: &Arc<Link>, request: &mut Message) -> Result<Reply> {
    match request.method.as_str() {
        "start" => {
            task.start(task_context(link, request)?, request.take("config")?)?;
            let (commit, idle_put) = (task.commit_interval().map(millis), task.idle_put_interval().map(millis));
            let result =
                json!({ "version": task.version(), "commit_interval_ms": commit, "idle_put_interval_ms": idle_put });
            return Ok(result.into());
        }
        "pre_commit" => {
            let consumed = json::to_positions(&request.params["consumed"])?;
            let consumed: Vec<_> = consumed.into_iter().map(|(partition, offset, _)| (partition, offset)).collect();
            let positions = task.pre_commit(&consumed)?;
            let positions =
                positions.iter().map(|(partition, offset, metadata)| (partition, *offset, metadata.as_str()));
            return Ok(json::of_positions(positions).into());
        }
        "open" => {
            let (added, owned) = json::to_open(&request.params)?;
            task.open(&added, &owned)?;
        }
        // Libraries expect a batch with its header even if it has no records.
        "put" if request.data.is_empty() => task.put(&[])?,
        "put" => task.put_encoded(std::mem::take(&mut request.data))?,
        "committed" => task.committed()?,
        "close" => task.close(&json::to_topic_partitions(&request.params["partitions"])?, request.take("lost")?)?,
        "suspend" if task.is_movable() => task.suspend(),
        "suspend" => {}
        "stop" => task.stop(),
        _ => return Err(unknown_method(request)),
    }
    Ok(Reply::default())
}

fn connector_context(link: &Arc<Link>, request: &mut Message) -> Result<ConnectorContext> {
    Ok(context::of_connector(link, request.take("name")?, request.take("can_reconfigure")?))
}

fn task_context(link: &Arc<Link>, request: &mut Message) -> Result<Arc<TaskContext>> {
    Ok(Arc::new(TaskContext {
        link: Arc::clone(link),
        connector: request.take("connector")?,
        task: request.take("task")?,
        has_error_reporter: request.params["has_error_reporter"] == true,
    }))
}

fn preview_limits(request: &mut Message) -> Result<PreviewLimits> {
    Ok(PreviewLimits::new(request.take("records")?, request.take("bytes")?, request.take_millis("timeout_ms")?))
}
