//! The shell around the machine: it owns the sockets, the files and the clocks, and decides nothing about events or offsets.
//!
//! [`start`] checks the server and takes the machine's course, [`whole`] reads tables whole, and [`stream`] feeds the machine from
//! the [`link`] and carries out its wishes.

mod channels;
mod frame_copier;
mod link;
mod signal_file;
mod spill;
mod start;
mod stream;
mod surroundings;
mod throttle;
mod uncommitted;
mod whole;

pub use start::run;
