//! How many records the replicas that are out of sync still have to copy, for `levada cluster`.

use std::collections::BTreeMap;

use levada_env::time::Duration;
use tokio::task::JoinSet;

use super::calls::{NodeAnswer, NodeRequest};
use super::node::Cluster;
use super::status::ClusterStatus;
use levada_broker_log::TopicPartition;

/// The status is shown without the lag of a node that takes longer to answer.
const PATIENCE: Duration = Duration::from_millis(400);

impl Cluster {
    /// This node's log end offset of each partition; 0 where it has no log.
    pub(super) fn log_ends(&self, partitions: &[(String, i32)]) -> Vec<i64> {
        let log = |(topic, index): &(String, i32)| self.logs.get(&TopicPartition::new(topic.as_str(), *index));
        partitions.iter().map(|name| log(name).map_or(0, |log| log.log_end_offset())).collect()
    }

    /// Asks all nodes for their log ends, and fills in the lag of the partitions that `status` lists.
    pub(super) async fn add_lag(&self, status: &mut ClusterStatus) {
        let names: Vec<_> = status.lacking.iter().map(|listed| (listed.topic.clone(), listed.partition)).collect();
        if names.is_empty() {
            return;
        }
        let mut calls = JoinSet::new();
        for node in status.nodes.iter().filter(|node| node.id != self.config.node_id) {
            let (links, id, address) = (self.links.clone(), node.id, node.address.clone());
            let request = NodeRequest::LogEnds(names.clone());
            calls.spawn(async move { (id, links.ask(&address, request, PATIENCE).await) });
        }
        let mut ends = BTreeMap::from([(self.config.node_id, self.log_ends(&names))]);
        while let Some(answer) = calls.join_next().await {
            if let Ok((id, Ok(NodeAnswer::LogEnds(of_node)))) = answer {
                ends.insert(id, of_node);
            }
        }
        for (at, partition) in status.lacking.iter_mut().enumerate() {
            let end = |node: i32| ends.get(&node)?.get(at).copied();
            let Some(leader_end) = partition.leader.and_then(end) else { continue };
            let behind = partition.replicas.iter().filter(|node| !partition.in_sync.contains(node));
            partition.lag =
                behind.filter_map(|node| Some((*node, leader_end.saturating_sub(end(*node)?).max(0)))).collect();
        }
    }
}
