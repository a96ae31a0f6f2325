//! The jobs that remedy a problem themselves: they restart a connector whose secret has changed, hold the records that
//! sinks need, free a full disk, and delete retired status records. The repairs of tables are in
//! [`crate::repair`].

pub(super) mod holding;
pub(super) mod readers;
pub(super) mod retirement;
pub(super) mod rotation;
pub(super) mod trimming;
