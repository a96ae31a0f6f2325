//! Read buffers that are reused once no line refers to them.
//!
//! The page faults of fresh buffers cost more than the reads themselves, so each task reuses a few. The pool is bounded
//! (invariant 9), and is released when the task is idle.

use bytes::Bytes;

/// Size of a full read buffer.
pub(crate) const BUFFER: usize = 512 * 1024;

/// The maximum number of buffers that are kept for reuse.
const KEPT: usize = 8;

/// The pool of one task.
#[derive(Default)]
pub(crate) struct Buffers {
    lent: Vec<Bytes>,
}

impl Buffers {
    /// An empty buffer with a capacity of at least `capacity` bytes.
    pub(crate) fn take(&mut self, capacity: usize) -> Vec<u8> {
        if capacity > BUFFER / 2 && capacity <= BUFFER {
            if let Some(index) = self.lent.iter().position(Bytes::is_unique) {
                let mut bytes = self.lent.swap_remove(index);
                // Shorten it first, so that the conversion to a vector moves no bytes. Keep one byte, because an empty
                // `Bytes` releases its memory.
                bytes.truncate(1);
                let mut buffer = Vec::from(bytes);
                buffer.clear();
                if buffer.capacity() >= capacity {
                    return buffer;
                }
            }
            return Vec::with_capacity(BUFFER);
        }
        Vec::with_capacity(capacity)
    }

    /// Freezes a buffer for sharing; a full-size one is remembered.
    pub(crate) fn freeze(&mut self, buffer: Vec<u8>) -> Bytes {
        let full_size = buffer.capacity() == BUFFER;
        let bytes = Bytes::from(buffer);
        if full_size {
            if self.lent.len() == KEPT {
                self.lent.remove(0);
            }
            self.lent.push(bytes.clone());
        }
        bytes
    }

    /// Takes back a buffer that was not frozen.
    pub(crate) fn put_back(&mut self, mut buffer: Vec<u8>) {
        buffer.clear();
        if buffer.capacity() == BUFFER && self.lent.len() < KEPT {
            self.lent.push(Bytes::from(buffer));
        }
    }

    /// Frees all buffers.
    pub(crate) fn release(&mut self) {
        self.lent = Vec::new();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_buffer_is_used_again_only_when_nothing_points_into_it() {
        let mut buffers = Buffers::default();
        let mut first = buffers.take(BUFFER);
        first.extend_from_slice(b"line\nrest");
        let address = first.as_ptr();
        let frozen = buffers.freeze(first);
        let line = frozen.slice(0..4);
        drop(frozen);
        let other = buffers.take(BUFFER);
        assert_ne!(other.as_ptr(), address);
        assert_eq!(line, "line");
        drop(line);
        let again = buffers.take(BUFFER);
        assert_eq!((again.as_ptr(), again.len(), again.capacity()), (address, 0, BUFFER));
    }
}
