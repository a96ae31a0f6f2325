//! The node's side of one child: starts it, serves its requests, and kills it when it exceeds a limit.
//!
//! Two threads belong to a child. One spawns, watches and reaps it; the kernel kills the child if that thread ends, and so when the
//! node dies. The other reads its frames.

mod calls;
mod cause;
mod dispatch;
mod output;
mod process;
mod watch;

pub(crate) use calls::{Cancellation, Watched};
pub(crate) use output::log_level;
pub(crate) use process::{Listener, Process};
pub(crate) use watch::start;
