//! Decides whether a pass has ended short of what its responses have stated. Pure.

use crate::source::paging::Page;

/// How a pass differs from its totals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shortfall {
    /// The total has stayed the same, or an empty page follows full ones.
    Steady,
    /// The list has changed during the pass, which may explain the difference.
    Changing,
}

impl Shortfall {
    /// The number of short passes in a row that is reported. Even a steady total can hide an insertion and a deletion.
    pub(super) fn reported_passes(self) -> u32 {
        match self {
            Self::Steady => 2,
            Self::Changing => 20,
        }
    }
}

/// What the responses of a pass have stated about the size of the list.
#[derive(Debug, Default)]
pub(super) struct Stated {
    /// The lowest and the highest total.
    totals: Option<(u64, u64)>,
    /// The latest number of pages.
    pages: Option<u64>,
}

impl Stated {
    pub(super) fn note(&mut self, page: &Page<'_>) {
        if let Some(total) = page.signs.total_or_count() {
            let (lowest, highest) = self.totals.unwrap_or((total, total));
            self.totals = Some((lowest.min(total), highest.max(total)));
        }
        self.pages = page.signs.page_count().or(self.pages);
    }

    /// Judges a pass in which `pages` pages with `records` records precede the `last` one.
    pub(super) fn shortfall(&self, last: &Page<'_>, pages: u64, records: u64, page_size: u64) -> Option<Shortfall> {
        let lacks_pages = self.pages > Some(pages + u64::from(last.count > 0));
        if lacks_pages && last.signs.total().is_none() {
            return Some(Shortfall::Steady);
        }

        // On the only page, `count` may be the requested page size, except in the format of Django REST framework.
        let may_be_page_size = pages == 0 && last.signs.total().is_none() && !last.signs.has_null_link();
        let (lowest, highest) = self.totals?;
        if may_be_page_size || records + last.count >= lowest {
            return None;
        }

        let is_cut_off = last.count == 0 && records >= page_size * pages;
        Some(if lowest == highest || is_cut_off { Shortfall::Steady } else { Shortfall::Changing })
    }
}
