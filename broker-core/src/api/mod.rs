//! The Kafka APIs: one file per key, each a function from request to answer. The server and in-process callers come in
//! through [`begin`].

mod acls;
mod alter_client_quotas;
mod alter_configs;
mod alter_user_scram_credentials;
mod answer_memory;
mod api_versions;
mod config_change;
mod config_view;
pub mod context;
mod coordinator_topic;
mod create_acls;
mod create_partitions;
mod create_topics;
mod delete_acls;
mod delete_records;
mod delete_topics;
mod describe_acls;
mod describe_client_quotas;
mod describe_cluster;
mod describe_configs;
mod describe_log_dirs;
mod describe_quorum;
mod describe_topic_partitions;
mod describe_user_scram_credentials;
mod dispatch;
mod elect_leaders;
mod envelope;
mod error_map;
mod fetch;
mod find_coordinator;
mod groups;
mod incremental_alter_configs;
mod init_producer_id;
mod limits;
mod list_config_resources;
mod list_offsets;
mod metadata;
mod metrics;
mod new_leader;
mod offset_for_leader_epoch;
mod peers;
#[cfg(test)]
mod permission_tests;
mod produce;
mod reassignments;
#[cfg(test)]
mod replication_tests;
mod services;
#[cfg(test)]
mod tests;
mod throttle;
mod topic_creation;
#[cfg(test)]
mod transaction_tests;
mod transactions;

pub use answer_memory::{AnswerMemory, HeldMemory};
pub use context::{Cancellation, RequestContext, WaitEnded};
pub(crate) use coordinator_topic::{CoordinatorTopic, OffsetsListener, TopicNames, TransactionsListener};
pub use dispatch::{Answer, Begun, begin, may_overlap, may_wait};
pub use fetch::{FetchSessionCache, FileRecords};
pub use metrics::{Counter, Metrics};
pub use peers::Peers;
pub use services::Services;
pub use throttle::Mute;
pub use topic_creation::TopicCreator;
pub(crate) use transactions::markers::Leaders;
pub use transactions::markers::PartitionMarkers;
