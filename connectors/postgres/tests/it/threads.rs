//! Runs more tests at once than the machine has cores. Many tests here only wait for a time-out of the server or the connector,
//! and each of them would otherwise keep a core idle: on two cores the suite takes twice as long without this.
//! `RUST_TEST_THREADS` and `--test-threads` still decide where they are given.

use std::{env, num::NonZero, thread};

const THREADS: &str = "RUST_TEST_THREADS";
/// Tests that run beyond one for each core.
const WAITING: usize = 4;

/// Cargo has no such setting for a single crate, and the harness reads the variable first thing in its `main`.
#[used]
#[unsafe(link_section = ".init_array")]
static BEFORE_MAIN: extern "C" fn() = choose;

extern "C" fn choose() {
    if env::var_os(THREADS).is_none() {
        let cores = thread::available_parallelism().map_or(1, NonZero::get);
        // SAFETY: before `main` the process has no other thread that could read the environment.
        unsafe { env::set_var(THREADS, (cores + WAITING).to_string()) };
    }
}
