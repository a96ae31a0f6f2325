//! Divides a topology into sub-topologies: the nodes that are connected by a path or by a store.

use super::{Body, NodeSpec, StoreSpec, SubTopology, Topics};

/// Sub-topologies in the order of their first nodes, as Kafka Streams numbers them.
pub(super) fn sub_topologies(nodes: &[NodeSpec], stores: &[StoreSpec]) -> Vec<SubTopology> {
    let mut union = Union::new(nodes.len());
    let mut first_user = vec![None; stores.len()];
    for (id, node) in nodes.iter().enumerate() {
        for parent in &node.parents {
            union.unite(*parent, id);
        }
        // A global table is available to every task, so it connects no nodes.
        for store in node.stores.iter().filter(|store| stores[**store].global_topic.is_none()) {
            union.unite(*first_user[*store].get_or_insert(id), id);
        }
    }
    let mut group_of_root = vec![None; nodes.len()];
    let mut groups: Vec<SubTopology> = Vec::new();
    for (id, node) in nodes.iter().enumerate() {
        let index = *group_of_root[union.root(id)].get_or_insert_with(|| {
            groups.push(SubTopology::default());
            groups.len() - 1
        });
        let group = &mut groups[index];
        group.nodes.push(id);
        for store in &node.stores {
            if let Some(topic) = &stores[*store].global_topic {
                // A processor that only reads a global table runs in an ordinary task.
                if !node.parents.iter().any(|parent| reads(&nodes[*parent], topic)) {
                    continue;
                }
                group.global = true;
            }
            if !group.stores.contains(store) {
                group.stores.push(*store);
            }
        }
    }
    groups
}

fn reads(node: &NodeSpec, topic: &str) -> bool {
    matches!(&node.body, Body::Source { topics: Topics::List(topics), .. } if topics.iter().any(|own| &**own == topic))
}

struct Union(Vec<usize>);

impl Union {
    fn new(size: usize) -> Self {
        Self((0..size).collect())
    }

    fn root(&mut self, mut of: usize) -> usize {
        while self.0[of] != of {
            self.0[of] = self.0[self.0[of]];
            of = self.0[of];
        }
        of
    }

    fn unite(&mut self, one: usize, other: usize) {
        let (one, other) = (self.root(one), self.root(other));
        self.0[other] = one;
    }
}
