//! The source against real MariaDB and MySQL servers, which the tests start themselves. MySQL's tests are `#[ignore]`d.

mod events;
mod footprint;
mod gaps;
mod mirror;
mod preset;
mod redaction;
mod run;
mod server;
mod signals;
mod snapshot;
mod transactions;
mod traps;
