//! The jobs that write what this worker knows to the status topic, for other workers, or to the log.

pub(super) mod health_log;
pub(super) mod shared_health;
pub(super) mod unfilled_columns;
