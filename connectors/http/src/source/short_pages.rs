//! Paging by number: the last page can fill up between its request and the request for the next page. Pure.

use super::{paging::Paging, position::Position};

/// Decides when a page must be read again before the next one is accepted.
///
/// A page is final only once its successor has records. Nothing here is stored, so a restart costs one more check.
#[derive(Debug, Default)]
pub(super) struct ShortPages {
    /// The largest number of records in a final page.
    full: u64,
    /// The non-empty page that is postponed while the page before it is read again.
    postponed: Option<String>,
}

impl ShortPages {
    /// The position to read first, if the `count` records at `position` follow a page that may have been incomplete.
    pub(super) fn recheck(&mut self, paging: &Paging, position: &Position, count: u64) -> Option<Position> {
        let Paging::Page { size, .. } = paging else { return None };
        if position.taken > 0 || position.previous == 0 {
            return None;
        }
        let is_final = self.postponed.take() == position.at;
        if is_final {
            self.full = self.full.max(position.previous);
        }
        if is_final || count == 0 || position.previous == self.full || Some(position.previous) == *size {
            return None;
        }
        self.postponed.clone_from(&position.at);
        paging.page_before(position)
    }
}
