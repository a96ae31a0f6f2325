//! The sinks that read a source's tables, and what their configurations say about their copies.

use crate::{
    herder::{health_monitor::of_consumer, table_reports::KeyedSink, view::View},
    sink_task::SinkTaskOptions,
    store::TableRecord,
    task::TaskTimes,
    worker::WorkerOptions,
};
use levada_bus::ConsumerOptions;
use levada_connector_api::Config;

/// The sink's key that allows automatic comparisons.
const COMPARE_KEY: &str = "verify.table.changes";

fn is(config: &Config, key: &str, value: &str) -> bool {
    config.get(key).is_some_and(|given| given.trim().eq_ignore_ascii_case(value))
}

fn is_set(config: &Config, key: &str) -> bool {
    config.get(key).is_some_and(|given| !given.trim().is_empty())
}

fn is_iceberg(sink: &Config) -> bool {
    sink.get("connector.class").is_some_and(|class| class.to_ascii_lowercase().contains("iceberg"))
}

/// Whether a sink replaces rows by their key. This reads the keys of the JDBC and Iceberg sinks, so that it also holds for
/// their Java originals, which cannot be asked.
fn keeps_by_key(source: &Config, sink: &Config) -> bool {
    if !is_iceberg(sink) {
        return is(sink, "insert.mode", "upsert") || is(sink, "insert.mode", "update");
    }
    let unwraps = |(key, class): (&String, &String)| {
        key.starts_with("transforms.")
            && (class.contains("ExtractNewRecordState") || class.contains("DebeziumTransform"))
    };
    is(sink, "iceberg.tables.upsert-mode-enabled", "true")
        || is_set(sink, "iceberg.tables.cdc-field")
        || !(is(sink, "iceberg.tables.debezium-enabled", "false") || source.iter().chain(sink).any(unwraps))
}

/// The differences that a pipeline has by its configuration, whatever happens to its tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Tolerance {
    pub missing_rows: bool,
    pub extra_rows: bool,
}

impl Tolerance {
    pub(super) fn of(source: &Config, sink: &Config) -> Self {
        let skipped = source.get("skipped.operations").map_or("", String::as_str);
        let skips = |operation: &str| skipped.split(',').any(|skipped| skipped.trim() == operation);
        Self {
            missing_rows: skips("c") || is(source, "snapshot.mode", "no_data") || is(source, "snapshot.mode", "never"),
            extra_rows: skips("d") || !(is_iceberg(sink) || is(sink, "delete.enabled", "true")),
        }
    }
}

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
            let (is_keyed, compares) = (keeps_by_key(&own, &config), !is(&config, COMPARE_KEY, "false"));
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

#[cfg(test)]
mod tests {
    use super::*;

    fn config(pairs: &[(&str, &str)]) -> Config {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn a_change_log_is_not_kept_by_key() {
        let iceberg = ("connector.class", "IcebergSink");
        let flat = config(&[("transforms.a.type", "io.debezium.transforms.ExtractNewRecordState")]);
        assert!(keeps_by_key(&config(&[]), &config(&[("insert.mode", "UPSERT")])));
        assert!(keeps_by_key(&config(&[]), &config(&[iceberg])));
        assert!(keeps_by_key(&flat, &config(&[iceberg, ("iceberg.tables.upsert-mode-enabled", "true")])));
        assert!(!keeps_by_key(&flat, &config(&[iceberg])));
        assert!(!keeps_by_key(&config(&[]), &config(&[iceberg, ("iceberg.tables.debezium-enabled", "false")])));
        assert!(!keeps_by_key(&config(&[]), &config(&[("insert.mode", "insert")])));
    }

    #[test]
    fn rows_that_a_pipeline_keeps_or_skips_on_purpose_are_tolerated() {
        let of = |source, sink| Tolerance::of(&config(source), &config(sink));
        let deletes = &[("delete.enabled", "true")][..];
        assert_eq!(of(&[], deletes), Tolerance { missing_rows: false, extra_rows: false });
        assert_eq!(of(&[("snapshot.mode", "no_data")], &[]), Tolerance { missing_rows: true, extra_rows: true });
        assert!(of(&[("skipped.operations", "t, d")], deletes).extra_rows);
    }
}
