//! What the worker has said since the last complete scan about the topics that tables would keep.

use crate::binlog::TableName;
use levada_table_sync::history::KeptTopic;
use std::collections::{BTreeMap, BTreeSet};

/// The responses, and the request that awaits one.
#[derive(Debug, Default)]
pub(super) struct Approvals {
    responses: BTreeMap<KeptTopic, bool>,
    pending: Option<Request>,
}

#[derive(Debug)]
struct Request {
    topics: BTreeSet<KeptTopic>,
    newcomer: Option<TableName>,
}

impl Approvals {
    /// Whether the histories have yet to follow the names at the stream's position.
    pub(super) fn is_pending(&self) -> bool {
        self.pending.is_some()
    }

    /// Returns those of the `topics` about which the worker has to be asked, if there are any.
    pub(super) fn request(
        &mut self,
        mut topics: BTreeSet<KeptTopic>,
        newcomer: Option<&TableName>,
    ) -> Option<BTreeSet<KeptTopic>> {
        topics.retain(|topic| !self.responses.contains_key(topic));
        if topics.is_empty() {
            return None;
        }

        self.pending = Some(Request { topics: topics.clone(), newcomer: newcomer.cloned() });
        Some(topics)
    }

    /// Takes the worker's response, and returns the newcomer of its request.
    pub(super) fn respond(&mut self, approved: &BTreeSet<KeptTopic>) -> Option<TableName> {
        let Request { topics, newcomer } = self.pending.take()?;

        for topic in topics {
            let is_approved = approved.contains(&topic);
            self.responses.insert(topic, is_approved);
        }
        newcomer
    }

    pub(super) fn approved(&self) -> BTreeSet<KeptTopic> {
        self.responses.iter().filter(|(_, is_approved)| **is_approved).map(|(topic, _)| topic.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_worker_is_asked_once_also_if_it_rejects_a_topic() {
        let kept = |named: &str| KeptTopic { topic: "a".to_owned(), named: named.to_owned() };
        let both = BTreeSet::from([kept("b"), kept("c")]);
        let mut approvals = Approvals::default();

        assert_eq!(approvals.request(both.clone(), None), Some(both.clone()));
        assert!(approvals.is_pending());
        approvals.respond(&[kept("b")].into());

        assert_eq!(approvals.request(both, None), None);
        assert_eq!(approvals.approved(), [kept("b")].into());
    }
}
