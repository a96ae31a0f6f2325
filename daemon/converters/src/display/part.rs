//! The text of a key, value or header, and what bytes look like without a converter. Pure.

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// A key, value or header, decoded for display.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Part {
    /// The text; base64 where `format` is `bytes`.
    pub text: String,
    /// What it was read as: `json`, `string`, `bytes`, or a converter's name.
    pub format: String,
    /// Length of the original in bytes.
    pub bytes: usize,
    /// Whether `text` is truncated.
    pub cut: bool,
    /// Why the chosen converter could not read it.
    pub error: Option<String>,
    /// On request, for content with a schema: the payload as JSON, with decimals as numbers and times in ISO 8601.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub decoded: Option<String>,
    /// For a change event with columns that the database did not send: `decoded` without them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub as_sent: Option<String>,
}

/// Detects the format: a string if it is UTF-8 without control characters, and otherwise bytes.
pub(super) fn detect(bytes: &Bytes, max_chars: usize) -> Part {
    let length = bytes.len();
    let text = std::str::from_utf8(bytes).ok();
    let text = text.filter(|text| !text.bytes().any(|byte| byte < 0x20 && !b"\t\n\r".contains(&byte)));
    if let Some(text) = text {
        let format = if is_json(text) { "json" } else { "string" };
        let (text, cut) = shortened(text, max_chars);
        return Part { text, format: format.to_owned(), bytes: length, cut, ..Part::default() };
    }
    // Truncate at a whole Base64 group, so that the prefix is valid on its own.
    let shown = (max_chars / 4 * 3).min(length);
    let text = STANDARD.encode(bytes.get(..shown).unwrap_or_default());
    Part { text, format: "bytes".to_owned(), bytes: length, cut: shown < length, ..Part::default() }
}

/// Whether a string is a JSON object or array. Scalars count as plain strings.
fn is_json(text: &str) -> bool {
    let text = text.trim();
    let is_delimited = text.starts_with('{') && text.ends_with('}') || text.starts_with('[') && text.ends_with(']');
    // A very long string is classified by its delimiters, without parsing.
    is_delimited && (text.len() > 1 << 20 || serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok())
}

pub(super) fn shortened(text: &str, max_chars: usize) -> (String, bool) {
    match text.char_indices().nth(max_chars) {
        Some((end, _)) => (text.get(..end).unwrap_or_default().to_owned(), true),
        None => (text.to_owned(), false),
    }
}

/// Whether `text` contains the lower-case `wanted`, ignoring ASCII case.
pub fn contains(text: &[u8], wanted: &[u8]) -> bool {
    let Some((first, rest)) = wanted.split_first() else { return true };
    let is_first = |byte: &u8| byte.to_ascii_lowercase() == *first;
    let mut left = text;
    while let Some(at) = left.iter().position(is_first) {
        left = left.get(at + 1..).unwrap_or_default();
        if left.get(..rest.len()).is_some_and(|found| found.eq_ignore_ascii_case(rest)) {
            return true;
        }
    }
    false
}

/// The number of bytes before the first one that is not printable ASCII.
// If it were inlined, it would get the caller's level of optimization, and lose its vectorization.
#[inline(never)]
pub fn printable_ascii_len(bytes: &[u8]) -> usize {
    const BLOCK: usize = 32;
    let is_other = |byte: &u8| !(b' '..=b'~').contains(byte);
    let is_printable = |block: &&[u8; BLOCK]| block.iter().fold(0, |found, byte| found | u8::from(is_other(byte))) == 0;

    let skipped = bytes.as_chunks::<BLOCK>().0.iter().take_while(is_printable).count() * BLOCK;
    bytes[skipped..].iter().position(is_other).map_or(bytes.len(), |at| skipped + at)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_an_unprintable_byte_at_any_position() {
        for length in 0..100 {
            assert_eq!(printable_ascii_len(&vec![b'~'; length]), length);

            for other in [0x1f, 0x7f, 0xc3] {
                let bytes = [vec![b' '; length], vec![other], vec![b'a'; 40]].concat();
                assert_eq!(printable_ascii_len(&bytes), length);
            }
        }
    }

    #[test]
    fn a_search_ignores_the_case() {
        assert!(contains(b"Hello World", b"o w") && contains(b"aab", b"ab") && contains(b"x", b""));
        assert!(!contains(b"Hello", b"hello!") && !contains(b"", b"a"));
    }
}
