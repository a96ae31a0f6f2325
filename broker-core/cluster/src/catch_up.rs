//! Logs the progress of a node that is far behind the cluster's metadata.

use std::sync::Arc;

use levada_env::time::{Duration, sleep};

use super::lifecycle::Lifecycle;
use super::local_node::LocalNode;
use levada_broker_quorum::raft::CatchUp;

/// Time between two reports. A node that catches up sooner logs nothing.
const INTERVAL: Duration = Duration::from_secs(2);

/// Reports for as long as this node lacks entries that were already committed at the previous check.
pub(super) async fn log_progress(node: Arc<LocalNode>, lifecycle: Arc<Lifecycle>) {
    lifecycle.until_member().await;
    let Some(raft) = node.quorum.raft() else { return };
    let (mut before, mut was_behind) = (None::<CatchUp>, false);
    loop {
        sleep(INTERVAL).await;
        let now = raft.catch_up();
        let behind = now.filter(|now| before.is_some_and(|before| now.applied_entries < before.committed_entries));
        if let Some(progress) = behind {
            tracing::info!("{progress}");
        } else if was_behind {
            tracing::info!("this node has caught up with the cluster's metadata");
        }
        (before, was_behind) = (now, behind.is_some());
    }
}
