//! What the members and headers of a response say about the rest of its list. Pure.
//!
//! APIs spell and nest the same few names in many ways. So a name is compared without its case and punctuation, and
//! counts in the body, beside the list, in any object that describes the page, and as a header.

use crate::{
    classify::hints,
    pointer::{Pointer, members},
};
use reqwest::{
    Url,
    header::{CONTENT_RANGE, HeaderMap, LINK},
};
use serde_json::value::RawValue;

// Each list has its names in the order of preference.
/// The objects that describe a page.
const CONTAINERS: &str =
    "meta metadata pagination paging pager pageinfo page pages links info resultinfo responsemetadata cursor cursors";
const NEXT: &str = "next nextpage nextcursor nextpagetoken nexttoken nextrecordsurl odatanextlink nextlink nexturl \
                    nexturi nexthref nextpageurl nextpageuri nextpagelink nextpagecursor nextoffset nextmarker \
                    continuationtoken nextcontinuationtoken";
const MORE_FLAGS: &str = "hasmore hasnextpage hasnext hasmorepages hasmoreitems hasmoreresults morerecords more";
const LAST_FLAGS: &str = "islast islastpage lastpage last endofstream";
/// Unlike the other flags, these may be false on a page that has a next one.
const TRUNCATION_FLAGS: &str = "truncated istruncated exceededtransferlimit";
const TOTALS: &str = "totalcount totalresults totalitems totalelements totalrecords totalentries totalobjects totaldocs \
                      totalhits totalitemcount totalrecordcount odatacount hydratotalitems numfound nbhits \
                      numbermatched filteredtablerowscount total";
/// The total in some APIs, and the size of a page in others.
const COUNTS: &str = "count items";
const PAGE_SIZES: &str = "limit perpage pagesize";
/// The parameters of a URL that limit the number of records.
pub(super) const LIMITS: &str = "limit perpage pagesize pagelimit paginationlimit paginationpagesize maxresults top";
const PAGE_COUNTS: &str = "totalpages lastpage pagecount numpages nbpages pages";
const PAGE_NUMBERS: &str = "page number pagenumber currentpage";
const OFFSETS: &str = "offset skip startat";

/// The limits of the search (invariant 9).
const MAX_DEPTH: usize = 3;
const MAX_MEMBERS: usize = 1000;

/// A member or a header.
#[derive(Debug)]
pub(super) struct Sign<'a> {
    /// How messages refer to it.
    pub place: String,
    /// From the root of the body; `None` for a header.
    pub pointer: Option<Pointer>,
    name: String,
    value: &'a str,
}

impl Sign<'_> {
    pub(super) fn number(&self) -> Option<u64> {
        if self.value.starts_with('{') {
            // Elasticsearch wraps its total.
            return serde_json::from_str::<serde_json::Value>(self.value).ok()?["value"].as_u64();
        }
        self.value.trim_matches('"').parse().ok()
    }
}

/// The members and headers that may describe a page.
#[derive(Debug, Default)]
pub(super) struct Signs<'a>(Vec<Sign<'a>>);

impl<'a> Signs<'a> {
    /// `list` points to the records within `root`.
    pub(super) fn new(headers: &'a HeaderMap, root: Option<&'a RawValue>, list: &Pointer) -> Self {
        let mut signs = Self::default();
        for base in [Pointer::default()].into_iter().chain(list.parent()) {
            if let Some(object) = root.and_then(|root| base.find(root)) {
                signs.add_members(object, &base, &[]);
            }
        }
        signs.add_headers(headers);
        signs
    }

    fn add_members(&mut self, object: &'a RawValue, base: &Pointer, path: &[String]) {
        let mut containers = Vec::new();
        for (member, value) in members(object).take(MAX_MEMBERS.saturating_sub(self.0.len())) {
            let name = plain_name(&member);
            let path = [path, &[member]].concat();
            if path.len() < MAX_DEPTH && is_among(&name, CONTAINERS) {
                containers.push((value, path.clone()));
            }

            let place = Pointer::new(path);
            self.0.push(Sign { place: place.to_string(), pointer: Some(base.join(&place)), name, value: value.get() });
        }

        // An outer member takes precedence.
        for (container, path) in containers {
            self.add_members(container, base, &path);
        }
    }

