//! Pauses the attempts at a server that has rejected the credentials. A task opens sessions for many purposes, each with
//! its own retries, which together would soon lock the account.

use crate::error::Error;
use levada_backoff::Backoff;
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

const MAX_PAUSE: Duration = Duration::from_secs(3600);
const AFTER_WRONG_PASSWORD: Backoff = Backoff::new(Duration::from_secs(30), MAX_PAUSE);
/// A rule of `pg_hba.conf` is often corrected within seconds.
const AFTER_OTHER_REJECTION: Backoff = Backoff::new(Duration::from_secs(5), MAX_PAUSE);
/// How long a report outlasts its pause. Work that still needs a session makes its next attempt within this time.
const REPORT_MARGIN: Duration = Duration::from_secs(15);

struct Rejection {
    action: String,
    code: String,
    message: String,
    key: Option<&'static str>,
    /// The number of consecutive rejections before this one.
    earlier: u32,
    paused_until: Instant,
}

impl Rejection {
    fn error(&self) -> Error {
        Error::Server {
            action: self.action.clone(),
            code: self.code.clone(),
            message: self.message.clone(),
            key: self.key,
            violation: None,
        }
    }
}

/// The last rejection by each server that has accepted no session since. Pure.
#[derive(Default)]
pub(super) struct Rejections(BTreeMap<String, Rejection>);

impl Rejections {
    /// The error that stands in for an attempt during a pause.
    pub(super) fn pending(&self, address: &str, now: Instant) -> Option<Error> {
        self.0.get(address).filter(|last| now < last.paused_until).map(Rejection::error)
    }

    /// The error that the task's health should show.
    pub(super) fn recent(&self, address: &str, now: Instant) -> Option<Error> {
        self.0.get(address).filter(|last| now < last.paused_until + REPORT_MARGIN).map(Rejection::error)
    }

    /// Records an attempt, with its error if it has failed.
    pub(super) fn record(&mut self, address: String, failure: Option<&Error>, now: Instant) {
        match failure {
            None => drop(self.0.remove(&address)),
            Some(error @ Error::Server { action, code, message, key, .. }) if code.starts_with("28") => {
                let backoff = if error.is_wrong_password() { AFTER_WRONG_PASSWORD } else { AFTER_OTHER_REJECTION };
                let earlier = self.0.get(&address).map_or(0, |last| last.earlier.saturating_add(1));

                let rejection = Rejection {
                    action: action.clone(),
                    code: code.clone(),
                    message: message.clone(),
                    key: *key,
                    earlier,
                    paused_until: now + backoff.delay(earlier),
                };
                self.0.insert(address, rejection);
            }
            Some(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pauses_of_a_server_double_until_it_accepts_a_session() {
        let start = Instant::now();
        let wrong = Error::server("the session is rejected", "28P01", "no");
        let mut rejections = Rejections::default();

        let mut attempts = Vec::new();
        for second in 0..600 {
            let now = start + Duration::from_secs(second);
            if rejections.pending("a", now).is_none() {
                rejections.record("a".to_owned(), Some(&wrong), now);
                attempts.push(second);
            }
        }
        assert_eq!(attempts, [0, 30, 90, 210, 450]);
        assert!(rejections.pending("b", start).is_none());

        rejections.record("a".to_owned(), None, start);
        assert!(rejections.recent("a", start).is_none());
    }
}
