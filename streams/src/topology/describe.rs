//! `describe()`: the same description that Kafka Streams prints, so that its visualisers can read it.

use super::{Body, NodeId, SinkTopic, SubTopology, Topics, Topology};
use std::fmt::Write as _;

impl Topology {
    /// Describes the topology in Kafka Streams' format, without the application id in topic names.
    pub fn describe(&self) -> String {
        let sizes = self.sizes();
        let mut text = String::from("Topologies:\n ");
        for (id, group) in self.sub_topologies.iter().enumerate() {
            text.push_str("  ");
            self.describe_group(&mut text, id, group, &sizes);
        }
        text
    }

    fn describe_group(&self, text: &mut String, id: usize, group: &SubTopology, sizes: &[usize]) {
        let kind = if group.global { " for global store (will not generate tasks)" } else { "" };
        let _ = writeln!(text, "Sub-topology: {id}{kind}");
        for node in self.sorted(&group.nodes, sizes) {
            let _ = write!(text, "    {}", self.describe_node(node, sizes));
        }
        if !group.global {
            text.push('\n');
        }
    }

    fn describe_node(&self, id: NodeId, sizes: &[usize]) -> String {
        let node = &self.nodes[id];
        let name = &node.name;
        let children = format!("      --> {}\n", self.names(&node.children, sizes));
        let parents = format!("      <-- {}\n", self.names(&node.parents, sizes));
        match &node.body {
            Body::Source { topics: Topics::List(topics), .. } => {
                format!("Source: {name} (topics: [{}])\n{children}", topics.join(", "))
            }
            Body::Source { topics: Topics::Pattern(pattern), .. } => {
                format!("Source: {name} (topics: {pattern})\n{children}")
            }
            Body::Processor { .. } => {
                let stores = node.stores.iter().map(|store| &*self.stores[*store].name).collect();
                format!("Processor: {name} (stores: [{}])\n{children}{parents}", java_set_order(stores).join(", "))
            }
            Body::Sink { topic: SinkTopic::Topic(topic), .. } => format!("Sink: {name} (topic: {topic})\n{parents}"),
            Body::Sink { topic: SinkTopic::Dynamic, .. } => {
                format!("Sink: {name} (extractor class: TopicNameExtractor)\n{parents}")
            }
        }
    }

    fn names(&self, nodes: &[NodeId], sizes: &[usize]) -> String {
        let sorted = self.sorted(nodes, sizes);
        let names: Vec<_> = sorted.into_iter().map(|node| &*self.nodes[node].name).collect();
        if names.is_empty() { "none".to_owned() } else { names.join(", ") }
    }

    /// Sorts nodes by their number of descendants, largest first, then by name.
    fn sorted(&self, nodes: &[NodeId], sizes: &[usize]) -> Vec<NodeId> {
        let mut sorted = nodes.to_vec();
        sorted.sort_by(|a, b| sizes[*b].cmp(&sizes[*a]).then_with(|| self.nodes[*a].name.cmp(&self.nodes[*b].name)));
        sorted.dedup();
        sorted
    }

    /// The size of each node's subtree, including itself. A descendant counts once for each path to it.
    fn sizes(&self) -> Vec<usize> {
        let mut sizes = vec![1_usize; self.nodes.len()];
        // Children are always added after their parents.
        for id in (0..self.nodes.len()).rev() {
            let below = self.nodes[id].children.iter().fold(0_usize, |sum, child| sum.saturating_add(sizes[*child]));
            sizes[id] = sizes[id].saturating_add(below);
        }
        sizes
    }
}

/// The order in which Java's `HashSet` lists strings, which is how Kafka Streams prints store names.
fn java_set_order(mut names: Vec<&str>) -> Vec<&str> {
    let buckets = (names.len() * 4 / 3 + 1).next_power_of_two().max(16) as u32;
    names.sort_by_key(|name| {
        let hash = name.encode_utf16().fold(0_u32, |hash, unit| hash.wrapping_mul(31).wrapping_add(u32::from(unit)));
        (hash ^ (hash >> 16)) & (buckets - 1)
    });
    names
}