    fn add_headers(&mut self, headers: &'a HeaderMap) {
        for (header, value) in headers {
            let Ok(value) = value.to_str() else { continue };
            let name = header_name(header.as_str());
            let sign = |name, value| Sign { place: format!("its header {header}"), pointer: None, name, value };

            if header == CONTENT_RANGE && !value.starts_with("bytes") {
                self.0.extend(value.rsplit_once('/').map(|(_, total)| sign("total".to_owned(), total)));
            } else if is_among(&name, CONTAINERS)
                && value.starts_with('{')
                && let Ok(object) = serde_json::from_str(value)
            {
                self.0.extend(members(object).map(|(member, value)| sign(plain_name(&member), value.get())));
            } else {
                self.0.push(sign(name, value));
            }
        }
    }

    /// Takes `count` for the total where it cannot be the size of a page, and no link shows the end of the list instead.
    /// The page has `records` records, and was requested at `url`.
    pub(super) fn with_records(mut self, records: u64, url: &Url) -> Self {
        let Some(sign) = self.find("count", |sign| sign.number() > Some(records)) else { return self };
        let count = sign.number().unwrap_or_default();

        let is_requested = url.query_pairs().any(|(_, value)| value.parse() == Ok(count));
        let has_other_size = self.number(PAGE_SIZES).is_some_and(|size| size != count) || is_usual_size(records);
        let may_be_size = is_requested || (is_usual_size(count) && !has_other_size);
        if !may_be_size && !self.has_next_member() {
            let total = Sign { name: "total".to_owned(), place: sign.place.clone(), pointer: None, value: sign.value };
            self.0.push(total);
        }
        self
    }

    fn find(&self, names: &str, is_match: impl Fn(&Sign<'_>) -> bool) -> Option<&Sign<'a>> {
        names.split(' ').find_map(|name| self.0.iter().find(|sign| sign.name == name && is_match(sign)))
    }

    fn with_value(&self, names: &str, value: &str) -> Option<&Sign<'a>> {
        self.find(names, |sign| sign.value == value)
    }

    fn number(&self, names: &str) -> Option<u64> {
        self.find(names, |sign| sign.number().is_some())?.number()
    }

    /// Whether the response states that no page follows it.
    pub(super) fn is_last_page(&self) -> bool {
        self.with_value(MORE_FLAGS, "false").or_else(|| self.with_value(LAST_FLAGS, "true")).is_some()
    }

    /// The flag which states that a page follows.
    pub(super) fn more_flag(&self) -> Option<&Sign<'a>> {
        self.with_value(MORE_FLAGS, "true").or_else(|| self.with_value(LAST_FLAGS, "false"))
    }

    /// What seems to announce a further page.
    pub(super) fn next_page(&self) -> Option<&Sign<'a>> {
        self.find(NEXT, |sign| hints::is_set(sign.value) && sign.value != "-1")
            .or_else(|| self.more_flag())
            // Airtable's cursor.
            .or_else(|| self.find("offset", |sign| sign.value.starts_with("\"itr")))
            .or_else(|| self.with_value(TRUNCATION_FLAGS, "true"))
    }

    /// Whether the link to the next page is null, as on the last page of Django REST framework.
    pub(super) fn has_null_link(&self) -> bool {
        self.find("next", |sign| sign.place == "/next" && sign.value == "null").is_some()
    }

    /// Whether the response has a place for its next page, even an empty one.
    pub(super) fn has_next_member(&self) -> bool {
        self.find(NEXT, |_| true).is_some()
    }

    /// The cursor after the page of a GraphQL connection.
    pub(super) fn end_cursor(&self) -> Option<&Sign<'a>> {
        self.find("endcursor", |sign| hints::is_set(sign.value))
    }

    /// The member which states that no record precedes the page.
    pub(super) fn first_offset(&self) -> Option<&Pointer> {
        self.with_value(OFFSETS, "0")?.pointer.as_ref()
    }

    /// The number that the response gives its own page.
    pub(super) fn page_number(&self) -> Option<u64> {
        self.number(PAGE_NUMBERS)
    }

    /// A number of pages that is greater than one.
    pub(super) fn several_pages(&self) -> Option<&Sign<'a>> {
        self.find(PAGE_COUNTS, |sign| sign.number() > Some(1))
    }

    /// The number of pages, if there are several.
    pub(super) fn page_count(&self) -> Option<u64> {
        self.several_pages()?.number()
    }

    /// A total of more than `count` records.
    pub(super) fn larger_total(&self, count: u64) -> Option<&Sign<'a>> {
        let total = self.find(TOTALS, |sign| sign.number() > Some(0))?;

        // A body that is itself the record may have a sum of this name.
        let may_be_sum = count == 1 && total.place == "/total";
        (total.number() > Some(count) && !may_be_sum).then_some(total)
    }

    /// The number of records in the whole list, if that is above zero.
    pub(super) fn total(&self) -> Option<u64> {
        self.larger_total(0)?.number()
    }

    /// As [`Self::total`], or else a number that may also be the size of a page.
    pub(super) fn total_or_count(&self) -> Option<u64> {
        self.total().or_else(|| self.number(COUNTS))
    }
}

