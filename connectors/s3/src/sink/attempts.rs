//! The retry policies of the sink's requests, and the health that is reported during retries.

use crate::{config::StoreSettings, doctor};
use levada_connector_file_sink::sink::RetryPolicy;
use levada_store::{Observer, Result};
use std::sync::atomic::{AtomicBool, Ordering};

/// For requests that write an object: they are repeated until the task stops.
pub(super) struct Attempts<'a> {
    retry_policy: &'a RetryPolicy<'a>,
    stop: &'a AtomicBool,
    store: &'a StoreSettings,
}

impl<'a> Attempts<'a> {
    pub(super) fn new(retry_policy: &'a RetryPolicy<'a>, stop: &'a AtomicBool, store: &'a StoreSettings) -> Self {
        Self { retry_policy, stop, store }
    }

    /// Calls the store until it succeeds, fails permanently, or the task stops.
    pub(super) fn persist<T>(&self, mut call: impl FnMut() -> Result<T>) -> Result<T> {
        loop {
            match call() {
                Err(error)
                    if error.is_transient()
                        && self.retry_policy.wait_before_retry(doctor::with_fix(self.store, &error)) => {}
                other => {
                    self.retry_policy.clear_error();
                    return other;
                }
            }
        }
    }
}

impl Observer for Attempts<'_> {
    fn stalled(&self, message: &str) {
        self.retry_policy.stalled(message.to_owned());
    }

    fn resumed(&self) {
        self.retry_policy.clear_error();
    }

    fn cancelled(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }
}

/// For requests that their caller repeats: they end early when the task stops.
pub(super) struct UntilStop<'a>(pub &'a AtomicBool);

impl Observer for UntilStop<'_> {
    fn cancelled(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}
