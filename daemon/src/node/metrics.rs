//! The metrics page: process, worker, broker.

use levada_broker::{Broker, cluster::ClusterMetrics};
use levada_connect::{herder::HerderHandle, task::AbandonedThreads};
use levada_rest::admin::UnsentCounts;
use levada_telemetry::{process::ProcessStats, prometheus::MetricsText};
use std::{collections::BTreeMap, sync::Arc};

/// Makes the page each time it is asked for.
pub(super) fn page(
    broker: Option<Broker>,
    herder: HerderHandle,
    abandoned: Arc<AbandonedThreads>,
    unsent: Arc<UnsentCounts>,
) -> Arc<dyn Fn() -> String + Send + Sync> {
    Arc::new(move || {
        let mut page = MetricsText::default();
        ProcessStats::now().write(&mut page);
        page.gauge("levada_build_info", "1, with the version.", &[("version", env!("CARGO_PKG_VERSION"))], 1);
        levada_connect::metrics::write(herder.view(), abandoned.count(), &mut page);
        unsent.write(&mut page);
        if let Some(broker) = &broker {
            write_broker(broker, &mut page);
        }
        page.finish()
    })
}

/// The broker's numbers under the names that Kafka's JMX exporter gives.
fn write_broker(broker: &Broker, page: &mut MetricsText) {
    let metrics = broker.metrics();
    write_cluster(&metrics.cluster, page);
    for (api, count) in &metrics.requests {
        let api = format!("{api:?}");
        let help = "Requests by API, those of the process itself included.";
        page.counter("kafka_network_requestmetrics_requests_total", help, &[("request", &api)], count);
    }
    for (name, help, value) in [
        ("kafka_server_brokertopicmetrics_bytesin_total", "Bytes of record batches produced.", metrics.produced_bytes),
        ("kafka_server_brokertopicmetrics_bytesout_total", "Bytes of records fetched.", metrics.fetched_bytes),
        (
            "kafka_server_brokertopicmetrics_failedproducerequests_total",
            "Partitions of produce requests that were refused.",
            metrics.failed_produces,
        ),
        (
            "kafka_server_brokertopicmetrics_failedfetchrequests_total",
            "Partitions of fetch requests that were refused.",
            metrics.failed_fetches,
        ),
        ("levada_broker_produced_batches_total", "Record batches produced.", metrics.produced_batches),
        ("levada_broker_received_bytes_total", "Bytes of requests read from sockets.", metrics.bytes_received),
        ("levada_broker_sent_bytes_total", "Bytes of answers written to sockets.", metrics.bytes_sent),
        ("levada_broker_connections_opened_total", "Connections accepted.", metrics.connections_opened),
        (
            "levada_broker_malformed_requests_total",
            "Connections closed because of what was sent on them.",
            metrics.malformed_requests,
        ),
    ] {
        page.counter(name, help, &[], value);
    }
    page.gauge("kafka_server_socket_server_metrics_connection_count", "Open connections.", &[], metrics.connections);
    page.gauge("kafka_controller_kafkacontroller_globaltopiccount", "Topics.", &[], metrics.topics);
    page.gauge("levada_broker_fetch_sessions", "Incremental fetch sessions kept.", &[], metrics.fetch_sessions);
    let help = "Bytes that requests being received and served may still take.";
    page.gauge("levada_broker_request_memory_free_bytes", help, &[], metrics.request_memory_free);
    for dir in &metrics.log_dirs {
        let labels = [("logdirectory", dir.path.as_str())];
        let help = "1 while the log directory is out of service.";
        page.gauge("kafka_log_logmanager_logdirectoryoffline", help, &labels, u8::from(dir.offline));
        page.gauge(
            "levada_log_append_queue_bytes",
            "Record batches that wait for the disk.",
            &labels,
            dir.queued_bytes,
        );
        let help = "1 while records are refused because the disk is full.";
        page.gauge("levada_log_refusing_writes", help, &labels, u8::from(dir.refusing));
        let help = "Writes refused because the disk is full.";
        page.counter("levada_log_refused_writes_total", help, &labels, dir.refused_writes);
    }
    let help = "Segment files that are open.";
    page.gauge("levada_log_open_files", help, &[], metrics.open_log_files);
    let help = "1 if the node found no data at its start and made a new cluster.";
    page.gauge("levada_log_new_cluster", help, &[], u8::from(metrics.new_cluster));
    let mut lost: BTreeMap<(String, i32, &str), i64> = BTreeMap::new();
    for loss in &metrics.losses {
        let partition = &loss.partition;
        let key = (partition.topic().to_string(), partition.partition(), loss.kind.name());
        *lost.entry(key).or_default() += loss.to - loss.from;
    }
    for ((topic, partition, kind), records) in lost {
        let partition = partition.to_string();
        let labels = [("topic", topic.as_str()), ("partition", partition.as_str()), ("kind", kind)];
        let help = "Records that the log should have and does not serve.";
        page.gauge("levada_log_lost_records", help, &labels, records);
    }
    let help = "Bytes that answers hold until they are written.";
    page.gauge("levada_broker_answer_memory_bytes", help, &[], metrics.answer_memory);
    for partition in &metrics.partitions {
        let number = partition.partition.to_string();
        let labels = [("topic", &*partition.topic), ("partition", number.as_str())];
        page.gauge("kafka_log_log_size", "Bytes on disk.", &labels, partition.size);
        page.gauge("kafka_log_log_logstartoffset", "First offset there is.", &labels, partition.log_start_offset);
        page.gauge("kafka_log_log_logendoffset", "Offset after the last record.", &labels, partition.log_end_offset);
        let help = "Offset up to which consumers see records.";
        page.gauge("levada_log_high_watermark", help, &labels, partition.high_watermark);
        let help = "Offset up to which the log is synced to disk.";
        page.gauge("levada_log_durable_end_offset", help, &labels, partition.durable_end_offset);
    }
}

