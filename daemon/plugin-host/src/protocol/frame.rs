//! Frames: a fixed header, a JSON head and binary data.

use bytes::Bytes;
use std::io::{self, IoSlice, Read, Write};

/// The maximum size of the record batch in one call.
pub const MAX_DATA_BYTES: usize = 256 << 20;
/// The size of the largest JSON head.
pub(crate) const MAX_HEAD_BYTES: usize = 64 << 20;

const HEADER_BYTES: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Request = 1,
    Notification = 2,
    Result = 3,
    Error = 4,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Frame {
    pub(super) kind: Kind,
    pub(super) id: u32,
    pub(super) head: Vec<u8>,
    pub(super) data: Bytes,
}

/// Why a connection cannot be read any further.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FrameError {
    #[error("the connection is closed")]
    Closed(#[from] io::Error),
    #[error("a frame starts with the bytes {0:02x?}")]
    Header([u8; 4]),
    #[error("the {part} of a frame has {bytes} bytes, more than the limit of {limit}")]
    TooLarge { part: &'static str, bytes: usize, limit: usize },
    #[error("the head of a frame is invalid: {0}")]
    Head(#[from] serde_json::Error),
    #[error("response {0} belongs to no request")]
    UnknownId(u32),
    #[error("too many requests are unanswered")]
    TooManyRequests,
}

/// Rejects lengths that a reader would reject.
pub(super) fn check_lengths(head: usize, data: usize) -> Result<(), FrameError> {
    let parts = [("head", head, MAX_HEAD_BYTES), ("data", data, MAX_DATA_BYTES)];
    match parts.into_iter().find(|(_, bytes, limit)| bytes > limit) {
        Some((part, bytes, limit)) => Err(FrameError::TooLarge { part, bytes, limit }),
        None => Ok(()),
    }
}

pub(super) fn read(input: &mut impl Read) -> Result<Frame, FrameError> {
    let mut header = [[0; 4]; 4];
    input.read_exact(header.as_flattened_mut())?;
    let kind = match header[0] {
        [1, 0, 0, 0] => Kind::Request,
        [2, 0, 0, 0] => Kind::Notification,
        [3, 0, 0, 0] => Kind::Result,
        [4, 0, 0, 0] => Kind::Error,
        other => return Err(FrameError::Header(other)),
    };
    let [_, id, head, data] = header.map(u32::from_le_bytes);
    check_lengths(head as usize, data as usize)?;
    Ok(Frame { kind, id, head: read_part(input, head)?, data: read_part(input, data)?.into() })
}

/// The buffer is not initialized, so a claimed length costs no resident memory until its bytes arrive.
fn read_part(input: &mut impl Read, length: u32) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(length as usize);
    input.take(length.into()).read_to_end(&mut bytes)?;
    if bytes.len() == length as usize { Ok(bytes) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
}

/// Writes a frame whose lengths have passed [`check_lengths`], without copying its parts.
pub(super) fn write(output: &mut impl Write, kind: Kind, id: u32, head: &[u8], data: &[u8]) -> io::Result<()> {
    let header = [kind as u32, id, head.len() as u32, data.len() as u32].map(u32::to_le_bytes);
    let mut parts = [header.as_flattened(), head, data].map(IoSlice::new);
    let (mut parts, mut left) = (&mut parts[..], HEADER_BYTES + head.len() + data.len());
    while left > 0 {
        match output.write_vectored(parts) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(written) => {
                left -= written;
                IoSlice::advance_slices(&mut parts, written);
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{collection::vec, prelude::*, sample::Index, test_runner::RngSeed};

    /// Moves at most `step` bytes in each call, as a socket may.
    struct Trickle<T> {
        inner: T,
        step: usize,
    }

    impl<T: Read> Read for Trickle<T> {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            let length = buffer.len().min(self.step);
            self.inner.read(&mut buffer[..length])
        }
    }

    impl<T: Write> Write for Trickle<T> {
        fn write(&mut self, buffer: &[u8]) -> io::Result<usize> {
            self.inner.write(&buffer[..buffer.len().min(self.step)])
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn frames() -> impl Strategy<Value = Vec<Frame>> {
        let kinds = prop::sample::select(vec![Kind::Request, Kind::Notification, Kind::Result, Kind::Error]);
        let parts = (kinds, any::<u32>(), vec(any::<u8>(), 0..40), vec(any::<u8>(), 0..200));
        vec(parts.prop_map(|(kind, id, head, data)| Frame { kind, id, head, data: data.into() }), 1..5)
    }

    fn written(frames: &[Frame], step: usize) -> Vec<u8> {
        let mut output = Trickle { inner: Vec::new(), step };
        for frame in frames {
            write(&mut output, frame.kind, frame.id, &frame.head, &frame.data).unwrap();
        }
        output.inner
    }

    fn read_all(bytes: &[u8], step: usize) -> Vec<Frame> {
        let mut input = Trickle { inner: bytes, step };
        std::iter::from_fn(|| read(&mut input).ok()).collect()
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(40), failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn frames_survive_any_fragmentation(frames in frames(), writes in 1..300_usize, reads in 1..300_usize) {
            prop_assert_eq!(read_all(&written(&frames, writes), reads), frames);
        }

        #[test]
        fn a_truncated_stream_yields_only_its_complete_frames(frames in frames(), end in any::<Index>()) {
            let bytes = written(&frames, usize::MAX);
            let end = end.index(bytes.len());
            let complete = (0..frames.len()).filter(|last| written(&frames[..=*last], usize::MAX).len() <= end).count();
            prop_assert_eq!(&read_all(&bytes[..end], 7)[..], &frames[..complete]);
        }

        #[test]
        fn a_damaged_stream_yields_only_bytes_that_it_has(frames in frames(), damage in vec(any::<(Index, u8)>(), 1..4)) {
            let mut bytes = written(&frames, usize::MAX);
            for (at, byte) in damage {
                *at.get_mut(&mut bytes) = byte;
            }
            prop_assert!(bytes.starts_with(&written(&read_all(&bytes, 64), usize::MAX)));
        }
    }

    #[test]
    fn a_claimed_length_above_the_limit_is_rejected_before_anything_is_read() {
        let header = [3, 1, 0, MAX_DATA_BYTES as u32 + 1].map(u32::to_le_bytes);
        let error = read(&mut header.as_flattened()).unwrap_err();
        assert_eq!(error.to_string(), "the data of a frame has 268435457 bytes, more than the limit of 268435456");
    }
}
