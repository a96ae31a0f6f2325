//! Source offsets. They have Debezium's keys, so that each connector can resume from the other's offset, and a few keys
//! of Levada's.
//!
//! Levada's keys record which server and publication the position belongs to (`levada_system`, `levada_timeline`,
//! `levada_started`, `levada_standby_started`, `levada_publication`), which commit its WAL must have (`levada_last_change`),
//! which tables were published (`levada_published`), the progress of snapshots
//! (`levada_snapshot`, `levada_incremental`, `levada_resync`, `levada_loaded`, `levada_denied`), and which upcoming changes the initial
//! snapshot already contains (`levada_covered`). A mirror adds `levada_mirror`. Debezium ignores unknown keys.
//!
//! This is the stored form. The reader's `Ledger` builds it, and resumes from it.

mod loaded;
mod log;
mod pages;
mod position;

pub(crate) use levada_connector_debezium::offset::{Incremental, Resync, histories, history_partition, partition};
pub(crate) use loaded::{Load, Loaded};
pub(crate) use log::Resume;
pub(crate) use log::{LogPosition, Sent};
pub(crate) use pages::{END_PAGE, PageProgress};
pub(crate) use position::{Covered, Current, DeniedRead, MirrorProgress, Position, Progress};
