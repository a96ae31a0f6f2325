//! Keeps rare captured rows from holding on to large blocks of input.
//!
//! A record shares the memory of the input block that contains its frame, but the queues count only the record's own
//! bytes. If most frames are captured rows, the two sizes are about equal. If captured rows are rare, each would keep a
//! whole block alive. So after a run of frames without a captured row, frames are copied out of their block until the
//! next captured row arrives.

use bytes::Bytes;

/// After this many bytes without a captured row, frames are copied.
const APART: usize = 8 * 1024;

/// Bytes of frames since the last captured row.
#[derive(Debug, Default)]
pub(super) struct FrameCopier(usize);

impl FrameCopier {
    /// A frame's message. It is copied to its own allocation while captured rows are rare.
    pub(crate) fn detach(&self, message: Bytes) -> Bytes {
        if self.0 > APART { Bytes::copy_from_slice(&message) } else { message }
    }

    /// Counts a frame of this length; `captured` says whether it became a record.
    pub(crate) fn count(&mut self, length: usize, captured: bool) {
        self.0 = if captured { 0 } else { self.0.saturating_add(length) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_copied(copier: &FrameCopier, block: &Bytes) -> bool {
        let message = copier.detach(block.slice(100..200));
        assert_eq!(message, block.slice(100..200));
        message.as_ptr() != block.slice(100..200).as_ptr()
    }

    #[test]
    fn a_rare_row_does_not_keep_its_block() {
        let block = Bytes::from(vec![7; 65_536]);
        let mut copier = FrameCopier::default();
        assert!(!is_copied(&copier, &block));
        for _ in 0..10 {
            copier.count(1000, false);
        }
        assert!(is_copied(&copier, &block));
        copier.count(100, true);
        assert!(!is_copied(&copier, &block), "rows that stand together share their block");
    }
}
