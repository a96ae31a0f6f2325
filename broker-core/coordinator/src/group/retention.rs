//! Retention of committed offsets: `offsets.retention.minutes` after a group became empty, by the wall clock.

use std::sync::Arc;

use levada_env::time::sleep;

use super::inner::Inner;
use super::retention_policy::evaluate_retention;
use super::writes::RetentionWrite;
use crate::runtime::enqueue;

/// Checks all groups every `offsets.retention.check.interval.ms` until the coordinator stops.
pub(super) async fn run(inner: Arc<Inner>) {
    let mut active = inner.runtime.watch_active();
    loop {
        tokio::select! {
            () = sleep(inner.options.retention_check_interval) => {}
            _ = active.wait_for(|active| !active) => return,
        }
        check_all(&inner);
    }
}

/// Checks all loaded groups once.
pub(super) fn check_all(inner: &Arc<Inner>) {
    let protected = inner.protected.read().clone();
    for shard in inner.runtime.shards().iter().filter(|shard| shard.is_loaded()) {
        for entry in shard.state.entries() {
            let entry = entry.lock();
            let id = entry.group.id();
            if entry.removed || protected.as_ref().is_some_and(|is_protected| is_protected(id)) {
                continue;
            }
            if !evaluate_retention(&entry, inner.now().wall_ms, inner.options.offsets_retention).is_empty() {
                enqueue(inner, shard, Box::new(RetentionWrite::new(id.to_owned())));
            }
        }
    }
}
