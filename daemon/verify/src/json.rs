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
    let (mantissa, mut exponent) = match text.iter().position(|byte| matches!(byte, b'e' | b'E')) {
        Some(at) => (&text[..at], i64::from(std::str::from_utf8(&text[at + 1..]).ok()?.parse::<i32>().ok()?)),
        None => (text, 0),
    };
    let (sign, digits) = mantissa.strip_prefix(b"-").map_or((b'+', mantissa), |digits| (b'-', digits));
    let (start, mut in_fraction) = (out.len(), false);
    digits.iter().find(|byte| byte.is_ascii_digit())?;
    for byte in digits {
        match byte {
            b'.' if !in_fraction => in_fraction = true,
            b'0'..=b'9' => {
                exponent -= i64::from(in_fraction);
                if *byte != b'0' || out.len() > start {
                    out.push(*byte);
                }
            }
            _ => return None,
        }
    }
    while out.len() > start && out.last() == Some(&b'0') {
        out.pop();
        exponent += 1;
    }
    let is_zero = out.len() == start;
    out.push(if is_zero { b'+' } else { sign });
    out.extend(if is_zero { 0 } else { exponent }.to_le_bytes());
    Some(())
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
fn take_plain<'a>(text: &mut &'a [u8]) -> Option<&'a [u8]> {
    let inner = text.strip_prefix(b"\"")?;
    let (string, rest) = inner.split_at(inner.iter().position(|byte| matches!(byte, b'"' | b'\\' | ..b' '))?);
    *text = rest.strip_prefix(b"\"")?;
    Some(string)
}

/// Takes a string from the start of `text`.
pub(crate) fn take_string(text: &mut &[u8]) -> Option<String> {
    let mut strings = serde_json::Deserializer::from_slice(text).into_iter::<String>();
    let string = strings.next()?.ok()?;
    *text = text.get(strings.byte_offset()..)?;
    Some(string)
}

fn string(text: &mut &[u8], out: &mut Vec<u8>) -> Option<()> {
    let string = match take_plain(text) {
        Some(plain) => Cow::Borrowed(plain),
        None => Cow::Owned(take_string(text)?.into_bytes()),
    };

    out.push(b'"');
    out.extend(string.len().to_le_bytes());
    out.extend_from_slice(&string);
    Some(())
}
