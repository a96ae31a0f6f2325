//! What workers send each other through JoinGroup and SyncGroup, as JSON. Readers skip fields that they do not know.

use crate::herder::TaskSet;
use serde::{Deserialize, Serialize};

/// The group's protocol type, as with Apache Connect.
pub(super) const PROTOCOL_TYPE: &str = "connect";
/// Apache Kafka's workers do not offer this protocol, so the coordinator never admits them and Levada's workers to the
/// same group.
pub(super) const PROTOCOL: &str = "levada";

/// The metadata that a worker sends when it joins.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Claim {
    /// `host:port` of its REST interface.
    pub worker_id: String,
    /// The generation of its last plan. The coordinator starts a rebalance only for a claim that differs from the
    /// previous one.
    pub generation: i32,
    /// The tasks that the last plan assigned to it.
    pub running: TaskSet,
    /// Revoked tasks that it has not stopped yet.
    pub stopping: TaskSet,
    /// Whether it still waits for its share of the tasks.
    pub is_new: bool,
    /// The level of the formats that it knows. Earlier releases omit it.
    #[serde(default)]
    pub format_level: u32,
}
