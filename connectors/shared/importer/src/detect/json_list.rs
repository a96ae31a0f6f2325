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
        let Some(Outline { lists, names }) = outline else { return Ok((Vec::new(), None)) };

        let has_id = names.iter().any(|name| name.eq_ignore_ascii_case("id"));
        match (wrapped_list::choose(lists, has_id), self) {
            (Choice::List(list), Self::Auto) => {
                let finding = unwrapped(&list, &names);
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

/// Reports the members beside a list. Those beside one with an unusual name may be the fields of a single record.
fn unwrapped(list: &List, names: &[String]) -> Option<Diagnostic> {
    let others = shown(names.iter().filter(|name| list.path.first() != Some(name)));
    if others.is_empty() {
        return None;
    }

    let text = format!(
        "the items of the list {} are its records, and its other members are not imported ({others}). Set `{KEY}` to \
         that list to confirm this, or to none if the file is one record",
        shown([list.pointer()].iter())
    );
    let kind = if list.has_usual_name() { LIST_UNWRAPPED } else { MEMBERS_NOT_READ };
    Some(Diagnostic::note(text).with_kind(kind).with_key(KEY))
}
