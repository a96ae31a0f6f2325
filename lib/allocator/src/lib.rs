//! The allocator of the binary and of Levada's connector libraries, and how it returns free memory to the system.

use levada_env::{memory, thread};
use std::{sync::Once, time::Duration};

pub use mimalloc::MiMalloc as Allocator;

/// How long a library may keep the memory that a burst of records has freed.
const LIBRARY_RELEASE_INTERVAL: Duration = Duration::from_secs(5);

/// Connects [`memory::release_memory`] to [`Allocator`], which the caller has declared as its global allocator.
pub fn install() {
    memory::set_release_memory(|| {
        // SAFETY: these functions take no pointers, and may be called repeatedly on any thread.
        unsafe {
            // A thread that has never allocated would collect nothing.
            libmimalloc_sys::mi_thread_init();
            libmimalloc_sys::mi_collect(true);
        }
    });
}

/// [`install`] for a library. The host's idle threads cannot reach the library's heap, so a thread of its own releases
/// the free memory. Only the first call has an effect.
pub fn install_in_library() {
    static INSTALLED: Once = Once::new();

    INSTALLED.call_once(|| {
        install();

        // Without the thread, the library only keeps its free memory until it is busy again.
        let _ = thread::spawn("release-memory", || {
            loop {
                std::thread::sleep(LIBRARY_RELEASE_INTERVAL);
                memory::release_memory();
            }
        });
    });
}
