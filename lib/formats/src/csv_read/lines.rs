//! Splits decoded text into lines.

use super::failed;
use crate::{FormatError, ReadLimits, Result};
use std::{
    io::{BufRead, Read},
    mem,
};

/// A line, valid until the next one is read.
#[derive(Clone, Copy)]
pub(super) struct Line<'a> {
    pub number: u64,
    /// Its text without the line ending.
    pub text: &'a str,
    pub ending: &'static str,
}

/// The lines of a file. Only a line that spans two reads is copied.
pub(super) struct Lines<R> {
    input: R,
    line_end: u8,
    keep_carriage_return: bool,
    limits: ReadLimits,
    /// The number of lines read.
    pub count: u64,
    /// The length of the last line, if that is still in the buffer of `input`.
    borrowed: usize,
    /// The last line, if it was copied.
    joined: Vec<u8>,
}

impl<R: BufRead> Lines<R> {
    pub(super) fn new(input: R, line_end: u8, keep_carriage_return: bool, limits: ReadLimits) -> Self {
        Self { input, line_end, keep_carriage_return, limits, count: 0, borrowed: 0, joined: Vec::new() }
    }

    /// The next line; `None` at the end of the file.
    #[inline]
    pub(super) fn next_line(&mut self) -> Result<Option<Line<'_>>> {
        let number = self.count + 1;
        let unreadable = |cause| failed(&cause, number);
        // Allow for CRLF, plus one byte to detect an oversized line.
        let max_bytes = self.limits.record_bytes() + 3;

        self.input.consume(mem::take(&mut self.borrowed));
        let bytes = match memchr::memchr(self.line_end, self.input.fill_buf().map_err(unreadable)?) {
            Some(end) => {
                self.borrowed = end + 1;
                &self.input.fill_buf().map_err(unreadable)?[..=end]
            }
            None => {
                self.joined.clear();
                let mut rest = (&mut self.input).take(max_bytes as u64);
                rest.read_until(self.line_end, &mut self.joined).map_err(unreadable)?;
                &self.joined
            }
        };
        if bytes.is_empty() {
            return Ok(None);
        }

        self.count = number;
        if bytes.len() >= max_bytes {
            return Err(self.limits.too_large(format_args!("line {number}")));
        }

        let ending = match bytes {
            [.., b'\r'] if self.line_end == b'\r' => "\r",
            _ if self.line_end == b'\r' => "",
            [.., b'\r', b'\n'] if !self.keep_carriage_return => "\r\n",
            [.., b'\n'] => "\n",
            _ => "",
        };
        let text = simdutf8::basic::from_utf8(&bytes[..bytes.len() - ending.len()])
            .map_err(|_| FormatError::record(format!("line {number} is not valid UTF-8")))?;
        Ok(Some(Line { number, text, ending }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::BufReader;

    #[test]
    fn lines_and_their_limit_do_not_depend_on_the_size_of_reads() {
        let text = "añb\r\n\n€uro\nmuch too long\n";
        for capacity in 1..=text.len() {
            let input = BufReader::with_capacity(capacity, text.as_bytes());
            let mut lines = Lines::new(input, b'\n', false, ReadLimits::new(6));

            for expected in [(1, "añb", "\r\n"), (2, "", "\n"), (3, "€uro", "\n")] {
                let line = lines.next_line().unwrap().unwrap();
                assert_eq!((line.number, line.text, line.ending), expected);
            }
            let error = lines.next_line().err().unwrap().to_string();
            assert!(error.contains("line 4 has more than 6 bytes"), "{error}");
        }
    }
}
