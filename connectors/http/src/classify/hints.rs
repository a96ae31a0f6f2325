//! Members by which common APIs announce an error. Pure.

use crate::pointer::Pointer;
use serde_json::value::RawValue;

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

/// Whether a JSON value is neither empty, null, false nor zero.
pub(crate) fn is_set(json: &str) -> bool {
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
