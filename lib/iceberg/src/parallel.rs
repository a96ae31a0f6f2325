//! Runs independent jobs on several threads, to hide the latency of a store or to use more cores.

use parking_lot::Mutex;
use std::{
    num::NonZero,
    sync::{
        LazyLock,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    thread,
};

/// The number of small requests that are in flight at a time.
pub const REQUESTS: usize = 32;

/// The threads of all calls together. Calls are nested, so their widths would multiply (invariant 9).
const MAX_HELPERS: usize = 128;
static HELPERS: AtomicUsize = AtomicUsize::new(0);

/// The permission for one thread.
struct Helper;

impl Helper {
    fn reserve() -> Option<Self> {
        let add = |count| (count < MAX_HELPERS).then_some(count + 1);
        HELPERS.fetch_update(Ordering::Relaxed, Ordering::Relaxed, add).ok().map(|_| Self)
    }
}

impl Drop for Helper {
    fn drop(&mut self) {
        HELPERS.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The number of threads for jobs that need much CPU time and memory.
pub fn cores() -> usize {
    static CORES: LazyLock<usize> = LazyLock::new(|| thread::available_parallelism().map_or(1, NonZero::get).min(4));
    *CORES
}

/// Runs `work` for each item on at most `width` threads, of which the caller's is one. No job starts after a failure.
///
/// Returns the results of the jobs that succeeded, in the order of their items, and the first error.
pub fn run<T: Send, R: Send, E: Send>(
    items: impl IntoIterator<Item = T>,
    width: usize,
    work: impl Fn(T) -> Result<R, E> + Sync,
) -> (Vec<R>, Result<(), E>) {
    let items = Vec::from_iter(items);
    let helpers = width.min(items.len()).saturating_sub(1);
    let (queue, done) = (Mutex::new(items.into_iter().enumerate()), Mutex::new(Vec::new()));
    let has_failed = AtomicBool::new(false);
    let next = || queue.lock().next().filter(|_| !has_failed.load(Ordering::Relaxed));
    let drain = |first: Option<(usize, T)>| {
        for (index, item) in first.into_iter().chain(std::iter::from_fn(next)) {
            let result = work(item);
            has_failed.fetch_or(result.is_err(), Ordering::Relaxed);
            done.lock().push((index, result));
        }
    };
    thread::scope(|scope| {
        let first = next();
        for helper in std::iter::from_fn(Helper::reserve).take(helpers) {
            let drain = &drain;
            // If no thread can be started, the others do its share.
            let _ = thread::Builder::new().name("iceberg-io".to_owned()).spawn_scoped(scope, move || {
                drain(None);
                drop(helper);
            });
        }
        drain(first);
    });
    let mut done = done.into_inner();
    done.sort_unstable_by_key(|(index, _)| *index);
    let (mut results, mut outcome) = (Vec::with_capacity(done.len()), Ok(()));
    for (_, result) in done {
        match result {
            Ok(result) => results.push(result),
            Err(error) => outcome = outcome.and(Err(error)),
        }
    }
    (results, outcome)
}

/// Like [`run`], for jobs whose results need no cleanup after a failure.
pub fn try_map<T: Send, R: Send, E: Send>(
    items: impl IntoIterator<Item = T>,
    width: usize,
    work: impl Fn(T) -> Result<R, E> + Sync,
) -> Result<Vec<R>, E> {
    let (results, outcome) = run(items, width, work);
    outcome.map(|()| results)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Barrier;

    #[test]
    fn jobs_overlap_and_keep_their_order() {
        let barrier = Barrier::new(4);
        let doubled = try_map(0..8, 4, |number| {
            barrier.wait();
            Ok::<_, ()>(number * 2)
        });
        assert_eq!(doubled, Ok(vec![0, 2, 4, 6, 8, 10, 12, 14]));
    }

    #[test]
    fn a_failure_ends_the_work_and_keeps_the_results() {
        assert_eq!(run(0..9, 1, |number| if number == 2 { Err(number) } else { Ok(number) }), (vec![0, 1], Err(2)));
    }
}
