//! Keeps the worker from deleting a topic to which a source on the same worker is about to write.
//!
//! A dropped table can return at any time. Its records would be lost if they reached the old topic just before the deletion.
//! The task's producer and converters would also take the deleted topic and its schemas for existing ones. So:
//!
//! 1. The task [enters](TopicFence::enter) the topics of each poll before it converts a record.
//! 2. The worker [asks it to release](TopicFence::request_release) the topics that are due. The task replaces its producer at
//!    its next commit, and then [releases](TopicFence::release) them.
//! 3. The worker [closes](TopicFence::close) those that the task has not entered again, checks them once more, and deletes
//!    them. A poll with one of them waits meanwhile.

use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    sync::Arc,
};

/// The fence of one source. An *origin* is a topic's name before transforms.
#[derive(Debug, Default)]
pub struct TopicFence(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// The origins that the task has had records for, and has not released.
    entered: HashSet<Arc<str>>,
    /// The origins that it is asked to release, each with its topic after transforms.
    to_release: BTreeMap<String, String>,
    closed: Option<Closure>,
}

/// The records that have to wait.
#[derive(Debug)]
pub enum Closure {
    /// Those with these origins.
    Origins(HashSet<String>),
    /// Those with any origin that is not entered yet, because transforms may route it to a closed topic.
    NewOrigins,
}

/// Keeps topics closed until it is dropped.
#[derive(Debug)]
pub struct ClosedTopics {
    fence: Arc<TopicFence>,
    /// The origins that the task had entered before. Their topics are not closed.
    pub entered: HashSet<Arc<str>>,
}

impl Drop for ClosedTopics {
    fn drop(&mut self) {
        self.fence.0.lock().closed = None;
    }
}

impl TopicFence {
    /// Takes the origins of a poll's records. Returns false if one is closed, and the task has to call again.
    pub(crate) fn enter<'a>(&self, origins: impl Iterator<Item = &'a Arc<str>>) -> bool {
        let mut state = self.0.lock();
        let mut last: Option<&Arc<str>> = None;

        for origin in origins {
            let is_repeated = last.replace(origin).is_some_and(|last| Arc::ptr_eq(last, origin));
            if is_repeated || state.entered.contains(origin) {
                continue;
            }

            match &state.closed {
                Some(Closure::NewOrigins) => return false,
                Some(Closure::Origins(closed)) if closed.contains(&**origin) => return false,
                _ => _ = state.entered.insert(Arc::clone(origin)),
            }
        }
        true
    }

    /// Whether the worker waits for the task to replace its producer.
    pub(crate) fn has_release_request(&self) -> bool {
        !self.0.lock().to_release.is_empty()
    }

    /// Notes that a new task has started, which knows no topic yet.
    pub(crate) fn reset(&self) {
        let mut state = self.0.lock();
        state.entered.clear();
        state.to_release.clear();
    }

    /// Notes that the task has a new producer. Returns the requested topics, which it has to forget elsewhere too.
    pub(crate) fn release(&self) -> BTreeSet<String> {
        let mut state = self.0.lock();
        let released = std::mem::take(&mut state.to_release);

        state.entered.retain(|origin| !released.contains_key(&**origin));
        released.into_values().collect()
    }

    /// Asks the task to release a topic with these origins.
    pub fn request_release(&self, topic: &str, origins: impl IntoIterator<Item = String>) {
        self.0.lock().to_release.extend(origins.into_iter().map(|origin| (origin, topic.to_owned())));
    }

    /// Makes records wait. Only one job calls this, so closures do not overlap.
    pub fn close(self: &Arc<Self>, closure: Closure) -> ClosedTopics {
        let mut state = self.0.lock();
        state.closed = Some(closure);
        ClosedTopics { fence: Arc::clone(self), entered: state.entered.clone() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_is_either_seen_by_the_deletion_or_waits_for_its_end() {
        let fence = Arc::<TopicFence>::default();
        let enter = |origin: &str| fence.enter([Arc::from(origin)].iter());
        assert!(enter("written"));

        let closed = fence.close(Closure::Origins(["written", "dropped"].map(str::to_owned).into()));
        assert_eq!(closed.entered, [Arc::from("written")].into());
        assert_eq!(["written", "dropped", "other"].map(enter), [true, false, true]);

        drop(closed);
        assert!(enter("dropped"));

        let _closed = fence.close(Closure::NewOrigins);
        assert_eq!(["dropped", "new"].map(enter), [true, false]);
    }

    #[test]
    fn only_the_requested_topics_are_released() {
        let fence = Arc::<TopicFence>::default();
        fence.enter([Arc::from("dropped"), Arc::from("other")].iter());
        fence.request_release("routed", ["dropped".to_owned()]);
        assert!(fence.has_release_request());

        assert_eq!(fence.release(), ["routed".to_owned()].into());
        assert!(!fence.has_release_request());
        assert_eq!(fence.close(Closure::NewOrigins).entered, [Arc::from("other")].into());
    }
}
