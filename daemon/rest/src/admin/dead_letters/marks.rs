//! Tracks which dead letter records were resent or are being resent, by replaying the marks topic. Pure.
//!
//! Each batch has one key. If two batches claim the same record, the earlier mark wins, so a sender reads the topic up
//! to its own mark before it sends anything.

use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, HashMap},
    ops::Range,
};

/// The value stored for a batch. An abandoned batch has a tombstone instead.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Mark {
    pub(super) version: u32,
    /// Whether the records have been written to their targets.
    pub(super) sent: bool,
    /// The topic of the dead letter queue.
    pub(super) queue: String,
    /// The id of the queue's topic. A mark without an id applies to every topic of that name.
    #[serde(default)]
    pub(super) queue_id: Option<String>,
    /// The partition and offset of each record in the queue.
    pub(super) letters: Vec<(i32, i64)>,
    /// Each target's topic, partition and end offset before the batch was sent.
    #[serde(default)]
    pub(super) targets: Vec<(String, i32, i64)>,
    /// The node that sends the batch.
    pub(super) node: i32,
    /// Identifies the run of that node's process.
    pub(super) process: String,
    /// When the mark was written, in milliseconds since the epoch.
    pub(super) at: i64,
}

/// The topic of a queue. A recreated topic reuses the name and the offsets, but has a new id and different records.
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

/// The state that results from replaying the marks topic.
#[derive(Debug, Default)]
pub(super) struct Marks {
    /// By the queue's topic id, or by its name for marks without an id.
    claims: HashMap<String, BTreeMap<(i32, i64), Claim>>,
    /// Batches that are being sent.
    open: BTreeMap<String, Mark>,
}

impl Marks {
    /// Applies the next record of the marks topic.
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

    /// Whether a record was resent or is being resent.
    pub(super) fn is_taken(&self, queue: Queue<'_>, partition: i32, offset: i64) -> bool {
        self.claim(queue, partition, offset).is_some()
    }

    /// Whether a record was resent.
    pub(super) fn is_sent(&self, queue: Queue<'_>, partition: i32, offset: i64) -> bool {
        self.claim(queue, partition, offset).is_some_and(|claim| claim.sent)
    }

    /// How many records with these offsets were resent.
    pub(super) fn count_sent(&self, queue: Queue<'_>, partition: i32, offsets: Range<i64>) -> u64 {
        let claims = [queue.name, queue.id].into_iter().filter_map(|key| self.claims.get(key));
        let within = claims.flat_map(|claims| claims.range((partition, offsets.start)..(partition, offsets.end)));
        within.filter(|(_, claim)| claim.sent).count() as u64
    }

    /// Whether `batch` holds the claim on a record.
    pub(super) fn is_of(&self, queue: Queue<'_>, place: (i32, i64), batch: &str) -> bool {
        self.claim(queue, place.0, place.1).is_some_and(|claim| claim.batch == batch)
    }

    fn claim(&self, queue: Queue<'_>, partition: i32, offset: i64) -> Option<&Claim> {
        [queue.name, queue.id].into_iter().find_map(|key| self.claims.get(key)?.get(&(partition, offset)))
    }

    /// The open batches whose sender has stopped according to `is_gone`. Their outcome is unknown.
    pub(super) fn abandoned_batches(&self, is_gone: impl Fn(&Mark) -> bool) -> Vec<(String, Mark)> {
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
    fn the_first_mark_claims_the_record() {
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
        // The final mark omits offset 1, so that record was not sent.
        assert!(marks.is_sent(QUEUE, 0, 2) && !marks.is_taken(QUEUE, 0, 1));
        assert_eq!(marks.abandoned_batches(|_| true).len(), 1);
        marks.apply("b", None);
        assert!(
            !marks.is_taken(QUEUE, 0, 3) && marks.is_sent(QUEUE, 0, 2) && marks.abandoned_batches(|_| true).is_empty()
        );
    }

    /// Compaction leaves only the last mark of each batch.
    #[test]
    fn a_final_mark_overrides_an_older_claim() {
        let mut marks = Marks::default();
        marks.apply("b", Some(mark(false, &[(0, 2)])));
        marks.apply("a", Some(mark(true, &[(0, 2)])));
        marks.apply("b", None);
        assert!(marks.is_sent(QUEUE, 0, 2));
    }
}
