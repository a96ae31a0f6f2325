//! Lists the sinks whose records the node must keep, whether they run or not.

use crate::monitor::state::Monitor;
use levada_bus::ConsumerOptions;
use levada_connect::{config_provider::partial::of_consumer, sink_task::SinkTaskOptions, task::TaskTimes};
use levada_table_sync::consistency::config::cut_topic_of_sink;

/// A configured sink.
pub(crate) struct Reader {
    pub(crate) name: String,
    pub(crate) group: String,
    /// Whether it names its own bootstrap servers.
    pub(crate) has_own_cluster: bool,
    /// The topic of its source's cuts, which its subscription does not name.
    pub(crate) cut_topic: Option<String>,
    /// `None` if its configuration is invalid, or cannot be resolved now.
    pub(crate) consumer: Option<ConsumerOptions>,
}

impl Reader {
    /// All sinks of this group of workers.
    pub(crate) async fn all(monitor: &Monitor) -> Vec<Self> {
        let view = monitor.view();
        let mut readers = Vec::new();

        for name in view.names() {
            // This worker may lack the class of a sink.
            let Some(config) = view.effective_config(&name) else { continue };
            let has_subscription = config.contains_key("topics") || config.contains_key("topics.regex");
            if !has_subscription || view.kind(&config) == "source" {
                continue;
            }

            let written_group = SinkTaskOptions::group(&name, &config);
            let has_own_cluster = config.contains_key("consumer.override.bootstrap.servers");
            let cut_topic = cut_topic_of_sink(&config);

            let options = &monitor.herder.options;
            let parse = |config| SinkTaskOptions::from_config(&name, &config, TaskTimes::default(), String::new()).ok();
            let resolved = of_consumer(config, &options.providers).await.map(|config| options.clients.under(config));
            let consumer = resolved.and_then(parse).map(|parsed| parsed.consumer);

            let group = consumer.as_ref().map_or(written_group, |consumer| consumer.group.clone());
            readers.push(Self { name, group, has_own_cluster, cut_topic, consumer });
        }
        readers
    }

    /// Whether it may read a topic. A sink whose subscription is unknown may read any.
    pub(crate) fn may_read(&self, topic: &str) -> bool {
        self.cut_topic.as_deref() == Some(topic)
            || self.consumer.as_ref().is_none_or(|consumer| consumer.selects(topic))
    }
}
