//! Members by which common APIs announce an error or a further page. Pure.

use crate::pointer::Pointer;
use reqwest::header::HeaderMap;
use serde_json::value::RawValue;

const MORE_FLAGS: [&str; 3] = ["/has_more", "/hasMore", "/pageInfo/hasNextPage"];

/// The first of `pointers` whose JSON text satisfies `is_match`.
fn find(root: &RawValue, pointers: &[&'static str], is_match: impl Fn(&str) -> bool) -> Option<&'static str> {
    let value = |pointer: &str| {
        // A search for the name is much faster than parsing the body once for each pointer.
        if !root.get().contains(pointer.rsplit('/').next()?) {
            return None;
        }
        Pointer::parse(pointer).ok()?.find(root)
    };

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

/// Whether a failure is a rate limit, by the codes of Slack and of the GraphQL APIs of GitHub and Shopify.
pub(super) fn is_throttled(root: &RawValue) -> bool {
    let is_limit =
        |json: &str| matches!(json.trim_matches('"'), "ratelimited" | "RATE_LIMIT" | "RATE_LIMITED" | "THROTTLED");
    find(root, &["/error", "/errors/0/type", "/errors/0/extensions/code"], is_limit).is_some()
}

/// Whether a body states that no page follows it.
pub(crate) fn is_last_page(root: &RawValue) -> bool {
    find(root, &MORE_FLAGS, |json| json == "false")
        .or_else(|| find(root, &["/isLast", "/end_of_stream"], |json| json == "true"))
        .is_some()
}

/// The pointer to a member which states that the body is incomplete.
pub(crate) fn more_flag(root: &RawValue) -> Option<&'static str> {
    find(root, &MORE_FLAGS, |json| json == "true").or_else(|| find(root, &["/isLast"], |json| json == "false"))
}

/// The pointer to a member that seems to lead to a further page.
pub(crate) fn next_page(root: &RawValue) -> Option<&'static str> {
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
        "/nextPage",
        "/nextLink",
        "/next_link",
        "/nextUrl",
        "/next_url",
        "/next_page_url",
        "/next_page_uri",
        "/info/next",
        "/meta/next",
        "/meta/next_page_url",
        "/pagination/next_url",
        "/links/pages/next",
    ];
    find(root, &pointers, is_set)
        .or_else(|| more_flag(root))
        // Zendesk's flags and Airtable's cursor.
        .or_else(|| find(root, &["/end_of_stream"], |json| json == "false"))
        .or_else(|| find(root, &["/meta/has_more"], |json| json == "true"))
        .or_else(|| find(root, &["/offset"], |json| json.starts_with("\"itr")))
}

/// The pointer to the cursor after the page of a GraphQL connection.
pub(crate) fn end_cursor(root: &RawValue) -> Option<&'static str> {
    find(root, &["/pageInfo/endCursor"], is_set)
}

/// The pointer to a member which states that no record precedes the page.
pub(crate) fn first_offset(root: &RawValue) -> Option<&'static str> {
    find(root, &["/offset", "/skip", "/startAt", "/meta/offset", "/pagination/offset"], |json| json == "0")
}

/// Whether a body gives its own page the number 0.
pub(crate) fn is_page_zero(root: &RawValue) -> bool {
    page_number(root, "0").is_some()
}

/// The pointer to a member that gives the page the number 1.
pub(crate) fn first_page(root: &RawValue) -> Option<&'static str> {
    page_number(root, "1")
}

fn page_number(root: &RawValue, number: &str) -> Option<&'static str> {
    let pointers = [
        "/page",
        "/number",
        "/pageNumber",
        "/page_number",
        "/currentPage",
        "/current_page",
        "/page/number",
        "/meta/page",
        "/meta/current_page",
        "/pagination/page",
    ];
    find(root, &pointers, |json| json == number)
}

fn exceeds(limit: u64) -> impl Fn(&str) -> bool {
    move |json| json.parse::<u64>().is_ok_and(|total| total > limit)
}

/// The pointer to a number of pages that is greater than one.
pub(crate) fn several_pages(root: &RawValue) -> Option<&'static str> {
    let pages = ["/total_pages", "/totalPages", "/meta/total_pages", "/meta/last_page", "/pagination/total_pages"];
    find(root, &pages, exceeds(1))
}

/// The number of pages, if the body states one above one.
pub(crate) fn page_count(root: &RawValue) -> Option<u64> {
    Pointer::parse(several_pages(root)?).ok()?.find(root)?.get().parse().ok()
}

/// The number of records in the whole list, if a header states it.
pub(crate) fn total_in(headers: &HeaderMap) -> Option<u64> {
    ["x-total-count", "x-total", "x-wp-total"].iter().find_map(|name| headers.get(*name)?.to_str().ok()?.parse().ok())
}

/// The pointer to a total of more than `count` records.
pub(crate) fn larger_total(root: &RawValue, count: u64) -> Option<&'static str> {
    let records =
        ["/total_count", "/totalCount", "/totalResults", "/meta/total", "/meta/total_count", "/pagination/total"];
    find(root, &records, exceeds(count))
        // A body that is itself the record may have a sum of this name.
        .or_else(|| find(root, &["/total"], exceeds(count)).filter(|_| count != 1))
}

/// The number of records in the whole list, if the body states one above zero.
pub(crate) fn total(root: &RawValue) -> Option<u64> {
    Pointer::parse(larger_total(root, 0)?).ok()?.find(root)?.get().parse().ok()
}

/// As [`total`], or else the member `count`. That may also be the size of a page, so the pagination ignores it.
pub(crate) fn total_or_count(root: &RawValue) -> Option<u64> {
    total(root).or_else(|| Pointer::parse("/count").ok()?.find(root)?.get().parse().ok())
}

/// Whether the link to the next page is null, as on the last page of Django REST framework.
pub(crate) fn has_null_link(root: &RawValue) -> bool {
    find(root, &["/next"], |json| json == "null").is_some()
}

/// Whether a body seems to contain a list of objects anywhere.
pub(crate) fn has_records(root: &RawValue) -> bool {
    root.get().split('[').skip(1).any(|list| list.trim_start().starts_with('{'))
}

/// Whether a body is a whole HTML document, as opposed to XML or a fragment.
pub(crate) fn is_web_page(body: &[u8]) -> bool {
    let body = body.trim_ascii_start();
    let begins_with = |tag: &str| body.get(..tag.len()).is_some_and(|start| start.eq_ignore_ascii_case(tag.as_bytes()));
    begins_with("<!doctype html") || begins_with("<html")
}
