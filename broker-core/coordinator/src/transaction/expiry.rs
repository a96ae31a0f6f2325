//! Removes transactional ids that have been unused for `transactional.id.expiration.ms`.

use std::sync::Arc;

use levada_env::time::sleep;

use super::inner::Inner;

/// Checks all transactional ids periodically, until the coordinator stops.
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

/// Checks all loaded transactional ids once.
pub(super) fn check_all(inner: &Arc<Inner>) {
    let expiration_ms = i64::try_from(inner.options.expiration.as_millis()).unwrap_or(i64::MAX);
    for shard in inner.runtime.shards().iter().filter(|shard| shard.is_loaded()) {
        for entry in shard.state.entries() {
            let mut entry = entry.lock();
            let is_idle = !entry.is_removed && !entry.is_writing;
            if is_idle && entry.transaction.is_expired(inner.wall_ms(), expiration_ms) {
                tracing::info!(transactional_id = entry.id, "unused transactional id expired");
                // Encoding the tombstone cannot fail, since the id's state was encoded before.
                let _ = inner.write(&mut entry, None, None);
            }
        }
    }
}
