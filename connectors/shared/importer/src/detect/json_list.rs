//! Finds the records of a JSON file that wraps them in an object, as in `{"count": 2, "results": [...]}`.

use crate::{
    findings::shown,
    input::{self, RawFile},
    json::{Documents, Outline},
    kinds::{LIST_UNWRAPPED, MEMBERS_NOT_READ, WRAPPED_LIST},
};
use levada_connector_api::Diagnostic;
use levada_connector_support::wrapped_list::{self, Choice, List};
use levada_formats::{FormatError, ReadLimits, Result, text::TextReader};
use std::io::BufReader;

const KEY: &str = "json.list.pointer";

/// The members that describe a response or a page of it, in lower case and without punctuation.
const ENVELOPE_NAMES: &[&str] = &[
    "apiversion",
    "count",
    "currentpage",
    "cursor",
    "error",
    "errors",
    "hasmore",
    "incompleteresults",
    "kind",
    "limit",
    "links",
    "maxresults",
    "maxscore",
    "meta",
    "metadata",
    "next",
    "nextcursor",
    "nextlink",
    "nextpage",
    "nextpagetoken",
    "object",
    "odatacontext",
    "odatacount",
    "odatanextlink",
    "offset",
    "ok",
    "page",
    "pageinfo",
    "pages",
    "pagesize",
    "pagination",
    "paging",
    "perpage",
    "prev",
    "previous",
    "requestid",
    "schema",
    "shards",
    "skip",
    "startat",
    "status",
    "success",
    "timedout",
    "took",
    "total",
    "totalcount",
    "totalitems",
    "totalpages",
    "totalresults",
    "totalrows",
    "warnings",
];

/// The value of `json.list.pointer`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum JsonList {
    /// Each document is a record, and a wrapped list is reported.
    Unset,
    /// Each document is a record.
    None,
    Auto,
    /// The names of the members that lead to the list.
    At(Vec<String>),
}

impl JsonList {
    pub(super) fn parse(text: &str) -> Option<Self> {
        match text.trim() {
            "" => Some(Self::Unset),
            "none" => Some(Self::None),
            "auto" => Some(Self::Auto),
            pointer => {
                let names = pointer.strip_prefix('/')?.split('/');
                Some(Self::At(names.map(|name| name.replace("~1", "/").replace("~0", "~")).collect()))
            }
        }
    }

    /// The path that the user has given, or else an empty one.
    pub(crate) fn declared_path(&self) -> Vec<String> {
        if let Self::At(path) = self { path.clone() } else { Vec::new() }
    }

    /// The path to a file's list, which is empty if each document is a record, and what the user should know about it.
    pub(crate) fn find(&self, file: &RawFile, limits: ReadLimits) -> Result<(Vec<String>, Option<Diagnostic>)> {
        let outline = match self {
            Self::At(path) => return Ok((path.clone(), None)),
            Self::None => None,
            // The reader of the records reports invalid JSON, with its line.
            Self::Unset | Self::Auto => TextReader::new(input::open_text(file, limits)?, None)
                .and_then(|text| Documents::new(BufReader::new(text), limits).outline())
                .unwrap_or_default(),
        };
        let Some(outline) = outline else { return Ok((Vec::new(), None)) };

        let has_id = outline.names.iter().any(|name| name.eq_ignore_ascii_case("id"));
        match (wrapped_list::choose(outline.lists.clone(), has_id), self) {
            (Choice::List(list), Self::Auto) => {
                let finding = unwrapped(&list, &outline);
                Ok((list.path, finding))
            }
            (Choice::Ambiguous(lists), Self::Auto) => {
                let pointers: Vec<_> = lists.iter().map(List::pointer).collect();
                Err(FormatError::file(format!(
                    "it may be one record, or have its records in a list ({}): set `{KEY}` to the list, or to none",
                    shown(pointers.iter())
                )))
            }
            (Choice::List(list), _) if !list.is_empty => {
                let pointer = shown([list.pointer()].iter());
                let text = format!(
                    "the whole file is one record, but it seems to have its records in the list {pointer}. Set `{KEY}` \
                     to auto to import those, or to none if the file is one record"
                );
                Ok((Vec::new(), Some(Diagnostic::note(text).with_kind(WRAPPED_LIST).with_key(KEY))))
            }
            _ => Ok((Vec::new(), None)),
        }
    }
}

/// Whether a member only describes the response, and holds no records.
fn is_envelope(path: &[String], outline: &Outline) -> bool {
    let Some(name) = path.last() else { return true };
    let name = name.to_lowercase().replace(|letter: char| !letter.is_alphanumeric(), "");

    ENVELOPE_NAMES.contains(&name.as_str()) && outline.lists.iter().all(|list| list.is_empty || list.path != path)
}

/// Reports the members beside a list, on all levels. They may be data, such as the fields of an order beside its items.
fn unwrapped(list: &List, outline: &Outline) -> Option<Diagnostic> {
    let is_beside = |path: &&[String]| list.path.starts_with(&path[..path.len() - 1]) && !list.path.starts_with(path);
    let members = outline.names.iter().map(std::slice::from_ref).chain(outline.inner.iter().map(Vec::as_slice));
    let dropped: Vec<_> = members.filter(is_beside).collect();

    let others = shown(dropped.iter().filter_map(|path| path.last()));
    if others.is_empty() {
        return None;
    }

    let text = format!(
        "the items of the list {} are its records, and its other members are not imported ({others}). Set `{KEY}` to \
         that list to confirm this, or to none if the file is one record",
        shown([list.pointer()].iter())
    );
    let is_page = list.has_usual_name() && dropped.iter().all(|path| is_envelope(path, outline));
    let kind = if is_page { LIST_UNWRAPPED } else { MEMBERS_NOT_READ };
    Some(Diagnostic::note(text).with_kind(kind).with_key(KEY))
}
