//! Renders the topology as a Mermaid diagram, which GitHub, GitLab and many wikis display.

use super::{Body, SinkTopic, Topics, Topology};
use std::{collections::BTreeSet, fmt::Write as _};

impl Topology {
    /// A Mermaid flowchart: topics as cylinders on their side, operators as boxes, stores as cylinders.
    pub fn mermaid(&self) -> String {
        let mut text = String::from("flowchart TD\n");
        let mut topics = BTreeSet::new();
        let mut edges = String::new();
        for (id, group) in self.sub_topologies.iter().enumerate() {
            let title = if group.global { "global store" } else { "sub-topology" };
            let _ = writeln!(text, "  subgraph s{id} [\"{title} {id}\"]");
            for node in &group.nodes {
                let _ = writeln!(text, "    n{node}[\"{}\"]", self.nodes[*node].name);
            }
            for store in &group.stores {
                let _ = writeln!(text, "    t{store}[(\"{}\")]", self.stores[*store].name);
            }
            text.push_str("  end\n");
        }
        for (id, node) in self.nodes.iter().enumerate() {
            for child in &node.children {
                let _ = writeln!(edges, "  n{id} --> n{child}");
            }
            for store in &node.stores {
                let _ = writeln!(edges, "  n{id} -.- t{store}");
            }
            let (read, written): (Vec<&str>, Vec<&str>) = match &node.body {
                Body::Source { topics: Topics::List(list), .. } => {
                    (list.iter().map(|topic| &**topic).collect(), vec![])
                }
                Body::Source { topics: Topics::Pattern(pattern), .. } => (vec![pattern], vec![]),
                Body::Sink { topic: SinkTopic::Topic(topic), .. } => (vec![], vec![topic]),
                _ => continue,
            };
            for topic in read {
                let _ = writeln!(edges, "  {} --> n{id}", topic_id(topic));
                topics.insert(topic);
            }
            for topic in written {
                let _ = writeln!(edges, "  n{id} --> {}", topic_id(topic));
                topics.insert(topic);
            }
        }
        for topic in topics {
            let _ = writeln!(text, "  {}>\"{}\"]", topic_id(topic), topic.replace('"', "#quot;"));
        }
        text + &edges
    }
}

/// A valid Mermaid identifier that is unique to the topic.
fn topic_id(topic: &str) -> String {
    let mut id = String::from("topic_");
    for byte in topic.bytes() {
        if byte.is_ascii_alphanumeric() {
            id.push(char::from(byte));
        } else {
            let _ = write!(id, "_{byte:x}_");
        }
    }
    id
}
