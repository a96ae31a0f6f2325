//! Runs blocking requests on threads of their own, so that a hung store holds neither a disk thread nor the shutdown of
//! the runtime.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::{Semaphore, oneshot};

use crate::store::{StoreError, StoreFuture};

/// A limit on the number of threads that run requests.
#[derive(Debug, Clone)]
pub struct BlockingPool(Arc<Semaphore>);

/// Shows a running request whether its caller has stopped waiting.
#[derive(Debug, Clone, Default)]
pub struct Abandoned(Arc<AtomicBool>);

impl Abandoned {
    /// Whether the request's result is no longer needed.
    pub fn is_set(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

struct SetOnDrop(Abandoned);

impl Drop for SetOnDrop {
    fn drop(&mut self) {
        self.0.0.store(true, Ordering::Relaxed);
    }
}

impl BlockingPool {
    /// A pool of at most `threads` threads.
    pub fn new(threads: usize) -> Self {
        Self(Arc::new(Semaphore::new(threads)))
    }

    /// Runs `request` once a thread is free. An abandoned request counts against the limit until it returns.
    pub fn run<T: Send + 'static>(
        &self,
        request: impl FnOnce(&Abandoned) -> Result<T, StoreError> + Send + 'static,
    ) -> StoreFuture<T> {
        let threads = Arc::clone(&self.0);
        Box::pin(async move {
            let permit = threads.acquire_owned().await.map_err(StoreError::failed)?;
            let (sender, result) = oneshot::channel();
            let abandoned = Abandoned::default();
            let _waiting = SetOnDrop(abandoned.clone());
            let body = move || {
                let _permit = permit;
                let _ = sender.send(request(&abandoned));
            };
            levada_env::thread::spawn("levada-store", body).map_err(StoreError::failed)?;
            result.await.map_err(StoreError::failed)?
        })
    }
}
