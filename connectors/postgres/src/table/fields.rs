//! Splits a line of COPY's text format at its tabs.

const WORD_BYTES: usize = size_of::<u64>();
const TABS: u64 = u64::from_le_bytes([b'\t'; WORD_BYTES]);
const LOW_BITS: u64 = u64::from_le_bytes([0x7f; WORD_BYTES]);
/// The rest of a longer field is searched with `memchr`.
const SHORT_FIELD_BYTES: usize = 64;

/// The fields of a line, with their escapes. Most are so short that a call of `memchr` for each takes twice as long as
/// this one pass over the line's words.
pub(super) struct Fields<'a> {
    line: &'a [u8],
    /// The start of the next field. After the last field, it lies beyond the line.
    start: usize,
    word_start: usize,
    /// The highest bit of each byte of that word that is a tab and has not ended a field yet.
    tabs: u64,
}

impl<'a> Fields<'a> {
    #[inline]
    pub(super) fn new(line: &'a [u8]) -> Self {
        Self { line, start: 0, word_start: 0, tabs: tabs_of_first_word(line) }
    }

    #[inline]
    fn next_tab(&mut self) -> Option<usize> {
        while self.tabs == 0 {
            self.word_start += WORD_BYTES;
            if self.word_start > self.start + SHORT_FIELD_BYTES {
                self.word_start += memchr::memchr(b'\t', self.line.get(self.word_start..)?)?;
            }
            self.tabs = tabs_of_first_word(self.line.get(self.word_start..)?);
        }

        let tab = self.word_start + self.tabs.trailing_zeros() as usize / 8;
        self.tabs &= self.tabs - 1;
        Some(tab)
    }
}

impl<'a> Iterator for Fields<'a> {
    type Item = &'a [u8];

    #[inline]
    fn next(&mut self) -> Option<&'a [u8]> {
        if self.start > self.line.len() {
            return None;
        }

        let end = self.next_tab().unwrap_or(self.line.len());
        let start = std::mem::replace(&mut self.start, end + 1);
        self.line.get(start..end)
    }
}

#[inline]
fn tabs_of_first_word(bytes: &[u8]) -> u64 {
    let word = match bytes.first_chunk() {
        Some(word) => u64::from_le_bytes(*word),
        None => bytes.iter().rfold(0, |word, byte| (word << 8) | u64::from(*byte)),
    };

    // The sum sets the highest bit of each byte whose other bits are not all zero, and never carries into the next byte.
    let differences = word ^ TABS;
    !(((differences & LOW_BITS) + LOW_BITS) | differences | LOW_BITS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_of_any_length_and_content_are_found() {
        for length in 0..100 {
            for filler in [0, 0x08, b'\t', 0x89, 0xff] {
                let field = vec![filler; length];
                for line in [field.clone(), [&field[..], b"\ta\t\t", &field].concat()] {
                    assert!(Fields::new(&line).eq(line.split(|byte| *byte == b'\t')), "{line:?}");
                }
            }
        }
    }
}
