//! Reads an object, or a range of it, into memory.

use crate::{
    client::{Client, Request, Response},
    download::{MAX_RESUMES, extent},
    encryption::with_customer_key,
    error::{Details, root_cause},
    exchange::Expect,
};
use bytes::Bytes;
use levada_store::{Error, Observer, Permission, Progress, Result, Watch};
use std::{ops::Range, pin::pin};

/// Memory that is reserved before the bytes have arrived.
const MAX_RESERVED_BYTES: u64 = 64 * 1024 * 1024;

impl Client {
    /// The bytes of an object in `range`. There are fewer only if the object ends earlier.
    pub(crate) fn read(&self, observer: &dyn Observer, key: &str, range: Range<u64>) -> Result<Bytes> {
        if range.is_empty() {
            return Ok(Bytes::new());
        }
        let (operation, mut attempts) = (format!("reading {key}"), 0);
        loop {
            let request = Request::new(&operation, Some(key), Permission::Read, Expect::Stream);
            let response = self.send(observer, &request, |sdk, attach| {
                let get = with_customer_key!(sdk.get_object(), self);
                let get = get.bucket(&self.bucket).key(key).range(format!("bytes={}-{}", range.start, range.end - 1));
                get.customize().interceptor(attach).send()
            });
            let Response { output, status, headers } = match response {
                Err(error) if error.status() == Some(416) => return Ok(Bytes::new()),
                other => other?,
            };
            // A store may ignore the range, and send the whole object.
            let extent = extent(status, &headers, None).filter(|extent| extent.next <= range.start);
            let invalid = || Error::invalid_response(&operation, "the response is not the requested content");
            let (extent, mut body) = (extent.ok_or_else(invalid)?, output.body);
            let (mut position, known_end) = (extent.next, extent.min_length.min(range.end));
            let mut content =
                Vec::with_capacity(known_end.saturating_sub(range.start).min(MAX_RESERVED_BYTES) as usize);
            let watch = Watch::new(observer);
            let cause = loop {
                let received = self.runtime.block_on(&self.store, &watch, &Progress::default(), pin!(body.next()))?;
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
                    Some(Err(cause)) => break root_cause(&cause),
                }
            };
            attempts += 1;
            if attempts > MAX_RESUMES || observer.cancelled() {
                return Err(Error::invalid_response(&operation, cause));
            }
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
