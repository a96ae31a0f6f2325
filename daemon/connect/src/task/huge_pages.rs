//! Turns transparent huge pages off once the process runs many tasks.
//!
//! The allocator gives each thread its own pages, and an idle task uses little of them. A huge page makes the unused
//! parts resident too, so 1,000 idle tasks take three times as much memory. The allocator does not request huge pages,
//! but a kernel with the setting `always` uses them anyway.

use std::sync::atomic::{AtomicUsize, Ordering};

/// The number of task threads at which memory matters more than page faults.
const MANY: usize = 64;

static THREADS: AtomicUsize = AtomicUsize::new(0);

/// Counts a task's thread while it lives.
pub(super) struct CountedThread(());

impl CountedThread {
    pub(super) fn new() -> Self {
        if THREADS.fetch_add(1, Ordering::Relaxed) == MANY {
            turn_off();
        }
        Self(())
    }
}

impl Drop for CountedThread {
    fn drop(&mut self) {
        THREADS.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(target_os = "linux")]
fn turn_off() {
    use std::ffi::{c_int, c_ulong};
    const PR_SET_THP_DISABLE: c_int = 41;
    unsafe extern "C" {
        fn prctl(option: c_int, ...) -> c_int;
    }
    let (on, unused): (c_ulong, c_ulong) = (1, 0);
    // SAFETY: this option takes four integers and no pointer. A failure only costs memory.
    unsafe { prctl(PR_SET_THP_DISABLE, on, unused, unused, unused) };
}

#[cfg(not(target_os = "linux"))]
fn turn_off() {}
