//! The Kafka APIs: one file per key, each a function from request to answer. The server and in-process callers come in
//! through [`begin`].

mod acls;
mod alter_client_quotas;
mod alter_configs;
mod alter_user_scram_credentials;
mod api_versions;
mod config_change;
mod config_view;
pub(crate) mod context;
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
mod response_errors;
mod response_memory;
mod services;
#[cfg(test)]
mod tests;
mod throttle;
mod topic_creation;
#[cfg(test)]
mod transaction_tests;
mod transactions;

pub(crate) use context::{Cancellation, RequestContext};
pub(crate) use coordinator_topic::{CoordinatorTopic, OffsetsListener, TopicNames, TransactionsListener};
pub(crate) use dispatch::begin;
pub(crate) use dispatch::{Answer, Begun, may_overlap, may_wait};
pub(crate) use fetch::{FetchSessionCache, FileRecords};
pub(crate) use metrics::Metrics;
pub(crate) use peers::Peers;
pub(crate) use response_memory::{HeldMemory, ResponseMemory};
pub(crate) use services::Services;
pub(crate) use throttle::Mute;
pub(crate) use topic_creation::TopicCreator;
pub(crate) use transactions::markers::Leaders;
pub(crate) use transactions::markers::PartitionMarkers;
