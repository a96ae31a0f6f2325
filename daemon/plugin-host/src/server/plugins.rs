//! The classes that a child provides.

use crate::description::Class;
use levada_connector_api::{
    Config, ConnectorError, ConnectorInfo, ConnectorKind, Remedy, Result, SinkConnector, SourceConnector,
    abi::{
        host::{LibraryConnector, LibraryError, load, load_transforms},
        stage::{RawStage, StageClass, StageRequest},
    },
};
use serde_json::{Value as Json, json};
use std::{path::Path, sync::Arc};

/// Creates connectors of one class.
#[derive(Clone)]
pub enum NewConnector {
    /// Sources.
    Source(Arc<dyn Fn() -> Result<Box<dyn SourceConnector>> + Send + Sync>),
    /// Sinks.
    Sink(Arc<dyn Fn() -> Result<Box<dyn SinkConnector>> + Send + Sync>),
}

/// The classes that a child provides.
#[derive(Default)]
pub struct Plugins {
    /// The connectors.
    pub connectors: Vec<(ConnectorInfo, NewConnector)>,
    /// The transforms, predicates and converters.
    pub stages: Vec<StageClass>,
}

impl Plugins {
    /// Loads a library from an in-memory copy, because overwriting a mapped file crashes the process. A library that
    /// finds its dependencies relative to its own path cannot be loaded from the copy, and is loaded from its file
    /// instead.
    pub(super) fn load(path: &Path) -> Result<Self> {
        let copied = levada_env::child::private_copy(path).ok().map(|copy| Self::of_library(&copy));
        let loaded = match copied {
            None | Some(Err(LibraryError::Load(_))) => Self::of_library(path),
            Some(loaded) => loaded,
        };
        loaded.map_err(|error| ConnectorError::fatal(error.to_string()))
    }

    fn of_library(path: &Path) -> Result<Self, LibraryError> {
        // SAFETY: the library is untrusted, which is why this process does nothing else.
        let (library, stages) = unsafe { (load(path)?, load_transforms(path)?) };
        Ok(Self { connectors: library.connectors.into_iter().map(connector).collect(), stages })
    }

    /// The result of `describe`.
    pub(super) fn describe(&self) -> Json {
        let connectors = self.connectors.iter().map(|(info, _)| json!(Class::of_connector(info)));
        let classes: Json = connectors.chain(self.stages.iter().map(|stage| stage.info.to_json())).collect();
        json!({ "classes": classes })
    }

    pub(super) fn connector(&self, class: &str) -> Result<&(ConnectorInfo, NewConnector)> {
        self.connectors.iter().find(|(info, _)| info.class == class).ok_or_else(|| missing(class))
    }

    pub(super) fn create_stage(&self, request: &StageRequest) -> Result<Box<dyn RawStage>> {
        let stage =
            self.stages.iter().find(|stage| stage.info.class == request.class && stage.info.kind == request.kind);
        (stage.ok_or_else(|| missing(&request.class))?.open)(&Config::new(), request)
    }
}

fn connector(connector: LibraryConnector) -> (ConnectorInfo, NewConnector) {
    let info = connector.info.clone();
    match info.kind {
        ConnectorKind::Source => (info, NewConnector::Source(Arc::new(move || connector.source()))),
        ConnectorKind::Sink => (info, NewConnector::Sink(Arc::new(move || connector.sink()))),
    }
}

fn missing(class: &str) -> ConnectorError {
    ConnectorError::fatal(format!("the plugin has no class {class}; if it was replaced, {}", reload_remedy()))
}

/// The remedy for a library that has changed since the node scanned it.
pub(super) fn reload_remedy() -> Remedy {
    Remedy::levada("run", "plugins reload", &[], &[])
}
