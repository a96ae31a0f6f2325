//! A started connector of a plugin.

use super::{Failure, PluginCalls, RunningConnector};
use crate::{
    config_provider::Resolved,
    plugin::{Factory, Plugin},
    store::OffsetStore,
};
use levada_bus::BoxFuture;
use levada_connector_api::{Config, ConnectorContext, ConnectorError, Result, SinkConnector, SourceConnector};
use levada_env::{
    blocking::block_on,
    crash::ThreadLabel,
    time::{self, Duration},
};
use parking_lot::Mutex;
use std::sync::Arc;

/// A source or a sink.
pub(super) enum Instance {
    Source(Box<dyn SourceConnector>),
    Sink(Box<dyn SinkConnector>),
}

impl Instance {
    /// Creates an instance without starting it.
    pub(super) fn make(factory: &Factory) -> Result<Self> {
        match factory {
            Factory::Source(make) => make().map(Self::Source),
            Factory::Sink(make) => make().map(Self::Sink),
        }
    }

    fn start(&mut self, context: ConnectorContext, config: Config) -> Result<()> {
        match self {
            Self::Source(connector) => connector.start(context, config),
            Self::Sink(connector) => connector.start(context, config),
        }
    }

    fn task_configs(&self, max_tasks: usize) -> Result<Vec<Config>> {
        match self {
            Self::Source(connector) => connector.task_configs(max_tasks),
            Self::Sink(connector) => connector.task_configs(max_tasks),
        }
    }

    fn stop(&mut self) {
        match self {
            Self::Source(connector) => connector.stop(),
            Self::Sink(connector) => connector.stop(),
        }
    }
}

/// Lets a connector read its source offsets, waiting up to `timeout` for the store.
pub(super) fn with_offsets(context: ConnectorContext, store: Arc<OffsetStore>, timeout: Duration) -> ConnectorContext {
    let (name, runtime) = (context.name.clone(), tokio::runtime::Handle::current());
    context.with_offset_reader(move |partitions| {
        const MESSAGE: &str = "could not read the committed source offsets";
        match block_on(&runtime, async { time::timeout(timeout, store.get(&name, partitions)).await }) {
            Ok(Ok(offsets)) => Ok(offsets),
            Ok(Err(error)) if error.is_retriable() => Err(ConnectorError::retriable(MESSAGE).caused_by(error)),
            Ok(Err(error)) => Err(ConnectorError::fatal(MESSAGE).caused_by(error)),
            Err(_) => Err(ConnectorError::retriable(format!("{MESSAGE} within {} ms", timeout.as_millis()))),
        }
    })
}

/// A connector's configuration as it is stored and as the connector sees it.
pub(super) struct Stored {
    pub(super) config: Config,
    pub(super) resolved: Resolved,
}

/// A connector that was started. Calls go to it one at a time.
pub(super) struct PluginConnector {
    name: String,
    stored: Stored,
    instance: Arc<Mutex<Instance>>,
    plugin: Arc<Plugin>,
    calls: PluginCalls,
}

impl PluginConnector {
    /// Creates and starts a connector.
    pub(super) async fn start(
        context: ConnectorContext,
        plugin: Arc<Plugin>,
        stored: Stored,
        calls: PluginCalls,
    ) -> Result<Self, Failure> {
        let (factory, config) = (plugin.factory.clone(), stored.resolved.config.clone());
        let name = context.name.clone();
        let start = move || {
            let _label = ThreadLabel::new(&context.name);
            let mut instance = Instance::make(&factory)?;
            if let Err(error) = instance.start(context, config) {
                instance.stop();
                return Err(error);
            }
            Ok(instance)
        };
        let instance = calls.call("start", start).await?;
        Ok(Self { name, stored, instance: Arc::new(Mutex::new(instance)), plugin, calls })
    }
}

impl RunningConnector for PluginConnector {
    fn version(&self) -> String {
        self.plugin.info.version.clone()
    }

    fn task_class(&self) -> String {
        self.plugin.task_class()
    }

    fn task_configs(&self, max_tasks: usize) -> BoxFuture<'_, Result<Vec<Config>, Failure>> {
        let (instance, name) = (Arc::clone(&self.instance), self.name.clone());
        let reconfigure = move || {
            let _label = ThreadLabel::new(&name);
            instance.lock().task_configs(max_tasks)
        };
        Box::pin(async move {
            let mut configs = self.calls.call("task_configs", reconfigure).await?;
            for task in &mut configs {
                crate::kept_formats::add_to_task(&self.stored.config, &self.stored.resolved.config, task);
            }

            // Restore the placeholders, because task configurations are stored and displayed.
            let back = |config| self.stored.resolved.unresolve(&self.stored.config, config);
            Ok(configs.into_iter().map(back).collect())
        })
    }

    fn stop(self: Box<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let instance = Arc::clone(&self.instance);
            let stop = move || {
                instance.lock().stop();
                Ok(())
            };
            if let Err(failure) = self.calls.call("stop", stop).await {
                tracing::warn!(
                    class = self.plugin.info.class,
                    cause = failure.trace,
                    "connector did not stop in order"
                );
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        store::{InternalTopic, TopicSpec},
        testing::MemoryBus,
    };
    use levada_connector_api::OffsetMap;

    #[tokio::test]
    async fn a_connector_reads_only_its_own_offsets_from_any_thread() {
        let map = |key: &str, value: i64| OffsetMap::from_iter([(key.to_owned(), value.into())]);
        let spec =
            TopicSpec { name: "offsets".to_owned(), partitions: 1, replication_factor: 1, exact_partitions: false };
        let store = Arc::new(OffsetStore::new(InternalTopic::new(MemoryBus::new(), spec)));
        store.put("c", &[(map("file", 1), Some(map("position", 7)))], None).await.unwrap();
        store.put("other", &[(map("file", 2), Some(map("position", 8)))], None).await.unwrap();
        let context = with_offsets(ConnectorContext::new("c"), store, Duration::from_secs(30));
        let read = tokio::task::spawn_blocking(move || context.offsets(&[map("file", 1), map("file", 2)]));
        assert_eq!(read.await.unwrap().unwrap(), [Some(map("position", 7)), None]);
    }
}
