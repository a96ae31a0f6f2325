//! The commits of the upstream tasks at one moment, and the pure derivation of each task's progress from them.

use super::plan::{WatermarkPlan, Writer};
use crate::task::{ReadState, WindowTimes, watermark_name, written_name};
use levada_env::Instant;
use std::{collections::HashMap, sync::Arc};

/// Topic and partition.
pub(super) type Partition = (Arc<str>, i32);
/// The end offset of each partition, including records of open transactions.
pub(super) type Ends = HashMap<Partition, i64>;

/// A committed offset and its metadata.
#[derive(Clone, Debug, Default)]
pub(super) struct Commit {
    pub offset: i64,
    /// Largest timestamp of the partition, in ms.
    pub time: i64,
    pub times: WindowTimes,
}

/// Committed offsets, and the end offsets that were read after them.
#[derive(Clone, Debug)]
pub(crate) struct Snapshot {
    /// A time before the snapshot's first request.
    pub(super) started: Instant,
    pub(super) commits: HashMap<Partition, Commit>,
    pub(super) ends: Arc<Ends>,
}

/// The progress of an upstream task, or of an input partition that the downstream task reads itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Upstream {
    /// Its stream time, in ms.
    pub time: i64,
    /// Whether the task has processed its input up to the given end offsets.
    pub is_drained: bool,
    /// The highest watermark that this task allows while it is idle. The task may still receive or release records with
    /// this timestamp or a later one.
    pub limit: i64,
}

impl Snapshot {
    /// The progress of each task of `writer`, relative to `ends`.
    pub(super) fn upstream(&self, plan: &WatermarkPlan, writer: &Writer, ends: &Ends) -> Vec<Upstream> {
        let parents = writer.clock.iter().flat_map(|clock| &plan.clocks[*clock].writers);
        let parents: Vec<_> = parents.flat_map(|node| self.upstream(plan, &plan.writers[node], ends)).collect();
        let are_parents_idle = parents.iter().all(|parent| parent.is_drained && parent.limit == i64::MAX);
        let parents_time = parents.iter().map(|parent| parent.time).max().unwrap_or(-1);
        let names = [written_name(&writer.topic), watermark_name(&writer.topic)];
        let task = |partition: i32| {
            let (mut is_drained, mut input_time, mut times) = (true, parents_time, [-1; 2]);
            for topic in writer.inputs.iter().filter(|topic| partition < topic.partitions) {
                let key = (topic.name.clone(), partition);
                let Some(commit) = self.commits.get(&key) else {
                    is_drained = false;
                    continue;
                };
                if ReadState::of(&commit.times).is_held {
                    return Upstream { time: -1, is_drained: false, limit: -1 };
                }

                is_drained &= ends.get(&key).is_some_and(|end| commit.offset >= *end);
                if !topic.is_repartition {
                    input_time = input_time.max(commit.time);
                }
                for (time, name) in times.iter_mut().zip(&names) {
                    *time = commit.times.get(name).copied().unwrap_or(-1).max(*time);
                }
            }
            let [written, watermark] = times;
            if writer.clock.is_none() {
                return Upstream { time: written, is_drained, limit: i64::MAX };
            }
            // A task that waits for its own upstream tasks has an empty input too, but is not idle.
            let limit = if are_parents_idle && watermark >= input_time { i64::MAX } else { watermark };
            Upstream { time: written.min(watermark), is_drained, limit }
        };
        (0..writer.tasks()).map(task).collect()
    }
}
