//! The pause of a throttled connection.

use std::sync::Arc;

use levada_env::time::Instant;
use parking_lot::Mutex;

/// The time until which a connection reads no requests. Shared by the connection and its requests.
#[derive(Debug, Clone, Default)]
pub(crate) struct Mute(Arc<Mutex<Option<Instant>>>);

impl Mute {
    /// The end of the pause, if there is a pause at the time that `now` returns.
    pub(crate) fn until(&self, now: impl FnOnce() -> Instant) -> Option<Instant> {
        self.0.lock().filter(|until| *until > now())
    }

    pub(super) fn extend_to(&self, end: Instant) {
        let mut until = self.0.lock();
        *until = (*until).max(Some(end));
    }
}
