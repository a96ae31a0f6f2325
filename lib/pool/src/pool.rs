//! The pool's threads, and the decision whether a job runs on them.

use crate::job::{Job, Reservation};
use rayon_core::{ThreadPool, ThreadPoolBuilder};
use std::{
    sync::{
        Arc, OnceLock,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
    time::Duration,
};

/// A smaller job runs inline. It is not worth waking a thread, and a lone change must not wait behind other jobs.
const MIN_JOB_BYTES: usize = 32 << 10;
/// The limit on the jobs that are queued, running, or finished and not joined yet (invariant 9).
const MAX_BYTES: usize = 96 << 20;

static INSTALLED: OnceLock<Pool> = OnceLock::new();

/// Threads for pure jobs.
pub struct Pool {
    size: usize,
    /// They start with the first job, so a node with little traffic has none. `None` if they could not start.
    threads: OnceLock<Option<ThreadPool>>,
    reserved_bytes: Arc<AtomicUsize>,
    delay: Option<Box<dyn Fn() -> Duration + Send + Sync>>,
}

impl Pool {
    /// A pool of `size` threads. With 0, all jobs run inline.
    pub fn new(size: usize) -> Self {
        Self { size, threads: OnceLock::new(), reserved_bytes: Arc::default(), delay: None }
    }

    /// Makes the threads sleep before each job, so that a test can shuffle the order in which jobs end.
    pub fn with_delay(self, delay: impl Fn() -> Duration + Send + Sync + 'static) -> Self {
        Self { delay: Some(Box::new(delay)), ..self }
    }

    /// Makes this the pool of the process. Only the first call has an effect.
    pub fn install(self) {
        INSTALLED.get_or_init(|| self);
    }

    fn spawn<T: Send + 'static>(&self, bytes: usize, work: impl FnOnce() -> T + Send + 'static) -> Job<T> {
        let Some((threads, reservation)) = self.admit(bytes) else { return Job::inline(work) };
        let (job, run) = Job::pooled(reservation, work);
        let delay = self.delay.as_ref().map(|delay| delay());

        threads.spawn(move || {
            if let Some(delay) = delay {
                thread::sleep(delay);
            }
            run();
        });
        job
    }

    /// A full pool makes nobody wait for room, because a stalled task may hold its results for any time.
    fn admit(&self, bytes: usize) -> Option<(&ThreadPool, Reservation)> {
        if self.size == 0 || bytes < MIN_JOB_BYTES {
            return None;
        }

        let reservation = Reservation::new(&self.reserved_bytes, bytes, MAX_BYTES)?;
        let threads = self.threads.get_or_init(|| {
            let builder = ThreadPoolBuilder::new().num_threads(self.size).thread_name(|index| format!("pool-{index}"));
            builder
                .build()
                .inspect_err(|error| tracing::warn!(%error, "the pool cannot start; its jobs run inline"))
                .ok()
        });
        Some((threads.as_ref()?, reservation))
    }
}

/// Starts a pure job whose input or result has about this many `bytes`.
pub fn spawn<T: Send + 'static>(bytes: usize, work: impl FnOnce() -> T + Send + 'static) -> Job<T> {
    match INSTALLED.get() {
        Some(pool) => pool.spawn(bytes, work),
        None => Job::inline(work),
    }
}

/// The size of the process's pool, which is 0 if all jobs run inline.
pub fn threads() -> usize {
    INSTALLED.get().map_or(0, |pool| pool.size)
}

/// Makes each started thread call `action`, unless the pool has jobs. It does not wait for them.
pub fn broadcast_if_idle(action: fn()) {
    if let Some(pool) = INSTALLED.get()
        && let Some(Some(threads)) = pool.threads.get()
        && pool.reserved_bytes.load(Ordering::Relaxed) == 0
    {
        threads.spawn_broadcast(move |_| action());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{
        panic::{AssertUnwindSafe, catch_unwind},
        sync::Barrier,
    };

    fn runs_inline(pool: &Pool, bytes: usize) -> bool {
        pool.spawn(bytes, || thread::current().id()).join() == thread::current().id()
    }

    #[test]
    fn as_many_jobs_run_at_once_as_there_are_threads() {
        let pool = Pool::new(4);
        let barrier = Arc::new(Barrier::new(5));
        let jobs = [0, 1, 2, 3].map(|number| {
            let barrier = Arc::clone(&barrier);
            pool.spawn(MIN_JOB_BYTES, move || {
                barrier.wait();
                number
            })
        });
        assert!(jobs.iter().all(Job::is_pending));
        assert!(runs_inline(&pool, MIN_JOB_BYTES - 1), "a small job waits for no other");

        barrier.wait();
        assert_eq!(jobs.map(Job::join), [0, 1, 2, 3]);
    }

    #[test]
    fn a_result_counts_against_the_limit_until_it_is_dropped() {
        let pool = Pool::new(1);
        let held = pool.spawn(MAX_BYTES / 2, || ());
        assert!(!runs_inline(&pool, MIN_JOB_BYTES));
        assert!(runs_inline(&pool, MAX_BYTES / 2 + 1));

        drop(held);
        assert!(!runs_inline(&pool, MAX_BYTES / 2 + 1));
    }

    #[test]
    fn without_threads_all_jobs_run_inline() {
        assert!(runs_inline(&Pool::new(0), MIN_JOB_BYTES));
    }

    #[test]
    fn a_panic_reaches_only_the_owner_of_its_job() {
        let pool = Pool::new(1);
        let job: Job<()> = pool.spawn(MIN_JOB_BYTES, || panic!("a bug"));

        let panic = catch_unwind(AssertUnwindSafe(|| job.join())).unwrap_err();
        assert_eq!(panic.downcast_ref(), Some(&"a bug"));
        assert!(!runs_inline(&pool, MIN_JOB_BYTES));
    }
}
