//! Runs a backend's futures on the calling thread, and watches them for progress.

use crate::error::{Error, Result};
use std::{
    cell::Cell,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    task::{Context, Poll, Wake, Waker},
    thread::{self, Thread},
    time::{Duration, Instant},
};
use tracing::{Dispatch, dispatcher};

/// Time without progress after which a request is reported as stalled (invariant 11).
const STALL: Duration = Duration::from_secs(8);
/// How long a request may continue after its task was asked to stop, so that the task can still abort its uploads.
const GRACE: Duration = Duration::from_secs(5);
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Bytes that the kernel may hold in a socket's send buffer, where their progress is invisible.
const SEND_BUFFER_BYTES: u64 = 4 * 1024 * 1024;
/// The slowest link, in bytes per second, over which that buffer drains without a timeout.
const SLOWEST_LINK: u64 = 32 * 1024;

/// The caller's side of a blocking request. `()` ignores stalls and never cancels.
pub trait Observer {
    /// A request has made no progress for several seconds. It continues until its timeout.
    fn stalled(&self, _message: &str) {}

    /// A request that was reported as stalled makes progress again.
    fn resumed(&self) {}

    /// Whether the caller is stopping. Requests are then not retried, and are abandoned after a few seconds.
    fn cancelled(&self) -> bool {
        false
    }
}

impl Observer for () {}

/// For requests that only remove leftovers: one attempt of a few seconds, so that they never hold up a write.
#[derive(Clone, Copy, Debug)]
pub struct Cleanup;

impl Observer for Cleanup {
    fn cancelled(&self) -> bool {
        true
    }
}

/// The bytes that one request has moved.
#[derive(Debug, Default)]
pub struct Progress {
    /// Bytes that the connection has taken.
    pub sent: AtomicU64,
    /// Bytes of the response.
    pub received: AtomicU64,
}

/// The stall reports of one operation, across its retries.
pub struct Watch<'a> {
    observer: &'a dyn Observer,
    reported: Cell<bool>,
}

impl<'a> Watch<'a> {
    /// Begins an operation that reports to `observer`.
    pub fn new(observer: &'a dyn Observer) -> Self {
        Self { observer, reported: Cell::new(false) }
    }

    /// Withdraws the report of a stall, if there is one.
    pub fn resumed(&self) {
        if self.reported.replace(false) {
            self.observer.resumed();
        }
    }
}

/// How long a request has gone without progress.
#[derive(Debug, PartialEq, Eq)]
enum Silence {
    Normal,
    Stalled,
    TimedOut,
}

/// Classifies an idle period, allowing for the time that `sent` bytes need to leave the send buffer.
fn classify(idle: Duration, sent: u64, timeout: Duration) -> Silence {
    let draining = Duration::from_secs(sent.min(SEND_BUFFER_BYTES) / SLOWEST_LINK);
    if idle >= timeout + draining {
        Silence::TimedOut
    } else if idle >= STALL + draining / 8 {
        Silence::Stalled
    } else {
        Silence::Normal
    }
}

/// One thread that drives the connections and timers of a store.
#[derive(Debug)]
pub struct Runtime {
    tokio: Option<tokio::runtime::Runtime>,
    timeout: Duration,
}

impl Runtime {
    /// `timeout` is the longest time without progress.
    pub fn new(timeout: Duration) -> Result<Self> {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let tokio = builder.worker_threads(1).thread_name("store-io").enable_all().build();
        let tokio =
            tokio.map_err(|cause| Error::config(format!("the store's client can't start its thread: {cause}")))?;
        Ok(Self { tokio: Some(tokio), timeout })
    }

    /// Blocks until `future` is ready, makes no progress for too long, or is cancelled. `peer` names what it waits for.
    pub fn block_on<T>(
        &self,
        peer: &str,
        watch: &Watch<'_>,
        progress: &Progress,
        mut future: Pin<&mut dyn Future<Output = T>>,
    ) -> Result<T> {
        let _entered = self.tokio.as_ref().map(tokio::runtime::Runtime::enter);
        let waker = Waker::from(Arc::new(Unpark(thread::current())));
        let mut context = Context::from_waker(&waker);
        let unreachable = |cause: &str| Error::unreachable(peer, cause);
        let started = Instant::now();
        let (mut moved, mut moved_at, mut stalled) = (0, started, false);
        loop {
            // AWS's SDK logs access key ids, and whole requests with their session tokens (invariant 12).
            let polled = dispatcher::with_default(&Dispatch::none(), || future.as_mut().poll(&mut context));
            if let Poll::Ready(output) = polled {
                return Ok(output);
            }
            let (now, sent) = (Instant::now(), progress.sent.load(Ordering::Relaxed));
            let total = sent + progress.received.load(Ordering::Relaxed);
            if total != moved {
                (moved, moved_at) = (total, now);
                if std::mem::take(&mut stalled) {
                    watch.resumed();
                }
            }
            if now - started >= GRACE && watch.observer.cancelled() {
                return Err(unreachable("no response, and the request was abandoned"));
            }
            match classify(now - moved_at, sent, self.timeout) {
                Silence::TimedOut => return Err(unreachable("no response in time")),
                Silence::Stalled if !stalled => {
                    stalled = true;
                    watch.reported.set(true);
                    watch.observer.stalled(&format!("{peer} does not respond; check it and the network path to it"));
                }
                Silence::Stalled | Silence::Normal => thread::park_timeout(CHECK_INTERVAL),
            }
        }
    }
}

impl Drop for Runtime {
    /// A plain drop would wait for name lookups, and panic on an async thread.
    fn drop(&mut self) {
        if let Some(tokio) = self.tokio.take() {
            tokio.shutdown_background();
        }
    }
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{future, pin::pin};

    #[test]
    fn a_large_body_gets_time_to_leave_the_send_buffer() {
        let after = |seconds, sent| classify(Duration::from_secs(seconds), sent, Duration::from_secs(60));
        assert_eq!([7, 8, 60].map(|idle| after(idle, 100)), [Silence::Normal, Silence::Stalled, Silence::TimedOut]);
        let large = [23, 100, 188].map(|idle| after(idle, 1 << 30));
        assert_eq!(large, [Silence::Normal, Silence::Stalled, Silence::TimedOut]);
    }

    #[test]
    fn only_time_without_progress_counts() {
        let runtime = Runtime::new(Duration::from_millis(150)).unwrap();
        let progress = Progress::default();
        let steady = future::poll_fn(|_| match progress.received.fetch_add(1, Ordering::Relaxed) {
            5.. => Poll::Ready(()),
            _ => Poll::Pending,
        });
        runtime.block_on("store", &Watch::new(&()), &progress, pin!(steady)).unwrap();
        let frozen = runtime.block_on("store", &Watch::new(&()), &progress, pin!(future::pending::<()>()));
        assert_eq!(frozen.unwrap_err().to_string(), "store can't be reached: no response in time");
    }
}
