//! The samples of one scrape, bounded per metric and encoded in Prometheus' text format 0.0.4.

use super::{Descriptor, Limit, Metric, MetricKind};
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric, MetricEncoder, NoLabelSet, prometheus_text},
    metrics::{MetricType, histogram::Histogram},
    registry::Registry,
};
use std::{
    borrow::Cow,
    collections::BTreeMap,
    fmt::{self, Display},
    time::Duration,
};

crate::metrics! {
    pub PAGE_METRICS;
    /// Series that this scrape left out because of `metrics.partition.series.max` or `metrics.task.series.max`.
    OMITTED = Gauge "levada_metrics_omitted_series" [];
}

/// The maximum number of series of one metric.
#[derive(Clone, Copy, Debug)]
pub struct SeriesLimits {
    /// For metrics with [`Limit::Partition`].
    pub partition: usize,
    /// For metrics with [`Limit::Task`].
    pub task: usize,
}

/// Latencies from a millisecond to an hour. An observation takes a lock, so observe batches and not records.
#[derive(Clone, Debug)]
pub struct LatencyHistogram(Histogram);

impl Default for LatencyHistogram {
    fn default() -> Self {
        Self(Histogram::new([0.001, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0, 60.0, 600.0, 3600.0]))
    }
}

impl LatencyHistogram {
    /// Records one latency.
    pub fn observe(&self, latency: Duration) {
        self.0.observe(latency.as_secs_f64());
    }
}

/// The value of one series.
#[derive(Clone, Debug)]
pub enum Value {
    /// A count.
    Unsigned(u64),
    /// A whole number that may be negative.
    Signed(i64),
    /// A fraction.
    Float(f64),
    /// A histogram that is read when the page is encoded.
    Latencies(LatencyHistogram),
    /// A histogram that its owner has counted.
    Buckets {
        /// Sum of the observations.
        sum: f64,
        /// Upper bound and observations of each bucket, not cumulative.
        buckets: Vec<(f64, u64)>,
    },
}

macro_rules! value_from {
    ($($type:ty => $convert:expr,)*) => {
        $(impl From<$type> for Value {
            fn from(value: $type) -> Self {
                $convert(value)
            }
        })*
    };
}

value_from! {
    u64 => Self::Unsigned,
    usize => |value| Self::Unsigned(value as u64),
    bool => |value| Self::Unsigned(u64::from(value)),
    i64 => Self::Signed,
    i32 => |value| Self::Signed(i64::from(value)),
    // Whole numbers are written without ".0".
    f64 => |value: f64| if value.fract() == 0.0 && value.abs() < 1e15 { Self::Signed(value as i64) } else { Self::Float(value) },
    LatencyHistogram => Self::Latencies,
}