/// Replication and the metadata quorum, under the names that Kafka's JMX exporter gives.
fn write_cluster(cluster: &ClusterMetrics, page: &mut MetricsText) {
    let voters = || cluster.voters.iter().filter(|member| member.votes);
    for (name, help, value) in [
        (
            "kafka_controller_kafkacontroller_offlinepartitionscount",
            "Partitions of the cluster without a leader.",
            cluster.offline_partitions,
        ),
        (
            "kafka_controller_kafkacontroller_activecontrollercount",
            "1 while this node is the controller and has a majority.",
            cluster.is_active_controller.into(),
        ),
        ("kafka_controller_kafkacontroller_fencedbrokercount", "Brokers that are fenced.", cluster.fenced_brokers),
        (
            "kafka_server_replicamanager_underreplicatedpartitions",
            "Partitions led by this node whose ISR lacks a replica.",
            cluster.under_replicated_partitions,
        ),
        (
            "kafka_server_replicamanager_underminisrpartitioncount",
            "Partitions led by this node with fewer in-sync replicas than min.insync.replicas.",
            cluster.under_min_isr_partitions,
        ),
        ("kafka_server_raft_metrics_number_of_voters", "Voters of the metadata quorum.", voters().count()),
    ] {
        page.gauge(name, help, &[], value);
    }
    for (name, help, value) in [
        (
            "kafka_server_replicamanager_isrshrinks_total",
            "ISR shrinks in partitions led by this node.",
            cluster.isr_shrinks,
        ),
        (
            "kafka_server_replicamanager_isrexpands_total",
            "ISR expansions in partitions led by this node.",
            cluster.isr_expands,
        ),
        (
            "kafka_controller_controllerstats_uncleanleaderelections_total",
            "Unclean elections that made this node a leader.",
            cluster.unclean_elections,
        ),
    ] {
        page.counter(name, help, &[], value);
    }
    if cluster.is_active_controller {
        let end_offset = voters().map(|voter| voter.log_end_offset).max().unwrap_or_default();
        for voter in voters().filter(|voter| voter.log_end_offset >= 0) {
            let help = "Metadata records that a voter lacks. Only the controller reports it.";
            let node = voter.broker_id.to_string();
            page.gauge("levada_quorum_voter_lag_records", help, &[("node", &node)], end_offset - voter.log_end_offset);
        }
    }
}
