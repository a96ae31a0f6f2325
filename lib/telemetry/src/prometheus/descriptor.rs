//! The declaration of a metric, from which both `/metrics` and the reference are generated.

use std::fmt::Write;

/// A Prometheus metric type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetricKind {
    /// Only increases.
    Counter,
    /// Increases and decreases.
    Gauge,
    /// Observations in buckets.
    Histogram,
}

/// The setting that bounds a metric's series.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    /// Series per topic, partition or consumer group.
    Partition,
    /// Series per task.
    Task,
}

/// Name, type and documentation of a metric.
#[derive(Clone, Copy, Debug)]
pub struct Descriptor {
    /// The full name, with `_total` where it has one.
    pub name: &'static str,
    /// Its type.
    pub kind: MetricKind,
    /// Label names, in order.
    pub labels: &'static [&'static str],
    /// `None` for a metric with few series.
    pub limit: Option<Limit>,
    /// The help text.
    pub help: &'static str,
}

/// A metric with `N` labels. Declare it with [`metrics!`](crate::metrics).
#[derive(Clone, Copy, Debug)]
pub struct Metric<const N: usize>(pub Descriptor);

/// Declares a constant for each metric, and a table of them for the reference. The doc comment is the help text.
///
/// ```
/// levada_telemetry::metrics! {
///     pub METRICS;
///     /// Size of the partition on disk.
///     SIZE = Gauge "kafka_log_log_size" ["topic", "partition"] per Partition;
/// }
/// assert_eq!(METRICS[0].help, "Size of the partition on disk.");
/// ```
#[macro_export]
macro_rules! metrics {
    (@limit) => { None };
    (@limit $limit:ident) => { Some($crate::prometheus::Limit::$limit) };
    (
        $visibility:vis $table:ident;
        $($(#[doc = $help:literal])+ $constant:ident = $kind:ident $name:literal [$($label:literal),*] $(per $limit:ident)?;)*
    ) => {
        $(
            const $constant: $crate::prometheus::Metric<{ <[&str]>::len(&[$($label),*]) }> =
                $crate::prometheus::Metric($crate::prometheus::Descriptor {
                    name: $name,
                    kind: $crate::prometheus::MetricKind::$kind,
                    labels: &[$($label),*],
                    limit: $crate::metrics!(@limit $($limit)?),
                    help: concat!($($help),+).trim_ascii(),
                });
        )*
        /// The declared metrics, for the reference.
        $visibility const $table: &[$crate::prometheus::Descriptor] = &[$($constant.0),*];
    };
}

/// A Markdown table of `metrics`.
pub fn reference_table(metrics: &[Descriptor]) -> String {
    let mut table = "| Metric | Type | Labels | Limit | Description |\n|---|---|---|---|---|\n".to_owned();
    for Descriptor { name, kind, labels, limit, help } in metrics {
        let kind = format!("{kind:?}").to_lowercase();
        let limit = limit.map(|limit| format!("{limit:?}").to_lowercase()).unwrap_or_default();
        let labels: Vec<String> = labels.iter().map(|label| format!("`{label}`")).collect();
        // Writing to a String cannot fail.
        let _ = writeln!(table, "| `{name}` | {kind} | {} | {limit} | {help} |", labels.join(", "));
    }
    table
}
