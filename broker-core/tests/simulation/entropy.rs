//! Seeds the randomness that does not come from `levada-env`: the order of hash maps, and tokio's choices in `select!` and among waiters.
//!
//! Both derive from the keys of `RandomState`, which the standard library reads once per thread through the weak symbol `getrandom`. This
//! test binary defines that symbol. Tokio also mixes in a process-wide counter, which is why each seed needs a new process.

use std::ffi::{c_uint, c_void};
use std::sync::OnceLock;

use levada_env::{Rng, SeededRng, SystemRng};

const STACK_BYTES: usize = 32 << 20;

static SEEDED: OnceLock<SeededRng> = OnceLock::new();

/// Runs `work` on a new thread whose hash keys follow from `seed`. Call it once in a process.
pub(crate) fn with_seed(seed: u64, work: impl FnOnce() + Send + 'static) {
    SEEDED.set(SeededRng::new(seed)).unwrap();
    levada_env::thread::spawn_with_stack("simulation", STACK_BYTES, work).unwrap().join().unwrap();
}

/// # Safety
/// `buffer` must be valid for writes of `length` bytes, as for the C library's function.
#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(buffer: *mut c_void, length: usize, _flags: c_uint) -> isize {
    let mut bytes = vec![0; length];
    match SEEDED.get() {
        Some(seeded) => seeded.fill(&mut bytes),
        // `SystemRng` makes the system call directly, so it does not recurse into this function.
        None => SystemRng.fill(&mut bytes),
    }
    if length > 0 {
        // SAFETY: the caller guarantees that `buffer` is valid, and `bytes` is another allocation of the same length.
        unsafe { std::ptr::copy_nonoverlapping(bytes.as_ptr(), buffer.cast(), length) };
    }
    length as isize
}
