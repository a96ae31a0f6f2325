//! Creates the instances of a connector class.

use levada_connector_api::{SinkConnector, SourceConnector, extension::Response};
use std::{fmt, sync::Arc};

/// An instance of a connector, reduced to its method `extension`.
pub(super) type Instance = Box<dyn Fn(&str, &[u8]) -> Response + Send>;

/// Creates connectors of one class.
#[derive(Clone)]
pub enum Factory {
    /// A source.
    Source(Arc<dyn Fn() -> levada_connector_api::Result<Box<dyn SourceConnector>> + Send + Sync>),
    /// A sink.
    Sink(Arc<dyn Fn() -> levada_connector_api::Result<Box<dyn SinkConnector>> + Send + Sync>),
}

impl Factory {
    /// A factory of sources that can't fail.
    pub fn source<C: SourceConnector + 'static>(make: impl Fn() -> C + Send + Sync + 'static) -> Self {
        Self::Source(Arc::new(move || Ok(Box::new(make()))))
    }

    /// A factory of sinks that can't fail.
    pub fn sink<C: SinkConnector + 'static>(make: impl Fn() -> C + Send + Sync + 'static) -> Self {
        Self::Sink(Arc::new(move || Ok(Box::new(make()))))
    }

    /// Creates a connector for extension calls.
    pub(super) fn instance(&self) -> levada_connector_api::Result<Instance> {
        Ok(match self {
            Self::Source(create) => {
                let source = create()?;
                Box::new(move |name, request| source.extension(name, request))
            }
            Self::Sink(create) => {
                let sink = create()?;
                Box::new(move |name, request| sink.extension(name, request))
            }
        })
    }
}

impl fmt::Debug for Factory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Source(_) => "Source",
            Self::Sink(_) => "Sink",
        })
    }
}
