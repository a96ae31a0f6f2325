//! Asks a broker for a number that grows with each restore of its cluster.
//!
//! Each start of a task that needs it asks again, because a worker may outlive a restore, or join before it has the metadata.

use super::Failure;
use crate::task::exception_class;
use levada_client::{Admin, Transport};
use levada_connector_api::ErrorKind;
use levada_env::time::Duration;
use std::sync::Arc;

const TIMEOUT: Duration = Duration::from_secs(30);

/// A sink must not start without the count, because it might truncate the only copy of records (invariant 20).
pub(super) async fn count(broker: Arc<dyn Transport>) -> Result<u16, Failure> {
    Admin::new(broker, TIMEOUT).recoveries().await.map_err(|error| {
        let class = exception_class(ErrorKind::Retriable);
        Failure { trace: format!("{class}: no broker says whether the cluster was restored: {error}") }
    })
}
