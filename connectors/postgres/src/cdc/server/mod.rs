//! The SQL of the CDC source. Each function queries one thing, and makes no decision about the stream.

mod children;
mod conditions;
mod database;
mod encoding;
mod enrollment;
mod identity_cache;
mod inspect;
mod keyless;
mod opening;
mod part;
mod pruning;
mod published;
mod publishing;
mod reselect;
mod restart;
mod snapshot;
mod stored_columns;
mod target;
mod writers;

pub(crate) use children::report_children;
pub(crate) use conditions::{bare, check_plan};
pub(crate) use database::{Database, LogEnd, flush_log, set_replica_identities};
pub(super) use encoding::{choose_encoding, look_up_characters};
pub(crate) use enrollment::Enrollment;
pub(super) use inspect::inspect_server;
pub(crate) use inspect::{identify, publish, timeline_history};
pub(crate) use keyless::{identify_filtered, identify_keyless};
pub(crate) use opening::{find_table, open_further_part, open_part};
pub(crate) use part::{end_part, read_part, repair_statement, row_source};
pub(crate) use published::{Change, Published};
pub(crate) use publishing::{load_access, mark_restriction};
pub(crate) use reselect::reselect;
pub(crate) use snapshot::{SnapshotSession, estimate, heaps};
pub(crate) use stored_columns::publish_stored_columns;