/// Whether servers commonly limit a page to this many records.
pub(super) fn is_usual_size(records: u64) -> bool {
    records > 0 && (records.is_multiple_of(10) || records.is_multiple_of(25))
}

/// A name in lower case, and without its punctuation.
pub(super) fn plain_name(name: &str) -> String {
    name.chars().filter(char::is_ascii_alphanumeric).map(|letter| letter.to_ascii_lowercase()).collect()
}

/// Whether a plain name is one of `names`, which spaces separate.
pub(super) fn is_among(name: &str, names: &str) -> bool {
    names.split(' ').any(|known| known == name)
}

fn header_name(header: &str) -> String {
    let prefixes = ["x-", "wp-", "pagination-", "paging-"];
    plain_name(prefixes.iter().fold(header, |rest, prefix| rest.strip_prefix(prefix).unwrap_or(rest)))
}

/// The URL of `Link: <URL>; rel="next"`, or of a header such as `Next-Page`.
pub(super) fn link(headers: &HeaderMap) -> Option<String> {
    // A quoted title may have characters outside ASCII, which `to_str` rejects.
    let values = headers.get_all(LINK).iter().filter_map(|value| std::str::from_utf8(value.as_bytes()).ok());
    let standard = values.flat_map(|value| value.split('<').skip(1)).find_map(|entry| {
        let (url, attributes) = entry.split_once('>')?;
        let mut attributes = attributes.split([';', ',']).filter_map(|attribute| attribute.split_once('='));
        let is_next = attributes.any(|(name, value)| {
            let mut relations = value.trim().trim_matches('"').split_ascii_whitespace();
            name.trim().eq_ignore_ascii_case("rel") && relations.any(|relation| relation.eq_ignore_ascii_case("next"))
        });
        is_next.then_some(url)
    });

    let others = headers.iter().filter(|(name, _)| is_among(&header_name(name.as_str()), NEXT));
    let mut others = others.filter_map(|(_, value)| value.to_str().ok());
    standard.or_else(|| others.find(|value| value.contains("://") || value.contains('?'))).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_total_is_found_in_any_spelling_and_place() {
        for (header, value, body, expected) in [
            ("content-range", "items 0-2/26", "[]", Some(26)),
            ("content-range", "bytes 0-1/2", "[]", None),
            ("content-range", "0-2/*", "[]", None),
            ("total-records", "26", "[]", Some(26)),
            ("x-pagination-total-count", "26", "[]", Some(26)),
            ("x-pagination", r#"{"TotalCount":26}"#, "[]", Some(26)),
            ("age", "1", r#"{"meta":{"pagination":{"total":26}}}"#, Some(26)),
            ("age", "1", r#"{"page":{"totalElements":"26"}}"#, Some(26)),
            ("age", "1", r#"{"hits":{"total":{"value":26}}}"#, Some(26)),
            ("age", "1", r#"{"invoice":{"total":26}}"#, None),
            ("age", "1", r#"{"count":26}"#, Some(26)),
            ("age", "1", r#"{"count":100,"limit":3}"#, Some(100)),
            ("age", "1", r#"{"count":100}"#, None),
            ("age", "1", r#"{"count":7}"#, None),
            ("age", "1", r#"{"count":3,"limit":5}"#, None),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(header, value.parse().unwrap());

            let signs = Signs::new(&headers, serde_json::from_str(body).ok(), &Pointer::parse("/hits/hits").unwrap());
            let signs = signs.with_records(3, &Url::parse("https://h/?count=7").unwrap());
            assert_eq!(signs.total(), expected, "{header}: {value} {body}");
        }
    }
}
