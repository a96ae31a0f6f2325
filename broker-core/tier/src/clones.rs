//! Detects two processes that run as the same node, and keeps both from deleting objects (invariant 13).
//!
//! To itself, a block-level clone of a node looks like a restart. Only the running original can know better. So each start
//! creates the next numbered object of its node, and deletes nothing until an original has had the time to see that object and to
//! create the conflict object. While that exists, no node of either cluster deletes anything.
//!
//! ```text
//! CLUSTER_ID/starts/NODE-NUMBER
//! CLUSTER_ID/starts/conflict
//! ```

use crate::error::TierError;
use crate::problems::{Subject, Work};
use crate::tier::Tier;

/// The polls after which an original, which polls at the same interval, has objected.
const QUIET_POLLS: u32 = 3;

/// The watch of one start of a node.
#[derive(Debug)]
pub struct CloneWatch {
    node_id: i32,
    prefix: String,
    /// The number of this start, once its object exists.
    number: Option<u64>,
    quiet_polls: u32,
}

impl CloneWatch {
    /// Sends no request.
    pub fn new(cluster_id: &str, node_id: i32) -> Self {
        Self { node_id, prefix: format!("{cluster_id}/starts/"), number: None, quiet_polls: 0 }
    }

    /// Lists the starts, and allows or forbids deletions. Call it at the task interval, while the node owns the store.
    pub async fn poll(&mut self, tier: &Tier) -> Result<(), TierError> {
        let (bucket, mut keys) = (tier.bucket(), Vec::new());
        let (own_prefix, conflict) = (format!("{}{}-", self.prefix, self.node_id), format!("{}conflict", self.prefix));
        bucket.list(&self.prefix, |key| keys.push(key)).await?;
        let numbers: Vec<u64> = keys.iter().filter_map(|key| key.strip_prefix(&own_prefix)?.parse().ok()).collect();
        let newest = numbers.iter().copied().max().unwrap_or(0);
        let (is_known, is_overtaken) = (keys.contains(&conflict), self.number.is_some_and(|own| own < newest));
        let failure = (is_known || is_overtaken).then(|| TierError::Cloned { key: conflict.clone() });
        tier.problems.report(Subject::Store, Work::Delete, failure.as_ref());
        self.quiet_polls =
            if failure.is_none() && self.number.is_some() { self.quiet_polls.saturating_add(1) } else { 0 };
        bucket.allow_deletions(self.quiet_polls >= QUIET_POLLS);
        if is_overtaken && !is_known {
            bucket.create(&conflict, format!("node {}\n", self.node_id).into()).await?;
            // With the newest number, this process objects no more once the other has stopped.
            self.number = None;
        }
        let next = newest.saturating_add(1);
        if self.number.is_none() && bucket.create(&format!("{own_prefix}{next}"), "\n".into()).await? {
            self.number = Some(next);
            for number in numbers {
                bucket.delete(&format!("{own_prefix}{number}")).await?;
            }
        }
        Ok(())
    }
}
