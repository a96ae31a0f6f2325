//! How the runtime gets proxies from a [`Host`].

use super::{connector::ConnectorProxy, object::Object, stage::Stage};
use crate::{
    description::{ClassKind, StageSpec},
    host::Host,
    spec::TaskSetup,
};
use levada_connector_api::{ConnectorInfo, Result, SinkConnector, SourceConnector};
use serde_json::json;
use std::sync::Arc;

impl Host {
    /// Creates a source connector of the class that `info` describes.
    pub fn source(self: &Arc<Self>, info: &ConnectorInfo) -> Result<Box<dyn SourceConnector>> {
        self.source_with(info, TaskSetup::default())
    }

    /// As [`Self::source`], with a setup for its tasks.
    pub fn source_with(self: &Arc<Self>, info: &ConnectorInfo, setup: TaskSetup) -> Result<Box<dyn SourceConnector>> {
        Ok(Box::new(ConnectorProxy::create(self, ClassKind::Source, info, setup)?))
    }

    /// Creates a sink connector of the class that `info` describes.
    pub fn sink(self: &Arc<Self>, info: &ConnectorInfo) -> Result<Box<dyn SinkConnector>> {
        self.sink_with(info, TaskSetup::default())
    }

    /// As [`Self::sink`], with a setup for its tasks.
    pub fn sink_with(self: &Arc<Self>, info: &ConnectorInfo, setup: TaskSetup) -> Result<Box<dyn SinkConnector>> {
        Ok(Box::new(ConnectorProxy::create(self, ClassKind::Sink, info, setup)?))
    }

    /// Creates and configures a transform, predicate or converter.
    pub fn stage(self: &Arc<Self>, spec: &StageSpec) -> Result<Stage> {
        Object::create(self, json!(spec), self.process.limits.task_call).map(Stage)
    }
}
