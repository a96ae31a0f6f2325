//! Finds the list, the key and the pagination of an API from one of its responses. Pure.
//!
//! The result is a set of configuration keys, so a detected API is read by the same code as a configured one.

use super::{
    config::Settings,
    layout::{KEY, LIST, Layout, MODE, PARAM, POINTER, PagingKeys, START},
    paging::{self, is_url},
    response::{Format, Reading, Span},
};
use crate::{
    classify::hints,
    kinds::{MISSED_RECORDS, UNIDENTIFIED_RECORDS},
    pointer::{Pointer, items, members},
};
use levada_connector_api::Diagnostic;
use levada_connector_support::wrapped_list::{self, Choice, List};
use reqwest::header::HeaderMap;
use serde_json::value::RawValue;

/// Where records commonly have their key, in the order of preference.
const KEYS: [&str; 9] = ["/id", "/_id", "/Id", "/ID", "/uuid", "/gid", "/uid", "/sid", "/pk"];
/// The lists that are examined (invariant 9), and those that a message names.
const MAX_LISTS: usize = 100;
const MAX_NAMED_LISTS: usize = 5;

/// What a response shows.
#[derive(Debug)]
pub(super) enum Detection {
    /// It can be read with these further keys.
    Found(Layout),
    /// It has no records, so it does not show where they will be.
    Empty,
    /// The user has to set the key that the report names.
    Ambiguous(Box<Diagnostic>),
}

/// Examines a successful response. Only the first page of a pass can show the pagination.
pub(super) fn detect(settings: &Settings, headers: &HeaderMap, body: &str, is_first_page: bool) -> Detection {
    let open = &settings.undetected;
    if !open.list && !open.key && open.paging.is_none() {
        return Detection::Found(Layout::default());
    }

    let mut layout = Layout::default();
    let mut reading = settings.reading.clone();

    // The regular reading reports a body that is invalid.
    let Ok(found) = reading.rows(body) else { return Detection::Found(layout) };
    let root = found.root.unwrap_or(RawValue::NULL);

    if open.list && reading.format == Format::Json {
        let has_next_page = paging::link(headers).is_some() || hints::next_page(root).is_some();
        match find_list(root, &reading, has_next_page) {
            Ok(Some(list)) => reading.list = list,
            Ok(None) => return Detection::Empty,
            Err(report) => return Detection::Ambiguous(report),
        }
        layout.set(LIST, &reading.list);
    }

    let rows = reading.rows(body).map(|found| found.rows).unwrap_or_default();
    if open.key && !rows.is_empty() {
        let Some(key) = find_key(body, &rows) else {
            let message = "the records have no id, so the source cannot follow their changes; set record.key.pointer \
                           to the field that identifies a record, or record.pointer if they are not the records";
            let report = Diagnostic::stalled(message).with_kind(UNIDENTIFIED_RECORDS).with_key(KEY);
            return Detection::Ambiguous(Box::new(report));
        };
        layout.set(KEY, key);
    }

    // The members of a body that is itself the record are data.
    let is_record = reading.list.is_root() && root.get().starts_with('{');
    if let Some(given) = open.paging.as_ref().filter(|_| is_first_page && !is_record) {
        let first = FirstPage { headers, root, parent: reading.list.parent(), count: rows.len() as u64 };
        layout.extend(first.paging(given).unwrap_or_default());
    }
    Detection::Found(layout)
}

/// The pointer to the records; `None` if there are none. A filter may leave a page empty that has a next one.
fn find_list(root: &RawValue, reading: &Reading, has_next_page: bool) -> Result<Option<Pointer>, Box<Diagnostic>> {
    if let Some(mut list) = items(root) {
        return Ok((list.next().is_some() || has_next_page).then(Pointer::default));
    }
    if members(root).next().is_none() {
        return Ok(None);
    }

    match wrapped(root, reading) {
        Choice::Record => Ok(Some(Pointer::default())),
        Choice::List(list) if list.is_empty && !has_next_page => Ok(None),
        Choice::List(list) => Ok(Some(Pointer::new(list.path))),
        Choice::Ambiguous(lists) if lists.iter().all(|list| list.is_empty) => Ok(None),
        Choice::Ambiguous(lists) => {
            let message = format!(
                "it is not clear where the response has its records; set record.pointer to {}, or to / if the response \
                 is one record",
                pointers(&lists)
            );
            Err(Box::new(Diagnostic::stalled(message).with_kind(MISSED_RECORDS).with_key(LIST)))
        }
    }
}

/// The report for a body that is read as one record, although it wraps a list.
pub(super) fn unread_list(root: &RawValue, reading: &Reading) -> Option<Diagnostic> {
    let list = match wrapped(root, reading) {
        Choice::List(list) if !list.is_empty => list.pointer(),
        _ => return None,
    };

    let message = format!(
        "the whole response is written as one record, although it has a list; set record.pointer={list}, or use \
         preset=table, which also finds further pages. To keep one record, set record.pointer=/"
    );
    let report =
        if hints::next_page(root).is_some() { Diagnostic::degraded(message) } else { Diagnostic::note(message) };
    Some(report.with_kind(MISSED_RECORDS).with_key(LIST))
}

fn pointers(lists: &[List]) -> String {
    lists.iter().take(MAX_NAMED_LISTS).map(List::pointer).collect::<Vec<_>>().join(" or ")
}

fn wrapped(root: &RawValue, reading: &Reading) -> Choice {
    let has_id = match &reading.key {
        Some(key) => key.text(root).is_some(),
        None => KEYS.iter().any(|key| text_at(key, root).is_some()),
    };

    let mut lists = Vec::new();
    collect_lists(root, &mut Vec::new(), &mut lists);
    wrapped_list::choose(lists, has_id)
}

