//! Checks invariants 2 and 3 on samples of the running brokers.

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_broker::Broker;

/// A topic, a partition and a leader epoch.
type Term = (Arc<str>, i32, i32);

/// The leader and its high watermark in each term seen so far.
#[derive(Default)]
pub(crate) struct Monitor(BTreeMap<Term, (i32, i64)>);

impl Monitor {
    pub(crate) fn check(&mut self, broker: &Broker) {
        let (image, node) = (broker.image(), broker.node_id());
        for replica in broker.metrics().partitions {
            let state = image.topic(&replica.topic).and_then(|topic| topic.partition(replica.partition));
            if !state.is_some_and(|state| state.leader == node && state.leader_epoch == replica.leader_epoch) {
                continue;
            }
            let term = (replica.topic.clone(), replica.partition, replica.leader_epoch);
            let (leader, before) = self.0.insert(term, (node, replica.high_watermark)).unwrap_or((node, 0));
            assert_eq!(leader, node, "invariant 3: two leaders in one epoch: {replica:?}");
            assert!(replica.high_watermark >= before, "invariant 2: the high watermark was {before}: {replica:?}");
            assert!(
                replica.high_watermark <= replica.durable_end_offset,
                "invariant 2: the high watermark covers records that are not on disk: {replica:?}"
            );
        }
    }
}
