//! Recognizes a file in UTF-8 among files that need `csv.file.charset`.

use crate::input::{self, RawFile};
use encoding_rs::{Encoding, UTF_8};
use levada_formats::{ReadLimits, Result, text::TextReader};
use std::io::{BufRead, BufReader, Read};

/// A few characters of an encoding such as GBK can be valid UTF-8 by chance.
const MIN_BYTES_IF_MULTIBYTE: usize = 16;

/// Whether the first `max_bytes` of a file are UTF-8 with other characters than ASCII, which `declared` would garble.
pub(super) fn is_utf8_instead(
    file: &RawFile,
    declared: &'static Encoding,
    limits: ReadLimits,
    max_bytes: u64,
) -> Result<bool> {
    // A byte order mark overrides the key anyway.
    let start = input::first_bytes(input::open_decompressed(file, limits)?, 3)?;
    if declared == UTF_8 || !declared.is_ascii_compatible() || Encoding::for_bom(&start).is_some() {
        return Ok(false);
    }

    let Ok(text) = TextReader::new(input::open_decompressed(file, limits)?, Some(UTF_8)) else { return Ok(false) };
    let mut text = BufReader::with_capacity(64 * 1024, text.take(max_bytes));
    let mut non_ascii = 0;
    loop {
        let Ok(chunk) = text.fill_buf() else { return Ok(false) };
        if chunk.is_empty() {
            return Ok(non_ascii >= if declared.is_single_byte() { 1 } else { MIN_BYTES_IF_MULTIBYTE });
        }

        if !chunk.is_ascii() {
            non_ascii += chunk.iter().filter(|byte| !byte.is_ascii()).count();
        }
        let length = chunk.len();
        text.consume(length);
    }
}
