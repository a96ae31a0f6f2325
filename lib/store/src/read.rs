//! Reads an object, or a range of it, into memory.

use crate::{
    content::{Content, ContentRequest, ContentSource, MAX_RESUMES, extent, next_chunk},
    error::{Error, Result},
    runtime::{Observer, Watch},
};
use bytes::Bytes;
use std::ops::Range;

/// Memory that is reserved before the bytes have arrived.
const MAX_RESERVED_BYTES: u64 = 64 * 1024 * 1024;

/// The bytes of an object in `range`. There are fewer only if the object ends earlier.
pub fn read_range(source: &dyn ContentSource, observer: &dyn Observer, key: &str, range: Range<u64>) -> Result<Bytes> {
    if range.is_empty() {
        return Ok(Bytes::new());
    }

    let operation = format!("reading {key}");
    let request = ContentRequest { key, version: "", start: range.start, end: Some(range.end) };
    let mut attempts = 0;
    loop {
        let Some(Content { status, headers, mut body }) = source.fetch(observer, &request)? else {
            return Ok(Bytes::new());
        };

        // A store may ignore the range, and send the whole object.
        let extent = extent(status, &headers, None).filter(|extent| extent.next <= range.start);
        let invalid = || Error::invalid_response(&operation, "the response is not the requested content");
        let extent = extent.ok_or_else(invalid)?;
        let known_end = extent.min_length.min(range.end);

        let mut position = extent.next;
        let mut content = Vec::with_capacity(known_end.saturating_sub(range.start).min(MAX_RESERVED_BYTES) as usize);
        let watch = Watch::new(observer);
        let cause = loop {
            let received = next_chunk(source, &watch, &mut body)?;
            watch.resumed();
            match received {
                Some(Ok(chunk)) => {
                    content.extend_from_slice(overlap(&chunk, position, &range));
                    position += chunk.len() as u64;
                    // A response with just the range is read to its end, which keeps the connection usable.
                    if position > range.end {
                        return Ok(content.into());
                    }
                }
                None if position >= known_end => return Ok(content.into()),
                None => break format!("the response ends after {position} bytes"),
                Some(Err(cause)) => break cause,
            }
        };

        attempts += 1;
        if attempts > MAX_RESUMES || observer.cancelled() {
            return Err(Error::invalid_response(&operation, cause));
        }
    }
}

/// The part of `chunk`, which begins at `position`, that is in `range`.
fn overlap<'a>(chunk: &'a [u8], position: u64, range: &Range<u64>) -> &'a [u8] {
    let index = |offset: u64| offset.saturating_sub(position).min(chunk.len() as u64) as usize;
    &chunk[index(range.start)..index(range.end)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_bytes_in_the_range_are_kept() {
        let kept = [0, 8, 10, 12, 14].map(|position| overlap(b"abcd", position, &(10..14)));
        assert_eq!(kept, [&b""[..], b"cd", b"abcd", b"ab", b""]);
    }
}
