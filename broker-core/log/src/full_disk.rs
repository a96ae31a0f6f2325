//! Applies lowered retention limits at once when the disk is full.

use std::sync::Arc;

use levada_env::IoClass;

use crate::config::LogConfig;
use crate::partition_context::PartitionContext;
use crate::retention::Retention;

/// Runs retention at once if its limits differ from `before` and the disk is full.
pub(super) fn free_space(context: &PartitionContext, retention: &Arc<Retention>, before: &LogConfig) {
    let now = context.config();
    let same = (before.retention_bytes, before.retention_ms) == (now.retention_bytes, now.retention_ms);
    if same || !context.log_dir.is_full() {
        return;
    }
    let (retention, partition) = (Arc::clone(retention), context.name().clone());
    let delete = move || {
        if let Err(error) = retention.delete_old_segments() {
            tracing::warn!(%partition, %error, "no space could be freed on the full disk");
        }
    };
    context.env.disk.submit(IoClass::Maintenance, Box::new(delete));
}
