//! Metric declarations, and the page that one scrape collects and `prometheus-client` encodes.
//!
//! Values are read from their owners at scrape time, so nothing is registered and no series outlives its topic or task.

mod descriptor;
mod page;

pub use descriptor::{Descriptor, Limit, Metric, MetricKind, reference_table};
pub use page::{LatencyHistogram, MetricsPage, PAGE_METRICS, SeriesLimits, Value};