type Labels = Vec<(Cow<'static, str>, String)>;

#[derive(Debug)]
struct Family {
    kind: MetricKind,
    help: &'static str,
    /// The series without labels that sums up the others.
    total: Option<Value>,
    series: Vec<(Labels, Value)>,
}

#[derive(Debug, Default)]
struct Families(BTreeMap<Cow<'static, str>, Family>);

/// Collects the samples of one scrape, in any order. The output is sorted by metric name.
#[derive(Debug)]
pub struct MetricsPage {
    limits: SeriesLimits,
    families: Families,
    omitted: u64,
}

impl MetricsPage {
    /// An empty page.
    pub fn new(limits: SeriesLimits) -> Self {
        Self { limits, families: Families::default(), omitted: 0 }
    }

    /// Adds a series, unless the metric has reached its limit.
    pub fn add<const N: usize>(&mut self, metric: &Metric<N>, labels: [&dyn Display; N], value: impl Into<Value>) {
        self.add_declared(&metric.0, &labels, value.into());
    }

    /// Adds the series without labels that a metric has beside its labelled ones. No limit applies to it.
    pub fn add_total<const N: usize>(&mut self, metric: &Metric<N>, value: impl Into<Value>) {
        let Descriptor { name, kind, help, .. } = metric.0;
        self.families.entry(name.into(), kind, help).total = Some(value.into());
    }

    /// Adds a gauge that a task has named. The caller makes sure that the names are valid.
    pub fn add_task_gauge(&mut self, name: String, help: &'static str, labels: Vec<(String, String)>, value: i64) {
        let family = self.families.entry(name.into(), MetricKind::Gauge, help);
        if family.series.len() < self.limits.task {
            let labels = labels.into_iter().map(|(name, value)| (name.into(), value)).collect();
            family.series.push((labels, value.into()));
        } else {
            self.omitted += 1;
        }
    }

    /// Counts series that their owner has left out because of the limits.
    pub fn omit(&mut self, series: usize) {
        self.omitted += series as u64;
    }

    fn add_declared(&mut self, metric: &Descriptor, labels: &[&dyn Display], value: Value) {
        let limit = match metric.limit {
            Some(Limit::Partition) => self.limits.partition,
            Some(Limit::Task) => self.limits.task,
            None => usize::MAX,
        };
        let family = self.families.entry(metric.name.into(), metric.kind, metric.help);
        if family.series.len() < limit {
            let labels = metric.labels.iter().zip(labels).map(|(name, value)| ((*name).into(), value.to_string()));
            family.series.push((labels.collect(), value));
        } else {
            self.omitted += 1;
        }
    }

    /// The page as text.
    pub fn encode(mut self) -> String {
        self.add(&OMITTED, [], self.omitted);
        let mut registry = Registry::default();
        registry.register_collector(Box::new(self.families));
        let mut text = String::new();
        // Writing to a String cannot fail.
        let _ = prometheus_text::encode(&mut text, &registry);
        // The library appends `_total` to every counter. Some of Connect's counters have no such suffix, so they are
        // encoded as untyped, and their type is restored here. Only a TYPE line can end in ` untyped`: samples end in a
        // number, and help texts in a full stop.
        text.replace(" untyped\n", " counter\n")
    }
}

impl Families {
    fn entry(&mut self, name: Cow<'static, str>, kind: MetricKind, help: &'static str) -> &mut Family {
        self.0.entry(name).or_insert(Family { kind, help, total: None, series: Vec::new() })
    }
}

impl Collector for Families {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        for (name, family) in self.0.iter().filter(|(_, family)| family.total.is_some() || !family.series.is_empty()) {
            let (name, kind) = match (family.kind, name.strip_suffix("_total")) {
                (MetricKind::Counter, Some(stem)) => (stem, MetricType::Counter),
                (MetricKind::Counter, None) => (&**name, MetricType::Unknown),
                (MetricKind::Gauge, _) => (&**name, MetricType::Gauge),
                (MetricKind::Histogram, _) => (&**name, MetricType::Histogram),
            };
            let mut encoder = encoder.encode_descriptor(name, family.help, None, kind)?;
            if let Some(total) = &family.total {
                total.encode(encoder.encode_family(&Labels::new())?)?;
            }
            for (labels, value) in &family.series {
                value.encode(encoder.encode_family(labels)?)?;
            }
        }
        Ok(())
    }
}

impl Value {
    /// In the text format, the samples of counters and gauges differ only in their names, which the descriptor has set.
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> fmt::Result {
        match self {
            Self::Unsigned(value) => encoder.encode_gauge(value),
            Self::Signed(value) => encoder.encode_gauge(value),
            Self::Float(value) => encoder.encode_gauge(value),
            Self::Latencies(histogram) => histogram.0.encode(encoder),
            Self::Buckets { sum, buckets } => {
                let count = buckets.iter().map(|(_, count)| count).sum();
                encoder.encode_histogram::<NoLabelSet>(*sum, count, buckets, None)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::prometheus::reference_table;

    crate::metrics! {
        METRICS;
        /// Bytes
        /// produced.
        BYTES = Counter "a_total" ["topic"] per Partition;
        /// Retries.
        RETRIES = Counter "b_retries" ["connector", "task"] per Task;
        /// Percent.
        PERCENT = Gauge "c" [];
        /// Latency.
        LATENCY = Histogram "d_seconds" ["task"];
    }

    fn page(partition: usize, task: usize) -> MetricsPage {
        MetricsPage::new(SeriesLimits { partition, task })
    }

    #[test]
    fn names_types_and_help_are_written_as_declared() {
        let mut page = page(9, 9);
        page.add(&PERCENT, [], 100.0);
        page.add(&BYTES, [&"x\"y\\ untyped\n"], 1);
        page.add(&RETRIES, [&"z", &0], 2.5);
        page.add_total(&BYTES, u64::MAX);
        let expected = "# HELP a_total Bytes produced.\n# TYPE a_total counter\na_total 18446744073709551615\n\
             a_total{topic=\"x\\\"y\\\\ untyped\\n\"} 1\n\
             # HELP b_retries Retries.\n# TYPE b_retries counter\nb_retries{connector=\"z\",task=\"0\"} 2.5\n\
             # HELP c Percent.\n# TYPE c gauge\nc 100\n# HELP levada_metrics_omitted_series";
        let text = page.encode();
        assert!(text.starts_with(expected) && text.ends_with("levada_metrics_omitted_series 0\n"), "{text}");
    }

    #[test]
    fn series_beyond_a_limit_are_counted_and_totals_stay() {
        let mut page = page(2, 0);
        for topic in 0..5 {
            page.add(&BYTES, [&topic], 1);
        }
        page.add_total(&BYTES, 5);
        page.add(&RETRIES, [&"z", &0], 1);
        page.add_task_gauge("own".to_owned(), "Own.", Vec::new(), 1);
        let text = page.encode();
        let samples: Vec<&str> = text.lines().filter(|line| !line.starts_with('#')).collect();
        assert_eq!(
            samples,
            ["a_total 5", "a_total{topic=\"0\"} 1", "a_total{topic=\"1\"} 1", "levada_metrics_omitted_series 5"]
        );
        assert!(!text.contains("b_retries"), "{text}");
    }

    #[test]
    fn histograms_are_cumulative_and_have_one_infinite_bucket() {
        let (mut page, latencies) = (page(0, 0), LatencyHistogram::default());
        latencies.observe(Duration::from_millis(250));
        latencies.observe(Duration::from_secs(7200));
        page.add(&LATENCY, [&0], latencies);
        page.add(&LATENCY, [&1], Value::Buckets { sum: 9.5, buckets: vec![(1.0, 2), (f64::INFINITY, 1)] });
        let text = page.encode();
        for line in [
            "d_seconds_bucket{task=\"0\",le=\"0.1\"} 0\nd_seconds_bucket{task=\"0\",le=\"0.25\"} 1\n",
            "le=\"3600\"} 1\nd_seconds_bucket{task=\"0\",le=\"+Inf\"} 2\nd_seconds_sum{task=\"0\"} 7200.25\n",
            "le=\"1\"} 2\nd_seconds_bucket{task=\"1\",le=\"+Inf\"} 3\nd_seconds_sum{task=\"1\"} 9.5\nd_seconds_count{task=\"1\"} 3\n",
        ] {
            assert!(text.contains(line), "{line} is not in\n{text}");
        }
    }

    #[test]
    fn the_reference_has_a_row_for_each_metric() {
        let table = reference_table(METRICS);
        assert!(table.contains("| `b_retries` | counter | `connector`, `task` | task | Retries. |\n"), "{table}");
        assert_eq!(table.lines().count(), 2 + METRICS.len());
    }
}
