//! Detects a server that caps numbered pages, ignores their numbers or counts them from 0. Pure.
//!
//! The page after a short one is requested as a probe. Servers respond to a number past the end in many ways, so a
//! probe yields no records, moves no position and fails no task.

use super::{
    config::Settings,
    fetched::Fetched,
    page_content::Content,
    page_zero::{PageZero, Pages},
    paging::Paging,
    position::Position,
    signs::is_usual_size,
};
use crate::kinds::UNREAD_PAGES;
use levada_connector_api::Diagnostic;
use reqwest::StatusCode;
use serde_json::Value as Json;

/// A list can grow behind an unchanged page, so that page is probed again after this many responses.
const PROBE_PERIOD: u32 = 10;
/// A list may never end, so each page whose number is a multiple of this is an occasion to look for a page 0 too.
const PAGE_ZERO_PERIOD: i64 = 20;

#[derive(Clone, Copy, Debug)]
enum Probe {
    NextPage,
    /// The next page had records, but the short one may have filled up in the meantime.
    ShortPage,
}

/// The latest page of the regular requests.
#[derive(Debug)]
struct Latest {
    position: Position,
    next: Position,
    number: i64,
    is_first: bool,
    content: Content,
    requested_at: i64,
    may_be_capped: bool,
    place: Place,
}

/// What a page shows about its place in the list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Place {
    /// It was requested without a number, and calls itself page 0.
    Zero,
    /// It is the last page, or lies past it.
    End,
    Unknown,
}

/// What is known of an endpoint's numbered pages.
#[derive(Debug, Default)]
pub(super) struct PageAudit {
    latest: Option<Latest>,
    probe: Option<Probe>,
    /// The largest page so far. A smaller one is not capped.
    largest: u64,
    unchanged_responses: u32,
    obeys_numbers: bool,
    /// The latest page after the first that had records; empty while the source is at the first page.
    later_page: Option<Content>,
    page_zero: PageZero,
    capped: Option<Diagnostic>,
    ignored: Option<Diagnostic>,
    /// The report of pages that are not requested again, so it is stored with the offset (invariant 17).
    gap: Option<Diagnostic>,
}

impl PageAudit {
    pub(super) fn resume(position: &mut Position) -> Self {
        Self { gap: position.unread.take().and_then(|gap| serde_json::from_value(gap).ok()), ..Self::default() }
    }

    /// The report to store, unless correcting the configuration reads the missing pages.
    pub(super) fn stored(&mut self, settings: &Settings) -> Option<Json> {
        let has_watermark = settings.sync.as_ref().is_some_and(|sync| sync.field.is_some());
        let stays_skipped = self.page_zero.report().is_some() && settings.sync.is_none() && !settings.restart;
        if self.gap.is_none() && (has_watermark || stays_skipped || matches!(settings.paging, Paging::Window(_))) {
            self.gap = self.report().filter(|report| report.is_observed);
        }
        serde_json::to_value(self.gap.as_ref()?).ok()
    }

    /// The position to request before the next regular one.
    pub(super) fn probe(&self) -> Option<&Position> {
        let Some(probe) = self.probe else { return self.page_zero.probe() };
        let latest = self.latest.as_ref()?;
        Some(match probe {
            Probe::NextPage => &latest.next,
            Probe::ShortPage => &latest.position,
        })
    }

    pub(super) fn report(&self) -> Option<Diagnostic> {
        // A new loss comes first, because the stored one may have been dismissed.
        let current = self.capped.as_ref().or(self.ignored.as_ref()).or(self.page_zero.report());
        current.filter(|report| report.is_observed).or(self.gap.as_ref()).or(current).cloned()
    }

    /// Whether the source is known to leave out pages.
    pub(super) fn skips_pages(&self) -> bool {
        [self.capped.as_ref(), self.ignored.as_ref(), self.page_zero.report()]
            .into_iter()
            .flatten()
            .any(|report| report.is_observed)
    }

    /// Notes a regular response. Returns whether it repeats the page before it.
    pub(super) fn note(&mut self, settings: &Settings, position: &Position, fetched: &Fetched<'_>) -> bool {
        let mut is_repeated = false;
        self.unchanged_responses = (self.unchanged_responses + 1) % PROBE_PERIOD;

        if fetched.response.status != StatusCode::NOT_MODIFIED {
            let Some(page) = self.describe(settings, position, fetched) else { return false };
            if self.latest.as_ref().is_some_and(|latest| latest.number.saturating_add(1) == page.number) {
                is_repeated = self.compare_next(&page.content);
            }
            if self.latest.as_ref().is_none_or(|latest| latest.content != page.content) {
                self.unchanged_responses = 0;
            }

            if page.is_first {
                self.later_page = Some(Content::default());
            } else if page.content.count() > 0 && !is_repeated {
                self.later_page = Some(page.content.clone());
            }

            self.largest = self.largest.max(page.content.count());
            self.latest = Some(page);
        }

        let is_due = self.unchanged_responses == 0 && self.capped.is_none();
        if is_due && self.latest.as_ref().is_some_and(|latest| latest.may_be_capped) {
            self.probe = Some(Probe::NextPage);
        }

        self.check_page_zero(settings, is_repeated);
        is_repeated
    }

