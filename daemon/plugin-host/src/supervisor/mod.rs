//! The node's side of one child: starts it, serves its requests, and kills it when it exceeds a limit.
//!
//! Each child has two threads in the node. One thread spawns, monitors and reaps the child. The kernel kills the child
//! if that thread ends, which includes the death of the node. The other thread reads the child's frames.

mod calls;
mod cause;
mod dispatch;
mod output;
mod process;
mod watch;

pub(crate) use calls::{Cancellation, Watched};
pub(crate) use output::log_level;
pub(crate) use process::{Listener, Process};
pub use watch::running_jvms;
pub(crate) use watch::start;
