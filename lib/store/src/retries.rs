//! Decides when a failed request is sent again.

use crate::{error::Result, runtime::Observer};
use levada_backoff::Backoff;
use std::{thread, time::Duration};

/// How often a wait checks whether it is cancelled.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// How often and when a failed request is sent again.
#[derive(Clone, Copy, Debug)]
pub struct Retries {
    /// Attempts after the first.
    pub times: u32,
    /// Wait before the second attempt; it doubles from then on.
    pub first_wait: Duration,
    /// Longest wait.
    pub longest_wait: Duration,
}

impl Retries {
    /// Calls `attempt` until it succeeds, fails permanently, has used up its retries, or `observer` cancels it.
    ///
    /// The first rejection of the credentials calls `reload_credentials`, and does not count as a retry.
    pub fn run<T>(
        &self,
        observer: &dyn Observer,
        reload_credentials: impl Fn(),
        mut attempt: impl FnMut() -> Result<T>,
    ) -> Result<T> {
        let mut retries = 0;
        let mut has_reloaded = false;
        loop {
            let error = match attempt() {
                Ok(output) => return Ok(output),
                Err(error) => error,
            };

            if error.suspects_credentials() && !has_reloaded {
                has_reloaded = true;
                reload_credentials();
                continue;
            }
            if !error.is_transient() || retries >= self.times || observer.cancelled() {
                return Err(error);
            }

            tracing::debug!(%error, retries, "retrying a request to the store");
            self.back_off(observer, retries);
            retries += 1;
        }
    }

    fn back_off(&self, observer: &dyn Observer, retries: u32) {
        let random = f64::from(uuid::Uuid::new_v4().as_u128() as u32) / f64::from(u32::MAX);
        let mut left = Backoff::new(self.first_wait, self.longest_wait).delay_with_equal_jitter(retries, random);

        while !left.is_zero() && !observer.cancelled() {
            thread::sleep(left.min(CHECK_INTERVAL));
            left = left.saturating_sub(CHECK_INTERVAL);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Cleanup, CredentialFault, Error, ErrorKind, Outage, Permission};
    use std::cell::Cell;

    /// The numbers of attempts and reloads of a request that always fails.
    fn count(observer: &dyn Observer, kind: ErrorKind) -> (u32, u32) {
        let retries = Retries { times: 2, first_wait: Duration::ZERO, longest_wait: Duration::ZERO };
        let reloads = Cell::new(0);
        let mut attempts = 0;

        let attempt = || -> Result<()> {
            attempts += 1;
            Err(Error::new(kind, "failed"))
        };
        let error = retries.run(observer, || reloads.set(reloads.get() + 1), attempt).unwrap_err();

        assert_eq!(error.kind(), kind);
        (attempts, reloads.get())
    }

    #[test]
    fn rejected_credentials_are_reloaded_once() {
        assert_eq!(count(&(), ErrorKind::Unauthenticated(CredentialFault::UnknownKey)), (2, 1));
        assert_eq!(count(&(), ErrorKind::Denied(Permission::Write)), (1, 0));
    }

    #[test]
    fn a_transient_error_is_retried_until_the_caller_cancels() {
        assert_eq!(count(&(), ErrorKind::Transient(Outage::Store)), (3, 0));
        assert_eq!(count(&Cleanup, ErrorKind::Transient(Outage::Store)), (1, 0));
    }
}
