//! Reads the chunks that checkpoints share, some before each checkpoint, so that a damaged one is uploaded again (invariant 18).

use std::collections::BTreeSet;

use futures_util::{StreamExt, stream};
use levada_env::time::Duration;

use crate::format::{Index, Name};
use crate::repository::{CONCURRENCY, Repository};

/// The scheduled checkpoints of this time read all chunks.
const ROUND: Duration = Duration::from_secs(24 * 3600);
/// The chunks that a checkpoint reads at least.
const MIN_CHUNKS: usize = 16;

/// The progress of one node.
#[derive(Default)]
pub(crate) struct Scrubber {
    /// The random id of the chunk that was read last. In that order, new chunks cannot delay the old ones.
    last_id: Option<u64>,
    damaged: BTreeSet<Name>,
}

impl Scrubber {
    /// Reads the next chunks of `index`, and returns all of its chunks that are known to be damaged or missing.
    pub(crate) async fn run(&mut self, repository: &Repository, index: &Index) -> BTreeSet<Name> {
        let mut names: Vec<Name> = index.chunks().map(|chunk| chunk.name).collect();
        self.damaged.retain(|name| names.contains(name));
        // A node that restarts often must not always read the same ones.
        let first_id = self.last_id.unwrap_or_else(|| repository.env.rng.next_u64()).wrapping_add(1);
        names.sort_by_key(|name| name.1.wrapping_sub(first_id));
        let share = (names.len() as u128 * repository.settings.interval.as_millis()).div_ceil(ROUND.as_millis());
        names.truncate((share as usize).max(MIN_CHUNKS));
        let read = |name: Name| async move { (name, repository.get(name).await.err()) };
        let mut reads = stream::iter(names).map(read).buffered(CONCURRENCY);
        while let Some((name, failure)) = reads.next().await {
            self.last_id = Some(name.1);
            match failure {
                Some(error) if error.is_loss() => {
                    tracing::error!(%error, "the checkpoints that have this chunk cannot be restored; uploading it again");
                    self.damaged.insert(name);
                }
                // The checkpoint itself reports an outage.
                Some(_) => break,
                None => {}
            }
        }
        self.damaged.clone()
    }
}
