//! The async runtime that `openraft` runs on: tokio's, with random numbers that a simulation can seed.
//!
//! On a paused clock with seeded numbers a run is the same each time.

use std::cell::RefCell;
use std::future::Future;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use levada_env::Rng;
use levada_env::time::Duration;
use openraft::{AsyncRuntime, OptionalSend, TokioInstant, impls::TokioRuntime};

thread_local! {
    static SEEDED: RefCell<Option<Arc<dyn Rng>>> = const { RefCell::new(None) };
}

/// Until it is dropped, elections on this thread use a seeded random source.
#[cfg(test)]
pub(crate) struct SeedGuard(());

#[cfg(test)]
impl SeedGuard {
    /// Use `rng` on this thread.
    pub(crate) fn new(rng: Arc<dyn Rng>) -> Self {
        SEEDED.with_borrow_mut(|seeded| *seeded = Some(rng));
        Self(())
    }
}

#[cfg(test)]
impl Drop for SeedGuard {
    fn drop(&mut self) {
        SEEDED.with_borrow_mut(|seeded| *seeded = None);
    }
}

/// Random numbers of this thread.
#[derive(Debug)]
pub struct ThreadRng;

impl rand_core::RngCore for ThreadRng {
    fn next_u32(&mut self) -> u32 {
        (self.next_u64() >> 32) as u32
    }

    fn next_u64(&mut self) -> u64 {
        // Tokio seeds its own random choices from this source too, so the cluster simulation controls both.
        let unseeded = || RandomState::new().hash_one(0u8);
        SEEDED.with_borrow(|seeded| seeded.as_ref().map_or_else(unseeded, |rng| rng.next_u64()))
    }

    fn fill_bytes(&mut self, out: &mut [u8]) {
        for chunk in out.chunks_mut(8) {
            let bytes = self.next_u64().to_le_bytes();
            chunk.iter_mut().zip(bytes).for_each(|(to, from)| *to = from);
        }
    }

    fn try_fill_bytes(&mut self, out: &mut [u8]) -> Result<(), rand_core::Error> {
        self.fill_bytes(out);
        Ok(())
    }
}

/// Tokio's runtime, with a random source that can be seeded.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Runtime;

impl AsyncRuntime for Runtime {
    type JoinError = <TokioRuntime as AsyncRuntime>::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::JoinHandle<T>;
    type Sleep = <TokioRuntime as AsyncRuntime>::Sleep;
    type Instant = TokioInstant;
    type TimeoutError = <TokioRuntime as AsyncRuntime>::TimeoutError;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = <TokioRuntime as AsyncRuntime>::Timeout<R, T>;
    type ThreadLocalRng = ThreadRng;
    type OneshotSender<T: OptionalSend> = <TokioRuntime as AsyncRuntime>::OneshotSender<T>;
    type OneshotReceiver<T: OptionalSend> = <TokioRuntime as AsyncRuntime>::OneshotReceiver<T>;
    type OneshotReceiverError = <TokioRuntime as AsyncRuntime>::OneshotReceiverError;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        TokioRuntime::spawn(future)
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        TokioRuntime::sleep(duration)
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        TokioRuntime::sleep_until(deadline)
    }

    /// `openraft` limits its calls to one heartbeat interval. That limit is lifted here, because each call has its own,
    /// which depends on its size and on the measured latency.
    fn timeout<R, F: Future<Output = R> + OptionalSend>(duration: Duration, future: F) -> Self::Timeout<R, F> {
        TokioRuntime::timeout(duration.max(Duration::from_secs(3600)), future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(deadline: Self::Instant, future: F) -> Self::Timeout<R, F> {
        TokioRuntime::timeout_at(deadline, future)
    }

    fn is_panic(join_error: &Self::JoinError) -> bool {
        TokioRuntime::is_panic(join_error)
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        ThreadRng
    }

    fn oneshot<T>() -> (Self::OneshotSender<T>, Self::OneshotReceiver<T>)
    where
        T: OptionalSend,
    {
        TokioRuntime::oneshot()
    }
}
