//! The sinks that read a source's tables.

use crate::{
    herder::{
        health_monitor::of_consumer,
        sink_copies::{allows_comparisons, is_set, keeps_by_key},
        table_reports::KeyedSink,
        view::View,
    },
    sink_task::SinkTaskOptions,
    store::TableRecord,
    task::TaskTimes,
    worker::WorkerOptions,
};
use levada_bus::ConsumerOptions;

struct Sink {
    name: String,
    subscription: ConsumerOptions,
    is_keyed: bool,
    compares: bool,
    /// Whether the source has written any of its topics.
    is_fed: bool,
}

fn subscribes(subscription: &ConsumerOptions, topic: &str) -> bool {
    subscription.topics.iter().any(|own| own == topic)
        || subscription.topics_regex.as_ref().is_some_and(|regex| regex.matches(topic).unwrap_or(false))
}

/// All sinks, as one source sees them.
pub(super) struct Consumers<'a> {
    view: &'a View,
    source: &'a str,
    prefix: Option<String>,
    has_transforms: bool,
    written: Vec<String>,
    sinks: Vec<Sink>,
}

impl<'a> Consumers<'a> {
    pub(super) async fn of(view: &'a View, options: &WorkerOptions, source: &'a str) -> Self {
        let (own, written, mut sinks) =
            (view.effective_config(source).unwrap_or_default(), view.topics(source), Vec::new());
        for name in view.names() {
            let Some(config) = view.effective_config(&name).filter(|config| view.kind(config) == "sink") else {
                continue;
            };
            let (is_keyed, compares) = (keeps_by_key(&own, &config), allows_comparisons(&config));
            let Some(config) = of_consumer(config, &options.providers).await else { continue };
            let Ok(parsed) = SinkTaskOptions::from_config(&name, &config, TaskTimes::default(), String::new()) else {
                continue;
            };
            let is_fed = written.iter().any(|topic| subscribes(&parsed.consumer, topic));
            sinks.push(Sink { name, subscription: parsed.consumer, is_keyed, compares, is_fed });
        }
        let prefix = own.get("topic.prefix").filter(|prefix| !options.providers.has_placeholder(prefix));
        let prefix = prefix.map(|prefix| prefix.trim().to_owned());
        Self { view, source, prefix, has_transforms: is_set(&own, "transforms"), written, sinks }
    }

    /// Whether a record belongs to the source's current `topic.prefix`.
    pub(super) fn is_current(&self, record: &TableRecord) -> bool {
        self.prefix.as_ref().is_none_or(|prefix| *prefix == record.server)
    }

    /// Whether the table's rows may go to other topics than its own.
    fn is_routed(&self, record: &TableRecord) -> bool {
        self.has_transforms && !self.written.contains(&record.topic)
    }

    /// The topics that may have the table's rows.
    pub(super) fn topics(&self, record: &TableRecord) -> Vec<String> {
        if self.is_routed(record) { self.written.clone() } else { vec![record.topic.clone()] }
    }

    fn reading(&self, record: &TableRecord) -> impl Iterator<Item = &Sink> {
        let is_routed = self.is_routed(record);
        self.sinks
            .iter()
            .filter(move |sink| (is_routed && sink.is_fed) || subscribes(&sink.subscription, &record.topic))
    }

    /// The sinks that keep the table by key.
    pub(super) fn keyed(&self, record: &TableRecord) -> Vec<KeyedSink> {
        let keyed = |Sink { name, compares, .. }: &Sink| KeyedSink {
            name: name.clone(),
            is_direct: !self.is_routed(record),
            compares: *compares,
            review: self.view.statuses.reviews.get(
                name,
                self.source,
                &record.review_name(self.view.is_mirror(self.source)),
            ),
        };
        self.reading(record).filter(|sink| sink.is_keyed).map(keyed).collect()
    }

    /// The other sinks that read the table's rows.
    pub(super) fn others(&self, record: &TableRecord) -> Vec<String> {
        self.reading(record).filter(|sink| !sink.is_keyed).map(|sink| sink.name.clone()).collect()
    }

    /// The source that a verification of `sink` has to name. It names none if possible, so that all sources of the sink
    /// are verified together and no row of another one counts as extra.
    pub(super) fn source_to_name(&self, sink: &str) -> Option<String> {
        self.sinks.iter().any(|known| known.name == sink && !known.is_fed).then(|| self.source.to_owned())
    }
}
