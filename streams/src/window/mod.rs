//! Windows: which ones a record belongs to, when they close, and how a windowed key is written.
//!
//! All of it is arithmetic on timestamps in milliseconds since 1970. As in Kafka Streams, the grace period has no
//! default: use `of_size_and_grace` or `of_size_with_no_grace`.

mod emit;
mod join;
mod session;
mod sliding;
mod time;
mod windowed;

pub use emit::{BufferConfig, EmitStrategy, Suppressed};
pub use join::JoinWindows;
pub use session::SessionWindows;
pub use sliding::SlidingWindows;
pub use time::TimeWindows;
pub use windowed::{SessionWindow, TimeWindow, Window, Windowed};

pub(crate) use emit::WhenFull;

use crate::error::TopologyError;
use std::time::Duration;

/// Converts to whole milliseconds, saturating at `i64::MAX`.
pub(crate) fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}

/// An error unless `value` is above zero.
fn positive(what: &'static str, value: i64) -> Result<(), TopologyError> {
    let fix = "use one millisecond or more";
    if value > 0 { Ok(()) } else { Err(TopologyError::InvalidWindow { what, value, mend: fix }) }
}
