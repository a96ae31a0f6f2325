//! The topics that hold the node's own state, and which operations the admin API allows on their records.
//!
//! In-process calls bypass ACLs, so the restrictions are enforced here: configurations contain passwords (invariant
//! 12), and a record written to the worker's topics can create connectors.

use super::{AdminError, Result};
use levada_connect::validate::USUAL_CONFIG_TOPIC;
use std::collections::BTreeSet;

/// The names of the worker's internal topics.
#[derive(Clone, Debug, Default)]
pub struct InternalTopics {
    /// Connectors' configurations.
    pub config: String,
    /// The worker's other topics.
    pub others: BTreeSet<String>,
}

/// The compacted topic, with one partition, that records which dead letter records were resent.
pub(super) const MARKS_TOPIC: &str = "connect-dead-letters-sent";
/// The topic of the schema registry.
const SCHEMAS: &str = "_schemas";

impl InternalTopics {
    fn is_workers(&self, topic: &str) -> bool {
        topic == self.config || self.others.contains(topic)
    }

    /// Rejects reading the config topic.
    pub(super) fn may_read(&self, topic: &str) -> Result<()> {
        if topic != self.config && topic != USUAL_CONFIG_TOPIC {
            return Ok(());
        }
        let text = format!(
            "Records of topic {topic} contain passwords and are not shown; GET /connectors?expand=info has the configurations"
        );
        Err(AdminError::Forbidden(text))
    }

    /// Rejects writing to the worker's topics.
    pub(super) fn may_write(&self, topic: &str) -> Result<()> {
        if !self.is_workers(topic) {
            return Ok(());
        }
        let text = format!("Topic {topic} holds the state of connectors; change these at /connectors instead");
        Err(AdminError::Forbidden(text))
    }

    /// Whether a topic is internal, and so cannot be the origin of a dead letter record. Anyone who may produce to a
    /// queue can name any topic as the origin.
    pub(super) fn is_own(&self, topic: &str) -> bool {
        self.is_workers(topic) || topic.starts_with("__") || topic == SCHEMAS || topic == MARKS_TOPIC
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn configurations_are_not_shown_and_the_workers_state_is_not_written() {
        let own = InternalTopics { config: "configs".to_owned(), others: ["offsets".to_owned()].into() };
        assert!(matches!(own.may_read("configs"), Err(AdminError::Forbidden(_))));
        assert!(matches!(own.may_read("connect-configs"), Err(AdminError::Forbidden(_))));
        assert!(own.may_read("offsets").is_ok() && own.may_write("orders").is_ok());
        assert!(own.may_write("configs").is_err() && own.may_write("offsets").is_err());
        for topic in ["configs", "offsets", "__consumer_offsets", "_schemas", "connect-dead-letters-sent"] {
            assert!(own.is_own(topic), "{topic}");
        }
        assert!(!own.is_own("orders"));
    }
}
