//! One thread pool for the pure jobs of a process, such as compression and decoding.
//!
//! A [`Job`] owns its input and has no effect besides its result. Its owner keeps its jobs in a queue, and takes their
//! results in that order. So offsets, sequence numbers and file boundaries never depend on which job ends first.
//!
//! A job must not wait for I/O or for another job, and must not call a plugin (invariant 10).
//!
//! A job runs inline, when its result is taken, if it is small, if the pool is full, or if the process has not
//! [installed](Pool::install) a pool. Only a node does that.
//!
//! ```
//! let jobs = [1, 2, 3].map(|number| levada_pool::spawn(1 << 20, move || number * 2));
//! assert_eq!(jobs.map(levada_pool::Job::join), [2, 4, 6]);
//! ```

mod chunks;
mod job;
mod pool;

pub use chunks::chunks;
pub use job::Job;
pub use pool::{Pool, broadcast_if_idle, spawn, threads};
