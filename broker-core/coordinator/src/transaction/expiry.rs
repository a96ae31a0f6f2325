//! Transactional ids that nobody has used for `transactional.id.expiration.ms` are forgotten.

use std::sync::Arc;

use levada_env::time::sleep;

use super::inner::Inner;

/// Looks at all transactional ids now and then, until the coordinator stops.
pub(super) async fn run(inner: Arc<Inner>) {
    let mut active = inner.runtime.watch_active();
    loop {
        tokio::select! {
            () = sleep(inner.options.expiration_check_interval) => {}
            _ = active.wait_for(|active| !active) => return,
        }
        check_all(&inner);
    }
}

/// One round over all that are in memory.
pub(super) fn check_all(inner: &Arc<Inner>) {
    let expiration_ms = i64::try_from(inner.options.expiration.as_millis()).unwrap_or(i64::MAX);
    for shard in inner.runtime.shards().iter().filter(|shard| shard.is_loaded()) {
        for entry in shard.state.entries() {
            let mut entry = entry.lock();
            let is_idle = !entry.is_removed && !entry.is_writing;
            if is_idle && entry.transaction.is_expired(inner.wall_ms(), expiration_ms) {
                tracing::info!(transactional_id = entry.id, "unused transactional id expired");
                // A tombstone has a record form wherever a state had one.
                let _ = inner.write(&mut entry, None, None);
            }
        }
    }
}