fn collect_lists(object: &RawValue, path: &mut Vec<String>, lists: &mut Vec<List>) {
    for (name, value) in members(object) {
        if lists.len() >= MAX_LISTS {
            return;
        }

        path.push(name);
        match items(value).map(|mut items| items.next()) {
            Some(None) => lists.push(List { path: path.clone(), is_empty: true }),
            Some(Some(item)) if item.get().starts_with('{') => lists.push(List { path: path.clone(), is_empty: false }),
            None if path.len() < wrapped_list::MAX_DEPTH => collect_lists(value, path, lists),
            _ => {}
        }
        path.pop();
    }
}

fn text_at(pointer: &str, root: &RawValue) -> Option<String> {
    Pointer::parse(pointer).ok()?.text(root)
}

/// The first usual key that every record has.
fn find_key(body: &str, rows: &[Span]) -> Option<&'static str> {
    KEYS.into_iter().find(|key| rows.iter().all(|row| row.json(body).and_then(|record| text_at(key, record)).is_some()))
}

/// The first page of a list.
struct FirstPage<'a> {
    headers: &'a HeaderMap,
    root: &'a RawValue,
    /// The object that has the list, if that is not the root.
    parent: Option<Pointer>,
    count: u64,
}

impl FirstPage<'_> {
    /// The keys that lead to the second page, if there is a sign of one. A parameter's name is partly a guess, so each
    /// pass checks that the second page differs from the first.
    fn paging(&self, given: &PagingKeys) -> Option<Layout> {
        if let Some(pointer) = &given.pointer {
            return self.follow(pointer);
        }
        if paging::link(self.headers).is_some() {
            return Some(layout("link", &[]));
        }

        let is_flagged = self.hint(hints::more_flag).is_some();
        if let Some(next) = self.hint(hints::next_page).and_then(|pointer| self.follow(&pointer)) {
            return Some(next);
        }
        if is_flagged && let Some(cursor) = self.hint(hints::end_cursor) {
            return self.follow(&cursor);
        }

        let is_counted = self.objects().find_map(|(_, object)| hints::total(object)) > Some(self.count)
            || self.objects().any(|(_, object)| hints::several_pages(object).is_some())
            || hints::total_in(self.headers) > Some(self.count);
        let param = given.param.as_deref().map(str::to_ascii_lowercase);
        if !is_flagged && !is_counted && param.is_none() {
            return None;
        }

        let is_offset_param =
            param.is_some_and(|name| ["offset", "skip", "start"].iter().any(|word| name.contains(word)));
        Some(if let Some(offset) = self.hint(hints::first_offset) {
            layout("offset", &[(PARAM, offset.name())])
        } else if is_offset_param {
            layout("offset", &[])
        } else if self.objects().any(|(_, object)| hints::is_page_zero(object)) {
            layout("page", &[(START, "0")])
        } else if is_flagged && !is_counted && self.hint(hints::first_page).is_none() && given.param.is_none() {
            // Stripe's lists, and those that imitate them.
            layout("last-record", &[])
        } else {
            layout("page", &[])
        })
    }

    /// The objects that may describe the page, with their pointers.
    fn objects(&self) -> impl Iterator<Item = (Pointer, &RawValue)> {
        let nested = self.parent.clone().and_then(|parent| parent.find(self.root).map(|object| (parent, object)));
        std::iter::once((Pointer::default(), self.root)).chain(nested)
    }

    /// The pointer from the root to the member that `find` selects.
    fn hint(&self, find: impl Fn(&RawValue) -> Option<&'static str>) -> Option<Pointer> {
        self.objects().find_map(|(prefix, object)| Some(prefix.join(&Pointer::parse(find(object)?).ok()?)))
    }

    /// The keys that follow the URL or the cursor at `pointer`.
    fn follow(&self, pointer: &Pointer) -> Option<Layout> {
        let value = pointer.find(self.root)?;
        if value.get().starts_with('{') {
            let inner = |name: &str| pointer.join(&Pointer::new(vec![name.to_owned()]));
            return ["href", "url", "link", "after", "cursor"].into_iter().find_map(|name| self.follow(&inner(name)));
        }

        let text = pointer.text(self.root).filter(|text| !text.is_empty())?;
        if matches!(value.get(), "true" | "false") || value.get().starts_with('[') {
            return None;
        }

        let place = pointer.to_string();
        // A cursor in Base64 may begin with a slash too.
        let is_cursor = ["cursor", "token"].iter().any(|word| pointer.name().to_ascii_lowercase().contains(word));
        Some(if is_url(&text) || (text.starts_with(['/', '?']) && !is_cursor) {
            layout("next-url", &[(POINTER, &place)])
        } else {
            layout("cursor", &[(POINTER, &place), (PARAM, cursor_parameter(pointer.name()))])
        })
    }
}

fn layout(mode: &str, more: &[(&str, &str)]) -> Layout {
    let mut layout = Layout::default();
    layout.set(MODE, mode);
    for (key, value) in more {
        layout.set(key, value);
    }
    layout
}

/// The query parameter in which most APIs take back the cursor of this member.
fn cursor_parameter(member: &str) -> &str {
    match member {
        "next_page" | "nextPage" => "page",
        "nextPageToken" => "pageToken",
        "next_page_token" => "page_token",
        "endCursor" => "after",
        "next_token" | "nextToken" | "NextToken" | "offset" | "after" => member,
        _ => "cursor",
    }
}
