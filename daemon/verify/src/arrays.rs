//! Splits one-dimensional arrays into their elements, so that an SQL array can be compared with a list. Pure.

use crate::json;
use std::borrow::Cow;

/// The text of each element, or `None` for a null.
type Elements<'a> = Vec<Option<Cow<'a, [u8]>>>;
/// Takes a quoted element from the start of a text.
type Unquote = for<'a> fn(&mut &'a [u8]) -> Option<Cow<'a, [u8]>>;

/// The elements of `{a,"b c",NULL}`.
pub(crate) fn of_literal(text: &[u8]) -> Option<Elements<'_>> {
    split(text.strip_prefix(b"{")?.strip_suffix(b"}")?, b"NULL", sql_string)
}

/// The elements of `["a",1.5,null]`. Unlike in JSON, a date or time needs no quotes.
pub(crate) fn of_list(text: &[u8]) -> Option<Elements<'_>> {
    split(text.strip_prefix(b"[")?.strip_suffix(b"]")?, b"null", json::take_string)
}

fn split<'a>(mut text: &'a [u8], null: &[u8], unquote: Unquote) -> Option<Elements<'a>> {
    let mut elements = Vec::new();
    while let Some(first) = text.first() {
        match first {
            b'[' | b'{' => return None,
            b'"' => elements.push(Some(unquote(&mut text)?)),
            _ => {
                let end = text.iter().position(|byte| *byte == b',').unwrap_or(text.len());
                let word = &text[..end];
                elements.push((word != null).then_some(Cow::Borrowed(word)));
                text = &text[end..];
            }
        }

        if !text.is_empty() {
            text = text.strip_prefix(b",")?.trim_ascii_start();
        }
    }
    Some(elements)
}

fn sql_string<'a>(text: &mut &'a [u8]) -> Option<Cow<'a, [u8]>> {
    if let Some(plain) = json::take_plain(text) {
        return Some(Cow::Borrowed(plain));
    }

    let mut bytes = text.get(1..)?.iter();
    let mut string = Vec::new();
    loop {
        match bytes.next()? {
            b'"' => break,
            b'\\' => string.push(*bytes.next()?),
            byte => string.push(*byte),
        }
    }

    *text = bytes.as_slice();
    Some(Cow::Owned(string))
}
