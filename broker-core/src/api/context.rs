//! A request's caller, deadline and cancellation.

use std::net::SocketAddr;
use std::sync::Arc;

use levada_env::Instant;
use levada_env::time::sleep_until;
use tokio::sync::watch;

use super::mute::Mute;
use super::response_memory::ResponseMemory;
use levada_broker_security::Principal;

/// Accompanies every request, whether it came from a socket or from inside the process. Cheap to clone.
///
/// A handler's future is dropped when its caller disconnects, which also removes it from the lists of delayed produce
/// and fetch requests. So work that must not be left half done (an append, a metadata change) is submitted before the
/// first wait, or spawned. All waits go through [`Self::wait`] or [`Self::before_deadline`].
#[derive(Debug, Clone)]
pub(crate) struct RequestContext {
    /// The authenticated caller.
    pub principal: Principal,
    /// The listener on which the request arrived. Responses contain the addresses for this listener.
    pub listener: Arc<str>,
    /// The `client.id` of the caller.
    pub client_id: Option<Arc<str>>,
    /// The caller's address, or `None` inside this process.
    pub client_address: Option<SocketAddr>,
    /// The version of the request and of its response.
    pub api_version: i16,
    /// The size of the buffer that the request's byte fields are slices of. It is 0 inside this process, where each has
    /// its own.
    pub frame_bytes: usize,
    /// When the caller stops waiting, if the request has a timeout. Set by `begin`.
    pub deadline: Option<Instant>,
    /// Ends long waits when the broker stops.
    pub cancellation: Cancellation,
    /// The budget for memory that responses hold until they are written.
    pub response_memory: ResponseMemory,
    /// Pauses the caller's connection when the caller is over a quota.
    pub mute: Mute,
}

/// Why a wait ended early.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WaitEnded {
    /// The request's deadline has passed.
    Deadline,
    /// The broker is shutting down.
    Cancelled,
}

impl RequestContext {
    /// The context of an in-process caller, which uses the newest version of each request.
    pub(crate) fn in_process(
        listener: Arc<str>,
        client_id: &str,
        api_version: i16,
        cancellation: Cancellation,
    ) -> Self {
        Self {
            principal: Principal::levada(),
            listener,
            client_id: Some(client_id.into()),
            client_address: None,
            api_version,
            frame_bytes: 0,
            deadline: None,
            cancellation,
            response_memory: ResponseMemory::unaccounted(),
            mute: Mute::default(),
        }
    }

    /// Whether the caller is another node of the cluster, or inside this process.
    pub(crate) fn is_node(&self) -> bool {
        self.principal.is_node()
    }

    /// The client id, empty where the client gives none.
    pub(crate) fn client_id(&self) -> &str {
        self.client_id.as_deref().unwrap_or_default()
    }

    /// The caller's host as Kafka shows it in group descriptions: `/127.0.0.1`.
    pub(crate) fn client_host(&self) -> String {
        match self.client_address {
            Some(address) => format!("/{}", address.ip()),
            None => "/127.0.0.1".to_owned(),
        }
    }

    /// Waits for an event that may never occur, until the request's deadline or the broker's shutdown.
    pub(crate) async fn wait<T>(&self, wait: impl Future<Output = T>) -> Result<T, WaitEnded> {
        tokio::select! {
            biased;
            done = wait => Ok(done),
            () = self.cancellation.cancelled() => Err(WaitEnded::Cancelled),
            () = passed(self.deadline) => Err(WaitEnded::Deadline),
        }
    }

    /// Waits until the request's deadline for work that always completes, even during a shutdown.
    pub(crate) async fn before_deadline<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            done = work => Some(done),
            () = passed(self.deadline) => None,
        }
    }
}

async fn passed(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}

/// A signal that the broker is shutting down.
#[derive(Debug, Clone)]
pub(crate) struct Cancellation(watch::Receiver<bool>);

impl Cancellation {
    /// Cancelled once `stopping` is true or its sender is dropped.
    pub(crate) fn new(stopping: watch::Receiver<bool>) -> Self {
        Self(stopping)
    }

    /// Resolves when the broker stops.
    pub(crate) async fn cancelled(&self) {
        // An error means that the sender was dropped, which also counts as a shutdown.
        let _ = self.0.clone().wait_for(|stopping| *stopping).await;
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use levada_env::time::Duration;

    use super::*;

    fn context() -> (watch::Sender<bool>, RequestContext) {
        let (stop, stopping) = watch::channel(false);
        (stop, RequestContext::in_process("L".into(), "c", 0, Cancellation::new(stopping)))
    }

    #[tokio::test(start_paused = true)]
    async fn waits_end_on_completion_deadline_or_shutdown() {
        let (stop, mut ctx) = context();
        assert_eq!(ctx.wait(async { 7 }).await, Ok(7));
        ctx.deadline = Some(Instant::now() + Duration::from_secs(1));
        assert_eq!(ctx.wait(pending::<()>()).await, Err(WaitEnded::Deadline));
        assert_eq!(ctx.before_deadline(pending::<()>()).await, None);
        ctx.deadline = None;
        stop.send_replace(true);
        assert_eq!(ctx.wait(pending::<()>()).await, Err(WaitEnded::Cancelled));
        assert_eq!(ctx.before_deadline(async { 7 }).await, Some(7), "work in flight is finished");
    }

    #[tokio::test]
    async fn a_dropped_sender_cancels() {
        let (stop, ctx) = context();
        drop(stop);
        assert_eq!(ctx.wait(pending::<()>()).await, Err(WaitEnded::Cancelled));
    }
}
