//! Counts the requests whose signature was rejected. Pure.

use crate::kinds::SIGNATURE_REJECTED;
use levada_connector_api::{Diagnostic, Gauge, Progress, Severity};

/// After this many signed requests in a row have failed, the secret is probably wrong, and no event arrives.
const SUSPECT_RUN: u64 = 3;

/// The rejections since the task has started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct RejectedSignatures {
    total: u64,
    /// Those with a signature since the last valid request. Scanners send none, and must not affect the health.
    run: u64,
    last_reason: &'static str,
}

impl RejectedSignatures {
    /// Notes the `outcome` of a check. `is_claimed` says whether the request has the signature's header.
    pub(super) fn note(&mut self, outcome: Result<(), &'static str>, is_claimed: bool) {
        let Err(reason) = outcome else {
            self.run = 0;
            return;
        };

        self.total += 1;
        self.run += u64::from(is_claimed);
        if is_claimed || self.run == 0 {
            self.last_reason = reason;
        }
    }

    pub(super) fn report(self) -> Option<Diagnostic> {
        if self.total == 0 {
            return None;
        }

        let Self { total, run, last_reason } = self;
        let message = format!(
            "requests that got status 401 since the task started: {total} (most recently, {last_reason}); if they were \
             the sender's, correct webhook.secret or webhook.signature, and have them sent again"
        );
        let severity = if run >= SUSPECT_RUN { Severity::Degraded } else { Severity::Note };
        Some(Diagnostic::new(severity, message).with_kind(SIGNATURE_REJECTED).with_key("webhook.secret"))
    }

    /// The count as a metric.
    pub(super) fn progress(self) -> Progress {
        let value = i64::try_from(self.total).unwrap_or(i64::MAX);
        let gauge = Gauge { name: "rejected_signatures".to_owned(), labels: Vec::new(), value };
        Progress { phase: "listening".to_owned(), gauges: vec![gauge], ..Progress::default() }
    }
}