    /// Notes the response to a probe, or `None` if that is no page.
    pub(super) fn note_probe(&mut self, content: Option<Content>) {
        let Some(probe) = self.probe.take() else { return self.page_zero.note_probe(content) };
        let Some(content) = content else { return };

        if matches!(probe, Probe::NextPage) {
            if content.count() > 0 && !self.compare_next(&content) {
                self.probe = Some(Probe::ShortPage);
            }
        } else if let Some(latest) = self.latest.as_ref().filter(|latest| latest.content == content) {
            let count = content.count();
            let message = format!(
                "the server limits a page to {count} records, so later pages were not read; set \
                 pagination.size={count}. With a watermark or time windows, also reset the offsets"
            );
            let report = Diagnostic::note(message).with_kind(UNREAD_PAGES).with_key("pagination.size");
            self.capped = Some(report.observed(latest.requested_at.to_string()));
        }
    }

    /// Drops a probe that has met a transient error. A later occasion repeats it.
    pub(super) fn cancel_probe(&mut self) {
        if self.probe.take().is_none() {
            self.page_zero.cancel_check();
        }
    }

    fn describe(&self, settings: &Settings, position: &Position, fetched: &Fetched<'_>) -> Option<Latest> {
        let paging = &settings.paging;
        let Paging::Page { first, size } = *paging.pages() else { return None };
        let number = paging.page(position).map_or(Some(first), |number| number.parse().ok())?;

        let page = fetched.page(settings, &fetched.found.rows);
        let is_last = page.is_last || page.signs.is_last_page();
        let is_short = page.count > 0 && Some(page.count) < size;
        let may_be_capped = is_short && page.count >= self.largest && !is_last && page.sign_of_more().is_none();

        let position = Position {
            at: position.at.clone(),
            page: position.page.clone(),
            named: position.named.clone(),
            window_end: paging.window(position, fetched.now).map(|(_, end)| end),
            ..Position::default()
        };
        let next = numbered(paging, &position, Some(number.saturating_add(1)));

        let is_unnumbered = settings.request.omits_first_number() && paging.page(&position).is_none();
        let is_end = is_last || page.count == 0 || (is_short && page.sign_of_more().is_none());
        let place = if is_unnumbered && page.count == 0 {
            // The list is empty, so no page can have been skipped.
            Place::Unknown
        } else if is_unnumbered && page.signs.page_number() == Some(0) {
            Place::Zero
        } else if is_end || page.ends_numbered_pages(number.unsigned_abs()) {
            Place::End
        } else {
            Place::Unknown
        };

        Some(Latest {
            position,
            next,
            number,
            is_first: number == first,
            content: Content::new(settings, fetched.body, &fetched.found.rows),
            requested_at: fetched.now,
            may_be_capped,
            place,
        })
    }

    /// Looks for a page 0 if the latest page gives occasion to.
    fn check_page_zero(&mut self, settings: &Settings, is_repeated: bool) {
        let Some(latest) = &self.latest else { return };
        if !matches!(settings.paging.pages(), Paging::Page { first: 1, .. }) {
            return;
        }

        let is_at_end = latest.place == Place::End || is_repeated;
        let page = |number| numbered(&settings.paging, &latest.position, number);
        let pages = || Pages {
            unnumbered: settings.request.omits_first_number().then(|| page(None)),
            zero: page(Some(0)),
            one: page(Some(1)),
            is_at_end,
            now: latest.requested_at,
        };

        if latest.place == Place::Zero && self.unchanged_responses == 0 {
            self.page_zero.check_stated(pages(), &latest.content);
        } else if settings.first_page.is_none()
            && (is_at_end || latest.number % PAGE_ZERO_PERIOD == 0)
            && let Some(last) = &self.later_page
        {
            self.page_zero.check(pages(), last);
        }
    }

    /// Whether the page after the latest one repeats it.
    fn compare_next(&mut self, next: &Content) -> bool {
        let Some(latest) = &self.latest else { return false };
        if latest.content != *next {
            // A different page of the same length may be the same page after an insertion.
            self.obeys_numbers |= next.count() < latest.content.count();
            self.ignored = None;
            return false;
        }

        let is_reported = self.ignored.as_ref().is_some_and(|report| report.is_observed);
        if latest.is_first && next.count() > 1 && !self.obeys_numbers && !is_reported {
            let message = "the server sends the first page for the second one too, so any later records were not read; \
                           check pagination.param. With a watermark or time windows, also reset the offsets";
            let report = Diagnostic::note(message).with_kind(UNREAD_PAGES).with_key("pagination.param");

            // Some servers repeat the only page of a short list. A typical page size makes that unlikely.
            let seems_full = is_usual_size(next.count());
            self.ignored = Some(if seems_full { report.observed(latest.requested_at.to_string()) } else { report });
        }
        true
    }
}

/// Another page of the same list or time window.
fn numbered(paging: &Paging, position: &Position, number: Option<i64>) -> Position {
    let mut other = position.clone();
    let page = if matches!(paging, Paging::Window(_)) { &mut other.page } else { &mut other.at };
    *page = number.map(|number| number.to_string());
    other
}
