//! Slowly verifies every replicated log, so that damage is found while another replica is intact. [`super::repair`]
//! then replaces the damaged replica.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use levada_env::time::{Duration, sleep};

use crate::manager::ReplicaManager;
use crate::partition::Partition;

/// The delay before the first pass, so that scrubbing does not add to the load of startup.
const FIRST_DELAY: Duration = Duration::from_secs(600);

/// Time between two passes.
const INTERVAL: Duration = Duration::from_secs(24 * 3600);

/// Bytes checked at a time, and the pause after them: 4 MiB/s at most.
const STEP_BYTES: u64 = 1 << 20;
const STEP_PAUSE: Duration = Duration::from_millis(250);

/// Runs until the manager is closed.
pub(super) async fn run(manager: Weak<ReplicaManager>) {
    sleep(FIRST_DELAY).await;
    while let Some(manager) = manager.upgrade().filter(|manager| !manager.closed.load(Ordering::Acquire)) {
        let partitions: Vec<_> = manager.all_loaded().iter().map(Arc::downgrade).collect();
        drop(manager);
        for partition in partitions.iter().filter_map(Weak::upgrade) {
            if partition.roles.has_followers() {
                scrub(&partition).await;
            }
        }
        sleep(INTERVAL).await;
    }
}

/// Verifies the partition's log up to the high watermark at the start of the pass.
async fn scrub(partition: &Partition) {
    let log = partition.log();
    let (mut offset, end) = (log.local_start_offset(), partition.high_watermark());
    while offset < end && !partition.roles.is_gone() {
        match log.scrub(offset, STEP_BYTES).await {
            Ok(Some((next, bytes))) if next > offset => {
                offset = next;
                sleep(STEP_PAUSE.mul_f64(bytes as f64 / STEP_BYTES as f64)).await;
            }
            Ok(_) => return,
            Err(error) => {
                tracing::warn!(partition = %log.topic_partition(), offset, %error, "cannot check the rest of the log for damage");
                return;
            }
        }
    }
}
