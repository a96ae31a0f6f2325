//! Metrics of consumer groups, under kafka-exporter's names.

use levada_broker::metrics::{GroupLag, GroupLags};
use levada_telemetry::prometheus::MetricsPage;

levada_telemetry::metrics! {
    pub(super) METRICS;
    /// The group's committed offset. Its coordinator reports it.
    COMMITTED = Gauge "kafka_consumergroup_current_offset" ["consumergroup", "topic", "partition"] per Partition;
    /// The high watermark minus the group's committed offset. Absent while the partition's leader does not respond.
    LAG = Gauge "kafka_consumergroup_lag" ["consumergroup", "topic", "partition"] per Partition;
}

pub(super) fn write(lags: &GroupLags, page: &mut MetricsPage) {
    page.omit(lags.omitted * METRICS.len());
    for GroupLag { group, topic, partitions } in &lags.groups {
        for position in partitions {
            page.add(&COMMITTED, [group, topic, &position.partition], position.committed);
            if let Some(lag) = position.lag {
                page.add(&LAG, [group, topic, &position.partition], lag);
            }
        }
    }
}
