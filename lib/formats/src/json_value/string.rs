//! JSON strings: finds the bytes that need an escape, and escapes them as Kafka's JsonConverter does.

use std::io::Write as _;

/// Appends a string in quotes, escaped as Jackson does: `\u` escapes are upper case, and include characters beyond U+FFFF.
pub fn write_jackson_string(value: &str, out: &mut Vec<u8>) {
    out.reserve(value.len() + 2);
    out.push(b'"');
    let mut rest = value.as_bytes();
    loop {
        let plain;
        (plain, rest) = rest.split_at(plain_len::<true>(rest));
        out.extend_from_slice(plain);
        rest = match rest {
            [] => break,
            [byte, behind @ ..] if byte.is_ascii() => {
                escape(char::from(*byte), out);
                behind
            }
            // Beyond ASCII, only characters of four bytes are escaped.
            _ => {
                let (character, behind) = rest.split_at_checked(4).unwrap_or((rest, &[]));
                std::str::from_utf8(character).unwrap_or_default().chars().for_each(|c| escape(c, out));
                behind
            }
        };
    }
    out.push(b'"');
}

/// The number of bytes before the first quote, backslash or control character.
#[inline]
pub fn unescaped_len(bytes: &[u8]) -> usize {
    plain_len::<false>(bytes)
}

/// Bytes that are tested as one integer.
const WORD: usize = 8;
/// Bytes of a long string that are tested together, in a loop that the compiler vectorizes.
const BLOCK: usize = 32;

/// As [`unescaped_len`]; with `ASTRAL`, a character beyond U+FFFF ends the run too.
#[inline]
#[expect(clippy::needless_bitwise_bool, reason = "branches would prevent vectorization")]
fn plain_len<const ASTRAL: bool>(bytes: &[u8]) -> usize {
    let is_special = |byte: u8| (byte < 0x20) | (byte == b'"') | (byte == b'\\') | (ASTRAL & (byte >= 0xf0));
    let mut rest = bytes;
    while let Some((word, behind)) = rest.split_first_chunk::<WORD>() {
        let plain = plain_in_word::<ASTRAL>(*word);
        if plain < WORD {
            return bytes.len() - rest.len() + plain;
        }
        rest = behind;
        if bytes.len() - rest.len() == 2 * WORD {
            while let Some((block, behind)) = rest.split_first_chunk::<BLOCK>()
                && block.iter().fold(0, |found, byte| found | u8::from(is_special(*byte))) == 0
            {
                rest = behind;
            }
        }
    }
    match bytes.last_chunk::<WORD>() {
        Some(last) => bytes.len() - WORD + plain_in_word::<ASTRAL>(*last),
        None => bytes.iter().position(|byte| is_special(*byte)).unwrap_or(bytes.len()),
    }
}

/// The index of the first byte that needs an escape, or [`WORD`] if there is none. The subtraction's borrow can cause
/// false positives, but only in bytes after the first match.
#[inline]
fn plain_in_word<const ASTRAL: bool>(word: [u8; WORD]) -> usize {
    const ONES: u64 = u64::MAX / 255;
    let word = u64::from_le_bytes(word);
    let below = |word: u64, limit: u64| word.wrapping_sub(ONES * limit) & !word;
    let equal = |byte: u8| below(word ^ (ONES * u64::from(byte)), 1);
    let astral = if ASTRAL { word & (word << 1) & (word << 2) & (word << 3) } else { 0 };
    ((equal(b'"') | equal(b'\\') | below(word, 0x20) | astral) & (ONES << 7)).trailing_zeros() as usize / 8
}

#[inline]
fn escape(c: char, out: &mut Vec<u8>) {
    match c {
        '"' => out.extend_from_slice(b"\\\""),
        '\\' => out.extend_from_slice(b"\\\\"),
        '\u{8}' => out.extend_from_slice(b"\\b"),
        '\t' => out.extend_from_slice(b"\\t"),
        '\n' => out.extend_from_slice(b"\\n"),
        '\u{c}' => out.extend_from_slice(b"\\f"),
        '\r' => out.extend_from_slice(b"\\r"),
        // A character beyond the Basic Multilingual Plane, which Java writes as two escapes.
        other => {
            for unit in other.encode_utf16(&mut [0; 2]) {
                let _ = write!(out, "\\u{unit:04X}");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The reference implementation, one character at a time.
    fn slowly(value: &str) -> Vec<u8> {
        let mut out = vec![b'"'];
        for c in value.chars() {
            if c < ' ' || c == '"' || c == '\\' || c > '\u{ffff}' {
                escape(c, &mut out);
            } else {
                out.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
            }
        }
        out.push(b'"');
        out
    }

    #[test]
    fn finds_a_special_byte_anywhere_in_a_long_string() {
        for length in 0..120 {
            assert_eq!(unescaped_len(&vec![b'a'; length]), length);
            for (place, special) in (0..length).flat_map(|place| ["\"", "\\", "\n", "😀"].map(|text| (place, text))) {
                let value = format!("{}{special}{}", "a".repeat(place), "b".repeat(length - place - 1));
                assert_eq!(unescaped_len(value.as_bytes()), if special.is_ascii() { place } else { value.len() });
                let mut out = Vec::new();
                write_jackson_string(&value, &mut out);
                assert_eq!(out, slowly(&value), "{value:?}");
            }
        }
    }

    #[test]
    fn every_character_is_escaped_correctly_at_every_position() {
        let ascii = (0..128u8).map(char::from);
        for c in
            ascii.chain(['\u{80}', '\u{a0}', '\u{7ff}', '\u{800}', '\u{ffff}', '\u{10000}', '\u{1f600}', '\u{10ffff}'])
        {
            for len in 0..20 {
                for place in 0..=len {
                    for other in ["a", "\"", "\u{7f}", "é", "\u{1f600}"] {
                        let value = format!("{}{c}{}", other.repeat(place), other.repeat(len - place));
                        let mut out = Vec::new();
                        write_jackson_string(&value, &mut out);
                        assert_eq!(out, slowly(&value), "{value:?}");
                    }
                }
            }
        }
    }
}
