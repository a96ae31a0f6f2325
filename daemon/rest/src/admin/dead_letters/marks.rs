//! Which letters were sent again, or are being sent. Pure: a replay of the marks' topic.
//!
//! Each batch of letters has one key. Of two batches that want the same letter, the one whose mark comes first has it; whoever writes a
//! mark reads on to it before it sends anything.

use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, HashMap},
    ops::Range,
};

/// What the topic holds for a batch; nothing after it was given up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Mark {
    pub(super) version: u32,
    /// Whether the letters' records are written.
    pub(super) sent: bool,
    /// Topic of the letters.
    pub(super) queue: String,
    /// Id of that topic. A mark without one counts for every topic of that name.
    #[serde(default)]
    pub(super) queue_id: Option<String>,
    /// Partition and offset of each.
    pub(super) letters: Vec<(i32, i64)>,
    /// Where the records go: topic, partition, and where that ended before.
    #[serde(default)]
    pub(super) targets: Vec<(String, i32, i64)>,
    /// Node that sends them.
    pub(super) node: i32,
    /// The run of that node's process.
    pub(super) process: String,
    /// When, in milliseconds since the epoch.
    pub(super) at: i64,
}

/// The topic of a queue. A topic that is deleted and made again has the same name and offsets, but another id and other letters.
#[derive(Clone, Copy, Debug)]
pub(super) struct Queue<'a> {
    pub(super) name: &'a str,
    pub(super) id: &'a str,
}

/// Version of [`Mark`].
pub(super) const VERSION: u32 = 1;

#[derive(Clone, Debug, PartialEq, Eq)]
struct Claim {
    batch: String,
    sent: bool,
}

/// See the module's documentation.
#[derive(Debug, Default)]
pub(super) struct Marks {
    /// By the queue's topic id, or by its name for marks without an id.
    claims: HashMap<String, BTreeMap<(i32, i64), Claim>>,
    /// Batches that are being sent.
    open: BTreeMap<String, Mark>,
}

impl Marks {
    /// Takes the next record of the topic.
    pub(super) fn apply(&mut self, batch: &str, mark: Option<Mark>) {
        let queue = match (&mark, self.open.remove(batch)) {
            (Some(mark), _) => mark.queue_id.as_ref().unwrap_or(&mark.queue).clone(),
            (None, Some(open)) => open.queue_id.unwrap_or(open.queue),
            (None, None) => return,
        };
        let claims = self.claims.entry(queue).or_default();
        claims.retain(|_, claim| claim.batch != batch || claim.sent);
        let Some(mark) = mark else { return };
        for place in &mark.letters {
            let claim = Claim { batch: batch.to_owned(), sent: mark.sent };
            if mark.sent {
                claims.insert(*place, claim);
            } else {
                claims.entry(*place).or_insert(claim);
            }
        }
        if !mark.sent {
            self.open.insert(batch.to_owned(), mark);
        }
    }

    /// Whether a letter was sent, or is being sent.
    pub(super) fn is_taken(&self, queue: Queue<'_>, partition: i32, offset: i64) -> bool {
        self.claim(queue, partition, offset).is_some()
    }

    /// Whether a letter was sent.
    pub(super) fn is_sent(&self, queue: Queue<'_>, partition: i32, offset: i64) -> bool {
        self.claim(queue, partition, offset).is_some_and(|claim| claim.sent)
    }

    /// How many records with these offsets were resent.
    pub(super) fn count_sent(&self, queue: Queue<'_>, partition: i32, offsets: Range<i64>) -> u64 {
        let claims = [queue.name, queue.id].into_iter().filter_map(|key| self.claims.get(key));
        let within = claims.flat_map(|claims| claims.range((partition, offsets.start)..(partition, offsets.end)));
        within.filter(|(_, claim)| claim.sent).count() as u64
    }

    /// Whether a letter belongs to that batch.
    pub(super) fn is_of(&self, queue: Queue<'_>, place: (i32, i64), batch: &str) -> bool {
        self.claim(queue, place.0, place.1).is_some_and(|claim| claim.batch == batch)
    }

    fn claim(&self, queue: Queue<'_>, partition: i32, offset: i64) -> Option<&Claim> {
        [queue.name, queue.id].into_iter().find_map(|key| self.claims.get(key)?.get(&(partition, offset)))
    }

    /// Batches of which nobody knows whether they were sent: `is_gone` says so of who sent them.
    pub(super) fn in_doubt(&self, is_gone: impl Fn(&Mark) -> bool) -> Vec<(String, Mark)> {
        let open = self.open.iter().filter(|(_, mark)| is_gone(mark));
        open.map(|(batch, mark)| (batch.clone(), mark.clone())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const QUEUE: Queue<'static> = Queue { name: "q", id: "first" };

    fn mark(sent: bool, letters: &[(i32, i64)]) -> Mark {
        Mark {
            version: VERSION,
            sent,
            queue: QUEUE.name.into(),
            queue_id: Some(QUEUE.id.into()),
            letters: letters.to_vec(),
            targets: Vec::new(),
            node: 1,
            process: "p".into(),
            at: 0,
        }
    }

    #[test]
    fn the_first_mark_has_the_letter() {
        let mut marks = Marks::default();
        marks.apply("a", Some(mark(false, &[(0, 1), (0, 2)])));
        marks.apply("b", Some(mark(false, &[(0, 2), (0, 3)])));
        assert!(marks.is_of(QUEUE, (0, 2), "a") && marks.is_of(QUEUE, (0, 3), "b"));
        assert!(
            marks.is_taken(QUEUE, 0, 2)
                && !marks.is_sent(QUEUE, 0, 2)
                && !marks.is_taken(Queue { id: "other", ..QUEUE }, 0, 2)
        );
        marks.apply("a", Some(mark(true, &[(0, 2)])));
        // DeadLetter 1 was not sent after all.
        assert!(marks.is_sent(QUEUE, 0, 2) && !marks.is_taken(QUEUE, 0, 1));
        assert_eq!(marks.in_doubt(|_| true).len(), 1);
        marks.apply("b", None);
        assert!(!marks.is_taken(QUEUE, 0, 3) && marks.is_sent(QUEUE, 0, 2) && marks.in_doubt(|_| true).is_empty());
    }

    /// Compaction leaves only the last mark of each batch.
    #[test]
    fn what_was_sent_counts_before_an_older_claim() {
        let mut marks = Marks::default();
        marks.apply("b", Some(mark(false, &[(0, 2)])));
        marks.apply("a", Some(mark(true, &[(0, 2)])));
        marks.apply("b", None);
        assert!(marks.is_sent(QUEUE, 0, 2));
    }
}
