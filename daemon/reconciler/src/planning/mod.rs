//! Decides how a table's copies are repaired, or why a user has to decide (invariant 15).
//!
//! **Begin at `planner.rs`.** Its function `plan` has the reasons to ask the user first, and the limits on deletes.
//!
//! For example, a `TRUNCATE` of one partition empties a part of `orders`, and the database logs no row for that:
//!
//! | File | Question | For `orders` in a change log |
//! |---|---|---|
//! | `facts.rs` | What is known of the table and its copies? | A change has removed rows, and the log lacks it. |
//! | `diagnosis.rs` | Which copies are out of date, and which only may be? | The log is out of date. |
//! | `method.rs` | What is the mildest repair that corrects them? | The table has a key, so only the differences are sent. |
//! | `planner.rs` | May the worker do that, and what may it delete? | It may, if every consumer agrees. The change explains any number of deletes. |
//! | `steps.rs` | What has to run? | One comparison that repairs |
//! | `repair_end.rs` | When may the log's readers get the new rows? | Once that comparison has found the log equal |
//! | `wording.rs` | What do users read? | The table "may be out of date until it is compared". |
//!
//! `consumers.rs` gathers the facts, including what a table's consumers allow, and `assessment.rs` combines the results.
//! Only `wording.rs` and `needs_user.rs` have sentences about a decision. `stops.rs` stops a plain copy that a rename or a
//! conversion has left wrong and that is not repaired, and `starvation.rs` finds the consumers that a rename has left behind.
//!
//! # Three kinds of copy
//! | Copy | What it keeps | How it is repaired |
//! |---|---|---|
//! | A mirror's copy | The current rows, by key | The source sends all rows again, and a comparison corrects what remains. |
//! | A change log | Every event | By key if that is possible, and otherwise by a truncation and all rows |
//! | A plain copy, without a preset | The current rows, by key | By key, after a rename or once a comparison has found that it differs |
//!
//! # Invariant 15
//! Every deletion without an event from the source passes a guard.
//!
//! - The worker repairs a change log, or lets its source skip a gap, only if every consumer of the topic allows it. It
//!   repairs a keyed copy outside a mirror only if all consumers are keyed sinks, and deletes there only after a truncation
//!   (`planner.rs`).
//! - A resynchronization or a repair changes nothing if it would remove more rows than its limit allows
//!   (`connectors/shared/table-sync/src/target/guard.rs`). An SQL sink then deletes none at the end of a refill.
//! - After a gap, a suspected restore or a stopped repair, no migration lifts that limit until the copies are found equal
//!   (`connectors/shared/table-sync/src/change/doubts.rs`).
//! - Wherever a preset could truncate a table's topic, only one CDC source writes that topic, and only for one table
//!   (`daemon/connect/src/topic_claims`). A change log gives each name the records of one topic
//!   (`daemon/connect/src/sink_task/record/names.rs`).
//! - A PostgreSQL read returns all rows of its table or fails (`connectors/postgres/src/read_access.rs`). A read whose rows
//!   have failed before is first tried without its truncation.
//! - With `preset=table`, a source deletes only rows that it has sent itself, and waits for the user if it is in doubt
//!   (`connectors/shared/importer/src/versions/state.rs`, `connectors/http/src/source/sync/guard.rs`,
//!   `daemon/connect/src/row_claims/rules.rs`). The transform and the SQL sink check that too
//!   (`daemon/transforms/src/table_rows.rs`, `connectors/shared/jdbc/src/sink/origins.rs`).
//!
//! *Exceptions:* the first copy with `--adopt`, a change log's truncation in a user's resynchronization or when its topic
//! gets another writer, and children in a database with TimescaleDB.

pub(crate) mod application;
mod assessment;
mod changed_table;
pub(crate) mod conditions;
mod consumers;
mod diagnosis;
mod facts;
mod forecast;
mod method;
mod needs_user;
mod planner;
mod repair_end;
mod starvation;
mod steps;
mod stops;
mod unaffected;
mod wording;

pub use assessment::Assessment;
pub use changed_table::{ChangedTable, outdated_copies, outdated_copy_report};
pub use consumers::Readers;
pub(crate) use consumers::{Consumers, ReaderListing};
pub(crate) use facts::Loss;
#[cfg(test)]
pub(crate) use facts::MAX_INCONCLUSIVE;
pub use facts::{CopyFacts, Obstacle, SourceFacts, TableFacts};
pub use forecast::forecast;
pub(crate) use method::MAX_FAILED_REPAIRS;
pub use needs_user::{NeedsUser, TruncationReason, repair_with_limit};
pub use planner::Deletes;
pub(crate) use planner::{Repair, Trigger, audit_deletes, check_resend, limits_logs, plan, request_deletes_any};
pub(crate) use repair_end::repaired_tables;
pub(crate) use starvation::{WrongTopic, starved_consumers, wrong_topics};
pub(crate) use steps::Cause;
pub use steps::{Check, Step};
pub(crate) use stops::stopped_copies;
pub(crate) use unaffected::unaffected_range;
