//! Knows how the herder's connectors are doing. [`crate::pass`] drives it: each pass takes one [`observation`], and starts the
//! [`job`]s that are due.
//!
//! | Folder | Its files | They wait for |
//! |---|---|---|
//! | [`observe`] | ask for positions, profiles, tables, advice, slots and paths | servers, plugins and disks |
//! | [`state`] | remember the responses | nothing |
//! | [`decide`] | derive reports, facts and health from that state | nothing |
//! | [`publish`] | write notes for other workers, and the log | the status topic |
//! | [`act`] | restart a connector with a new secret, hold or trim records, and delete retired notes | config providers and the broker |
//!
//! [`verification`] and [`late_rules`] each keep all steps of one feature together.
//!
//! # One case
//! A sink is paused, and a retention that the user has set deletes records that it has not read.
//!
//! 1. A pass finds `observe/sink_positions.rs` due, and starts it. The job asks the broker for the offsets of the sink's group.
//! 2. The response replaces the sink's entry in `state/positions.rs`. After a timeout, the earlier one stays.
//! 3. Someone asks for the sink's health. `decide/facts.rs` gathers the evidence, in which a committed offset now lies before the
//!    start of its partition. `decide/evidence.rs` turns that into a report, and `decide/health.rs` adds the remedies.
//! 4. A later pass starts `publish/health_log.rs`, which asks the same question, and logs the new report.
//!
//! Every worker polls the positions itself. What only a task knows reaches the others through `publish/shared_health.rs`, and
//! joins their evidence in step 3.

mod act;
mod decide;
pub(crate) mod job;
pub(crate) mod late_rules;
mod observation;
mod observe;
mod publish;
mod state;
mod verification;

/// The jobs of this module, for the pass.
pub(crate) mod jobs {
    pub(crate) use super::{
        act::{holding::Holding, retirement::Retirement, rotation::Rotation, trimming::DiskWatch},
        late_rules::LateRuleRecords,
        observe::{
            advice::Advice, deleted_topics::DeletedTopics, foreign_tables::ForeignTables, local_paths::LocalPaths,
            profiling::Profiling, sink_positions::PositionPoll, slot_watch::SlotWatch, unerased_copies::UnerasedCopies,
        },
        publish::{
            health_log::HealthLog,
            shared_health::SharedHealth,
            unfilled_columns::{RenamedColumns, UnfilledColumns},
        },
        verification::VerificationSchedule,
    };
}

pub(crate) use act::readers::Reader;
pub use act::trimming::{DiskUsage, GroupProgress, TrimmedLog, demand_commit};
pub use decide::applications::applications_of;
pub(crate) use decide::applications::downstream_of;
#[cfg(test)]
pub(crate) use decide::evidence::Evidence;
pub(crate) use decide::remedies::cdc_sources;
pub(crate) use observation::WorkerObservation;
pub use observe::local_paths::scan_local_paths;
pub(crate) use observe::pipeline_checks;
pub(crate) use observe::sink_positions::sink_consumer;
pub(crate) use state::{Ages, MAX_RUNS, Runs, SinkPositions, gone_of, is_of};
pub use state::{HeldLog, Monitor, Profiles, RecordHold};
pub(crate) use verification::{INTERVAL_KEY, Services, deliver, reviews, serve_requests};
pub use verification::{VerifyError, verify};
