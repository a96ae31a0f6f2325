//! Watches the slot, the publication and the server's health in a separate session. It keeps running while the queue is
//! full and during a snapshot.

mod keyless;
mod liveness;
mod locks;
mod new_tables;
mod slot_gauges;
mod watch;

pub(crate) use watch::{conclude, drop_slot, examine, watch};
