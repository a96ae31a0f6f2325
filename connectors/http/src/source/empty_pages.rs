//! Slows down a walk through pages that have no records but name a further page. Pure.

use crate::kinds::UNREAD_PAGES;
use levada_connector_api::Diagnostic;
use std::time::Duration;

/// A filtered list can have long gaps, so the delay grows slowly.
const DELAY_STEP: Duration = Duration::from_millis(20);
/// This many empty pages in a row suggest that the list has no last page.
const SUSPECT_PAGES: u32 = 50;

/// The number of such pages in a row.
#[derive(Debug, Default)]
pub(super) struct EmptyPages(u32);

impl EmptyPages {
    /// Counts a page, and returns the minimum delay before the next one.
    pub(super) fn delay(&mut self, is_empty: bool, interval: Duration) -> Duration {
        self.0 = if is_empty { self.0.saturating_add(1) } else { 0 };
        DELAY_STEP.saturating_mul(self.0).min(interval)
    }

    /// The report for a pass, which sees no changes on earlier pages until it ends.
    pub(super) fn report(&self) -> Option<Diagnostic> {
        let message = "the pass does not end, because each empty page names a further one; if an empty page is the \
                       last, describe it in response.last.page.if";
        (self.0 >= SUSPECT_PAGES).then(|| Diagnostic::degraded(message).with_kind(UNREAD_PAGES))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_grows_up_to_the_interval_until_records_arrive() {
        let mut pages = EmptyPages::default();
        let delay = |is_empty| pages.delay(is_empty, Duration::from_millis(50)).as_millis();
        assert_eq!([true, true, true, false, true].map(delay), [20, 40, 50, 0, 20]);
    }
}
