//! The report of a bucket that does not exist. The worker stores it, so it outlasts a restart, and all tasks of the sink
//! share it.

use crate::kinds::BUCKET_MISSING;
use levada_connector_api::{ConnectorError, Diagnostic, Fix, Remedy};

/// The series of the report, and the part of a task's problems that has it.
pub(super) const BUCKET: &str = "bucket";

/// The cause of a target's error if its bucket does not exist.
#[derive(Debug, thiserror::Error)]
#[error("the bucket does not exist")]
pub struct MissingBucket;

impl MissingBucket {
    pub(super) fn has_caused(error: &ConnectorError) -> bool {
        error.source.as_ref().is_some_and(|cause| cause.is::<Self>())
    }

    pub(super) fn report(root: &str, connector: &str) -> Diagnostic {
        let message = format!(
            "{root} does not exist, so no table is known to be complete. Restore it, or create it again. If it then \
             lacks .levada-target, all tables are written again"
        );
        let restart = Fix::Restart { connector: connector.to_owned() };

        Diagnostic::degraded(message)
            .with_kind(BUCKET_MISSING)
            .with_series(BUCKET)
            .observed(uuid::Uuid::new_v4().simple().to_string())
            .with_remedy(Remedy::fix("Once it exists, the sink resumes by itself. To retry at once, run", restart))
    }
}
