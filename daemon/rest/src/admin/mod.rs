//! Admin operations on topics, records, groups, ACLs, dead letter queues and nodes, with one component for each subject.
//!
//! The `/v1` routes call them on behalf of the web UI and the CLI. They use the Kafka protocol, so any node can serve requests for
//! the whole cluster.

mod acls;
mod assignment;
mod cleanup;
mod cluster;
mod cluster_admin;
mod dead_letters;
mod error;
mod groups;
mod internal_topics;
mod lag_history;
mod records;
mod services;
mod sizes;
mod topics;
mod trimming;
mod usage;

pub use acls::Acl;
pub(crate) use acls::ScramUser;
pub use cluster::{ClusterView, Disk, NodeView, StatusSource};
pub(crate) use dead_letters::{CdcSource, Choice, DeadLetterQuery, KeyOrder, RecordEdit, ResendRequest, queue_of};
pub use dead_letters::{DeadLetterQueues, DeadLetters, Origin, Resend, SnapshotOffer, UnsentCounts};
pub use error::{AdminError, check};
pub use groups::GroupAdmin;
pub(crate) use groups::{GroupEntry, GroupOffset, GroupView, MoveTo, MovedOffset};
pub use internal_topics::InternalTopics;
pub use lag_history::LagHistory;
pub use levada_converters::display::{Format, Part};
pub use records::RecordFilter;
pub(crate) use records::{Cursor, NewRecord, Page, Query, Start, Written};
pub use services::{AdminOptions, AdminServices};
pub use sizes::{Size, Sizes};
pub use topics::{NewTopic, TopicPartition};
pub(crate) use topics::{TopicChange, TopicEntry, TopicView};
pub use trimming::TrimAdmin;

use cluster_admin::ClusterAdmin;
use levada_client::Transport;
use levada_env::time::Duration;
use std::sync::Arc;

/// Timeout of a request to the cluster. It is short because a user is waiting.
const DEADLINE: Duration = Duration::from_secs(10);

/// Creates a transport to the cluster for a `client.id`.
pub type TransportFactory = Arc<dyn Fn(&str) -> Arc<dyn Transport> + Send + Sync>;

type Result<T, E = AdminError> = std::result::Result<T, E>;
