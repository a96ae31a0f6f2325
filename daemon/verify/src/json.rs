//! The normal forms of decimal numbers and of JSON documents. No number passes through a float, which would hide differences.

use std::{borrow::Cow, collections::BTreeMap, ops::Range};

/// Deeper documents are compared as text (invariant 9).
const MAX_DEPTH: usize = 100;

/// Where an object's member lies in the output.
struct Member {
    name: Range<usize>,
    end: usize,
}

/// Appends the sign, the significant digits and the exponent of a decimal number.
pub(crate) fn number(text: &[u8], out: &mut Vec<u8>) -> Option<()> {
    let (sign, text) = text.strip_prefix(b"-").map_or((b'+', text), |digits| (b'-', digits));
    let (whole, rest) = split_digits(text);
    let (fraction, rest) = rest.strip_prefix(b".").map_or((&[][..], rest), split_digits);
    let exponent = match rest {
        _ if whole.is_empty() && fraction.is_empty() => return None,
        [] => 0,
        [b'e' | b'E', exponent @ ..] => i64::from(std::str::from_utf8(exponent).ok()?.parse::<i32>().ok()?),
        _ => return None,
    };

    // Zeros at the end move into the exponent, and those at the start have no meaning.
    let fraction = without_last_zeros(fraction);
    let kept = if fraction.is_empty() { without_last_zeros(whole) } else { whole };
    let exponent = exponent + (whole.len() - kept.len()) as i64 - fraction.len() as i64;
    let whole = without_first_zeros(kept);
    let fraction = if whole.is_empty() { without_first_zeros(fraction) } else { fraction };

    let is_zero = whole.is_empty() && fraction.is_empty();
    out.extend_from_slice(whole);
    out.extend_from_slice(fraction);
    out.push(if is_zero { b'+' } else { sign });
    out.extend_from_slice(&if is_zero { 0 } else { exponent }.to_le_bytes());
    Some(())
}

/// The digits at the start of `text`, and the rest.
fn split_digits(text: &[u8]) -> (&[u8], &[u8]) {
    text.split_at(text.iter().position(|byte| !byte.is_ascii_digit()).unwrap_or(text.len()))
}

fn without_first_zeros(digits: &[u8]) -> &[u8] {
    &digits[digits.iter().position(|digit| *digit != b'0').unwrap_or(digits.len())..]
}

fn without_last_zeros(digits: &[u8]) -> &[u8] {
    &digits[..digits.iter().rposition(|digit| *digit != b'0').map_or(0, |last| last + 1)]
}

/// Appends a document without white space and escapes, with sorted members. The last of two equal names counts.
pub(crate) fn document(mut text: &[u8], out: &mut Vec<u8>) -> Option<()> {
    value(&mut text, 0, &mut Vec::new(), out)?;
    text.trim_ascii().is_empty().then_some(())
}

fn take(text: &mut &[u8], byte: u8) -> bool {
    *text = text.trim_ascii_start();
    text.strip_prefix(&[byte]).map(|rest| *text = rest).is_some()
}

/// `members` has those of the enclosing objects, so that a document needs only one list.
fn value(text: &mut &[u8], depth: usize, members: &mut Vec<Member>, out: &mut Vec<u8>) -> Option<()> {
    if depth > MAX_DEPTH {
        return None;
    }
    if take(text, b'[') {
        out.push(b'[');
        while !take(text, b']') {
            value(text, depth + 1, members, out)?;
            take(text, b',');
        }
        out.push(b']');
    } else if take(text, b'{') {
        let first = members.len();
        out.push(b'{');
        while !take(text, b'}') {
            let start = out.len();
            string(text, out).filter(|()| take(text, b':'))?;
            let name = start..out.len();

            value(text, depth + 1, members, out)?;
            members.push(Member { name, end: out.len() });
            take(text, b',');
        }

        sort(&members[first..], out);
        members.truncate(first);
        out.push(b'}');
    } else if text.starts_with(b"\"") {
        string(text, out)?;
    } else {
        let end = text.iter().position(|byte| b",]}".contains(byte) || byte.is_ascii_whitespace());
        let word;
        (word, *text) = text.split_at(end.unwrap_or(text.len()));
        match word {
            b"true" | b"false" | b"null" => out.extend_from_slice(word),
            _ => number(word, out)?,
        }
    }
    Some(())
}

/// Sorts the members at the end of `out`. Those of PostgreSQL's `jsonb` have this order already.
fn sort(members: &[Member], out: &mut Vec<u8>) {
    let name = |member: &Member| &out[member.name.clone()];
    if members.is_sorted_by(|one, next| name(one) < name(next)) {
        return;
    }

    let mut sorted = BTreeMap::new();
    sorted.extend(members.iter().map(|member| (name(member), &out[member.name.start..member.end])));
    let bytes = sorted.into_values().collect::<Vec<_>>().concat();

    out.truncate(members[0].name.start);
    out.extend(bytes);
}

/// Takes a string without escapes from the start of `text`.
pub(crate) fn take_plain<'a>(text: &mut &'a [u8]) -> Option<&'a [u8]> {
    let inner = text.strip_prefix(b"\"")?;
    let (string, rest) = inner.split_at(inner.iter().position(|byte| matches!(byte, b'"' | b'\\' | ..b' '))?);
    *text = rest.strip_prefix(b"\"")?;
    Some(string)
}

/// Takes a string from the start of `text`.
pub(crate) fn take_string<'a>(text: &mut &'a [u8]) -> Option<Cow<'a, [u8]>> {
    if let Some(plain) = take_plain(text) {
        return Some(Cow::Borrowed(plain));
    }

    let mut strings = serde_json::Deserializer::from_slice(text).into_iter::<String>();
    let string = strings.next()?.ok()?;
    *text = text.get(strings.byte_offset()..)?;
    Some(Cow::Owned(string.into_bytes()))
}

fn string(text: &mut &[u8], out: &mut Vec<u8>) -> Option<()> {
    let string = take_string(text)?;

    out.push(b'"');
    out.extend(string.len().to_le_bytes());
    out.extend_from_slice(&string);
    Some(())
}
