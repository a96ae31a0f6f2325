//! A snapshot of the committed offsets in memory, for the lag metrics.

use super::GroupCoordinator;

/// The committed offsets of one group in one topic.
#[derive(Debug)]
pub struct CommittedOffsets {
    /// The group id.
    pub group: String,
    /// The topic name.
    pub topic: String,
    /// Partition and offset.
    pub partitions: Vec<(i32, i64)>,
}

impl GroupCoordinator {
    /// The offsets of the groups that this broker coordinates, sorted by group and topic. Does not wait for groups that are being loaded.
    pub fn committed_offsets(&self) -> Vec<CommittedOffsets> {
        let mut all = Vec::new();
        for shard in self.inner.runtime.shards().iter().filter(|shard| shard.is_loaded()) {
            for entry in shard.state.entries() {
                let entry = entry.lock();
                for (topic, partitions) in entry.offsets.topics().filter(|_| !entry.removed) {
                    let id = self.inner.topics.id_of(topic);
                    let current = partitions.iter().filter(|(_, committed)| !committed.is_stale(id));
                    let partitions: Vec<_> = current.map(|(index, committed)| (*index, committed.offset)).collect();
                    if !partitions.is_empty() {
                        all.push(CommittedOffsets {
                            group: entry.group.id().to_owned(),
                            topic: topic.to_owned(),
                            partitions,
                        });
                    }
                }
            }
        }
        all.sort_by(|a, b| (&a.group, &a.topic).cmp(&(&b.group, &b.topic)));
        all
    }
}
