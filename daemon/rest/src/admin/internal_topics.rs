//! The topics that hold the node's own state, and which operations the admin API allows on their records.
//!
//! Calls inside of the process have every right, so the limits stand here: configurations hold passwords (invariant 12), and a record
//! that is written into the worker's state makes connectors.

use super::{AdminError, Result};
use levada_connect::validate::USUAL_CONFIG_TOPIC;
use std::collections::BTreeSet;

/// See the module's documentation.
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

    /// Refuses to show records of the configurations.
    pub(super) fn may_read(&self, topic: &str) -> Result<()> {
        if topic != self.config && topic != USUAL_CONFIG_TOPIC {
            return Ok(());
        }
        let text = format!(
            "Records of topic {topic} contain passwords and are not shown; GET /connectors?expand=info has the configurations"
        );
        Err(AdminError::Forbidden(text))
    }

    /// Refuses to write into the worker's state.
    pub(super) fn may_write(&self, topic: &str) -> Result<()> {
        if !self.is_workers(topic) {
            return Ok(());
        }
        let text = format!("Topic {topic} holds the state of connectors; change these at /connectors instead");
        Err(AdminError::Forbidden(text))
    }

    /// Whether a dead letter can't have come from there: whoever writes one could name any topic in it.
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
