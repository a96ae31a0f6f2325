//! The sizes of partitions on disk. Each broker reports only its own replicas.

use crate::cli::remote::Kafka;
use levada_client::call;
use levada_env::time::Duration;
use levada_wire::messages::{
    DescribeLogDirsRequest,
    metadata::{MetadataResponseBroker, MetadataResponsePartition},
};
use std::collections::HashMap;
use tokio::task::JoinSet;

/// Sizes are optional, so a slow broker is not waited for long.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Bytes by broker, topic and partition.
pub(super) struct Sizes(HashMap<(i32, String, i32), i64>);

impl Sizes {
    /// Leaves out the brokers that do not respond, or that deny the request.
    pub(super) async fn fetch(kafka: &Kafka, brokers: &[MetadataResponseBroker]) -> Self {
        let mut requests = JoinSet::new();
        for broker in brokers {
            let (id, transport) = (broker.node_id, kafka.broker(&broker.host, broker.port));
            requests
                .spawn(async move { (id, call(&transport, DescribeLogDirsRequest { topics: None }, TIMEOUT).await) });
        }
        let mut sizes = HashMap::new();
        for (broker, response) in requests.join_all().await {
            for topic in
                response.into_iter().flat_map(|response| response.results).flat_map(|directory| directory.topics)
            {
                for partition in topic.partitions.iter().filter(|partition| !partition.is_future_key) {
                    sizes.insert((broker, topic.name.clone(), partition.partition_index), partition.partition_size);
                }
            }
        }
        Self(sizes)
    }

    /// The size of the leader's replica.
    pub(super) fn of(&self, topic: &str, partition: &MetadataResponsePartition) -> Option<i64> {
        self.0.get(&(partition.leader_id, topic.to_owned(), partition.partition_index)).copied()
    }
}
