//! The worker's internal topics: connector configs, source offsets, statuses.
//!
//! The topics are the source of truth, and the state in memory is a replay of them. They are created on first use, are
//! compacted, and hold records in Kafka Connect's formats, apart from the offsets that `offset_delta` shortens.

mod comparisons;
mod config_history;
mod config_state;
mod config_store;
mod fenced_writer;
mod former_defaults;
mod membership;
pub(crate) mod migrations;
mod name_claims;
mod offset_delta;
mod offset_numbers;
mod offset_store;
mod position_form;
pub(crate) mod record;
mod report_store;
mod retired_records;
mod reviews;
mod served;
mod status_record_map;
mod status_record_store;
mod status_records;
mod status_state;
mod status_store;
mod stored;
mod stored_report;
mod table_cache;
mod topic;
mod topic_claims;
mod topic_fence;
mod unfilled_tables;
mod verification;
mod write_lease;

pub use comparisons::ComparisonBody;
pub use comparisons::ComparisonMessage;
pub use config_history::ConfigVersion;
pub use config_state::ConfigMark;
pub(crate) use config_state::{ConfigChange, ConfigState, ConnectorEntry};
pub(crate) use config_store::ConfigStore;
pub use former_defaults::{FormerDefault, FormerDefaults};
pub(crate) use membership::OwnerCheck;
pub(crate) use offset_delta::{DeltaEncoder, DeltaForm, EncodedOffsets, base_owner};
pub use offset_store::OffsetStore;
pub(crate) use offset_store::REDACTION_KEY;
pub use position_form::{decode_position, encode_positions};
pub use record::TargetState;
pub use report_store::ReportStore;
pub use served::{FailingTable, ServedMoments, ServedTable, StepStatus};
pub use status_record_store::StatusRecordStore;
pub(crate) use status_records::{ClaimState, NameClaim, Resend, RowClaim, WaitingTable};
pub use status_records::{CutoverCheck, Remains, TaskRecord, TaskRequest, TaskRun, TopicClaim};
pub use status_state::StatusKey;
pub(crate) use status_state::StatusState;
pub use status_state::{ConnectorStatus, State, Status};
pub use status_store::StatusStore;
pub use stored::{StoredConnector, highest_schema_id};
pub(crate) use stored_report::StoredReport;
pub(crate) use topic::InternalTopic;
pub use topic::TopicSpec;
pub use topic_claims::{TopicClaims, TopicConflict, TopicUse};
pub use topic_fence::{ClosedTopics, Closure, TopicFence};
pub use verification::{Flaw, LastVerification, RejectedRepair, VerifiedTable};
pub(crate) use write_lease::{WriteLease, WriteMode, fence_producer};
