//! Metrics of topics and partitions, under the names of Kafka's JMX exporter and of kafka-exporter.
//!
//! kafka-exporter is one process for a cluster, and its dashboards add up its series. So exactly one node reports each of them.

use levada_broker::{
    metrics::{BrokerMetrics, TopicMetrics, Traffic},
    quorum::PartitionImage,
};
use levada_telemetry::prometheus::{Metric, MetricsPage};

levada_telemetry::metrics! {
    pub(super) METRICS;
    /// Bytes of record batches accepted from producers. The series without a topic is the total.
    BYTES_IN = Counter "kafka_server_brokertopicmetrics_bytesin_total" ["topic"] per Partition;
    /// Records accepted from producers. The series without a topic is the total.
    RECORDS_IN = Counter "kafka_server_brokertopicmetrics_messagesin_total" ["topic"] per Partition;
    /// Bytes of record batches returned to consumers. The series without a topic is the total.
    BYTES_OUT = Counter "kafka_server_brokertopicmetrics_bytesout_total" ["topic"] per Partition;
    /// Produce requests, counted per partition. The series without a topic is the total.
    PRODUCES = Counter "kafka_server_brokertopicmetrics_totalproducerequests_total" ["topic"] per Partition;
    /// Failed produce requests, counted per partition. The series without a topic is the total.
    FAILED_PRODUCES = Counter "kafka_server_brokertopicmetrics_failedproducerequests_total" ["topic"] per Partition;
    /// Fetch requests of consumers and followers, counted per partition. The series without a topic is the total.
    FETCHES = Counter "kafka_server_brokertopicmetrics_totalfetchrequests_total" ["topic"] per Partition;
    /// Failed fetch requests, counted per partition. The series without a topic is the total.
    FAILED_FETCHES = Counter "kafka_server_brokertopicmetrics_failedfetchrequests_total" ["topic"] per Partition;
    /// Bytes of record batches returned to followers.
    REPLICATED = Counter "kafka_server_brokertopicmetrics_replicationbytesout_total" [];
    /// Replicas of the partition. Its leader reports it.
    LED_REPLICAS = Gauge "kafka_cluster_partition_replicascount" ["topic", "partition"] per Partition;
    /// 1 if the ISR is exactly as large as `min.insync.replicas`. The leader reports it.
    AT_MIN_ISR = Gauge "kafka_cluster_partition_atminisr" ["topic", "partition"] per Partition;
    /// 1 if the ISR is smaller than `min.insync.replicas`. The leader reports it.
    UNDER_MIN_ISR = Gauge "kafka_cluster_partition_underminisr" ["topic", "partition"] per Partition;
    /// The partition's high watermark. Its leader reports it, once the partition has been used.
    CURRENT_OFFSET = Gauge "kafka_topic_partition_current_offset" ["topic", "partition"] per Partition;
    /// The partition's log start offset. Its leader reports it, once the partition has been used.
    OLDEST_OFFSET = Gauge "kafka_topic_partition_oldest_offset" ["topic", "partition"] per Partition;
    /// Partitions of the topic. The controller reports it.
    PARTITIONS = Gauge "kafka_topic_partitions" ["topic"] per Partition;
    /// Id of the partition's leader, or -1. The controller reports it.
    LEADER = Gauge "kafka_topic_partition_leader" ["topic", "partition"] per Partition;
    /// 1 if the preferred replica is the leader. The controller reports it.
    PREFERRED = Gauge "kafka_topic_partition_leader_is_preferred" ["topic", "partition"] per Partition;
    /// Replicas of the partition. The controller reports it.
    REPLICAS = Gauge "kafka_topic_partition_replicas" ["topic", "partition"] per Partition;
    /// In-sync replicas of the partition. The controller reports it.
    IN_SYNC = Gauge "kafka_topic_partition_in_sync_replica" ["topic", "partition"] per Partition;
    /// 1 if the ISR lacks a replica. The controller reports it.
    UNDER_REPLICATED = Gauge "kafka_topic_partition_under_replicated_partition" ["topic", "partition"] per Partition;
}

pub(super) fn write(metrics: &BrokerMetrics, topics: &[TopicMetrics], node_id: i32, page: &mut MetricsPage) {
    for (metric, value) in counters(&metrics.traffic) {
        page.add_total(metric, value);
    }
    page.add(&REPLICATED, [], metrics.replicated_bytes);
    for TopicMetrics { topic, min_insync_replicas, traffic } in topics {
        let name = &topic.name;
        let is_here = topic.partitions.iter().any(|partition| partition.replicas.contains(&node_id));
        if is_here || *traffic != Traffic::default() {
            for (metric, value) in counters(traffic) {
                page.add(metric, [name], value);
            }
        }
        for (index, (partition, min_insync)) in topic.partitions.iter().zip(min_insync_replicas).enumerate() {
            if partition.leader == node_id {
                page.add(&LED_REPLICAS, [name, &index], partition.replicas.len());
                page.add(&AT_MIN_ISR, [name, &index], partition.isr.len() == *min_insync);
                page.add(&UNDER_MIN_ISR, [name, &index], partition.isr.len() < *min_insync);
            }
        }
        if metrics.cluster.is_active_controller {
            write_metadata(name, &topic.partitions, page);
        }
    }
    for led in metrics.partitions.iter().filter(|replica| replica.is_leader) {
        page.add(&CURRENT_OFFSET, [&led.topic, &led.partition], led.high_watermark);
        page.add(&OLDEST_OFFSET, [&led.topic, &led.partition], led.log_start_offset);
    }
}

fn counters(traffic: &Traffic) -> [(&'static Metric<1>, u64); 7] {
    [
        (&BYTES_IN, traffic.bytes_in),
        (&RECORDS_IN, traffic.records_in),
        (&BYTES_OUT, traffic.bytes_out),
        (&PRODUCES, traffic.produces),
        (&FAILED_PRODUCES, traffic.failed_produces),
        (&FETCHES, traffic.fetches),
        (&FAILED_FETCHES, traffic.failed_fetches),
    ]
}

fn write_metadata(name: &str, partitions: &[PartitionImage], page: &mut MetricsPage) {
    page.add(&PARTITIONS, [&name], partitions.len());
    for (index, partition) in partitions.iter().enumerate() {
        page.add(&LEADER, [&name, &index], partition.leader);
        page.add(&PREFERRED, [&name, &index], partition.replicas.first() == Some(&partition.leader));
        page.add(&REPLICAS, [&name, &index], partition.replicas.len());
        page.add(&IN_SYNC, [&name, &index], partition.isr.len());
        page.add(&UNDER_REPLICATED, [&name, &index], partition.isr.len() < partition.replicas.len());
    }
}
