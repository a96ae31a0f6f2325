//! Runs blocking requests on threads of their own, so that a hung store holds neither a disk thread nor the shutdown of
//! the runtime.

use std::sync::Arc;

use tokio::sync::{Semaphore, oneshot};

use crate::store::{StoreError, StoreFuture};

/// A limit on the number of threads that run requests.
#[derive(Debug, Clone)]
pub struct BlockingPool(Arc<Semaphore>);

impl BlockingPool {
    /// A pool of at most `threads` threads.
    pub fn new(threads: usize) -> Self {
        Self(Arc::new(Semaphore::new(threads)))
    }

    /// Runs `request` once a thread is free. Its argument returns whether the caller has stopped waiting. Such a
    /// request counts against the limit until it returns.
    pub fn run<T: Send + 'static>(
        &self,
        request: impl FnOnce(&dyn Fn() -> bool) -> Result<T, StoreError> + Send + 'static,
    ) -> StoreFuture<T> {
        let threads = Arc::clone(&self.0);
        Box::pin(async move {
            let permit = threads.acquire_owned().await.map_err(StoreError::failed)?;
            let (sender, result) = oneshot::channel();
            let body = move || {
                let _permit = permit;
                let response = request(&|| sender.is_closed());
                let _ = sender.send(response);
            };
            levada_env::thread::spawn("levada-store", body).map_err(StoreError::failed)?;
            result.await.map_err(StoreError::failed)?
        })
    }
}
