//! Members by which common APIs announce an error or a further page. Pure.
//!
//! A time window is requested only once, so the source looks for these before it leaves the window.

use super::pointer::Pointer;
use serde_json::value::RawValue;

/// The first of `pointers` whose JSON text satisfies `is_match`.
fn find(root: &RawValue, pointers: &[&'static str], is_match: impl Fn(&str) -> bool) -> Option<&'static str> {
    let value = |pointer: &str| Pointer::parse(pointer).ok()?.find(root);
    pointers.iter().copied().find(|pointer| value(pointer).is_some_and(|value| is_match(value.get())))
}

fn is_set(json: &str) -> bool {
    let content = json.trim_matches(|letter: char| letter.is_whitespace() || "[]{}\"".contains(letter));
    !matches!(content, "" | "null" | "false" | "0")
}

/// Whether a body reports a failure.
pub(super) fn is_error(root: &RawValue) -> bool {
    find(root, &["/error", "/errors"], is_set).is_some()
        || find(root, &["/ok", "/success", "/status"], |json| matches!(json, "false" | "\"error\"")).is_some()
}

/// The pointer to a member which states that the body is incomplete.
pub(super) fn more_flag(root: &RawValue) -> Option<&'static str> {
    find(root, &["/has_more", "/hasMore"], |json| json == "true")
        .or_else(|| find(root, &["/isLast"], |json| json == "false"))
}

/// The pointer to a member that seems to lead to a further page.
pub(super) fn next_page(root: &RawValue) -> Option<&'static str> {
    let pointers = [
        "/next",
        "/next_page",
        "/next_cursor",
        "/nextCursor",
        "/nextPageToken",
        "/next_page_token",
        "/next_token",
        "/nextToken",
        "/NextToken",
        "/nextRecordsUrl",
        "/@odata.nextLink",
        "/links/next",
        "/paging/next",
        "/_links/next",
        "/meta/next_page",
        "/meta/next_cursor",
        "/meta/next_token",
        "/pagination/next",
        "/pagination/next_page",
        "/pagination/next_cursor",
        "/response_metadata/next_cursor",
    ];
    find(root, &pointers, is_set).or_else(|| more_flag(root))
}

fn exceeds(limit: u64) -> impl Fn(&str) -> bool {
    move |json| json.parse::<u64>().is_ok_and(|total| total > limit)
}

/// The pointer to a number of pages that is greater than one.
pub(super) fn several_pages(root: &RawValue) -> Option<&'static str> {
    let pages = ["/total_pages", "/totalPages", "/meta/total_pages", "/meta/last_page", "/pagination/total_pages"];
    find(root, &pages, exceeds(1))
}

/// The pointer to a total of more than `count` records.
pub(super) fn larger_total(root: &RawValue, count: u64) -> Option<&'static str> {
    let records =
        ["/total_count", "/totalCount", "/totalResults", "/meta/total", "/meta/total_count", "/pagination/total"];
    find(root, &records, exceeds(count))
        // A body that is itself the record may have a sum of this name.
        .or_else(|| find(root, &["/total"], exceeds(count)).filter(|_| count != 1))
}
