//! Watches the slot, the publication and the server's health in a separate session. It keeps running while the queue is
//! full and during a snapshot.

mod exceptions;
mod hold;
mod liveness;
mod locks;
mod moves;
mod new_tables;
mod peers;
mod probe;
mod provider_tables;
mod set_up;
mod tables;
mod timeline;
mod watch;

pub(crate) use hold::prepare_hold;
pub(crate) use set_up::examine;
pub(crate) use watch::{drop_slot, watch};
