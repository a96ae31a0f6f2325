//! Ends a crash loop: after repeated crashes soon after a start, the node starts with the suspect connectors held (invariant 10).

mod history;
mod watch;

pub(super) use watch::{CrashWatch, DIRECTORY};
