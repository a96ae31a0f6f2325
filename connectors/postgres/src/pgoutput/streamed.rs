//! Streamed transactions of protocol version 2: parts of a transaction before its commit.

use super::reader::Reader;
use crate::error::Result;

/// A message about a transaction that is sent in parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Piece {
    /// Messages of this transaction follow.
    Start(u32),
    /// The current part ends.
    Stop,
    /// The transaction has committed.
    Commit {
        /// Its id.
        xid: u32,
        /// Position of the commit.
        commit: u64,
        /// The position after the commit.
        end: u64,
        /// Time of its commit, microseconds since 1970.
        micros: i64,
    },
    /// The transaction, or a part of it, was rolled back.
    Abort {
        /// Its id.
        xid: u32,
        /// The subtransaction id, or the transaction's own id if all of it was rolled back.
        part: u32,
    },
}

impl Piece {
    /// Reads it; `None` for any other message.
    pub(crate) fn parse(bytes: &[u8]) -> Result<Option<Self>> {
        let mut read = Reader(bytes);
        Ok(Some(match read.u8()? {
            b'S' => Self::Start(read.u32()?),
            b'E' => Self::Stop,
            b'c' => {
                let xid = read.u32()?;
                read.u8()?;
                Self::Commit { xid, commit: read.u64()?, end: read.u64()?, micros: read.micros()? }
            }
            b'A' => Self::Abort { xid: read.u32()?, part: read.u32()? },
            _ => return Ok(None),
        }))
    }

    /// Splits a message within a part of transaction `open` into its subtransaction id, its kind, and the rest in the
    /// format of version 1. `None` if the message is irrelevant.
    pub(crate) fn within(open: u32, bytes: &[u8]) -> Result<Option<(u32, u8, &[u8])>> {
        let mut read = Reader(bytes);
        Ok(match read.u8()? {
            b'Y' => None,
            b'O' => Some((open, b'O', read.0)),
            kind => Some((read.u32()?, kind, read.0)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn strips_the_subtransaction_id() {
        assert_eq!(Piece::within(5, b"I\0\0\0\x07rest").unwrap(), Some((7, b'I', &b"rest"[..])));
        assert_eq!(Piece::within(5, b"Orest").unwrap(), Some((5, b'O', &b"rest"[..])));
        assert_eq!(Piece::within(5, b"Y\0\0\0\x07").unwrap(), None);
        assert_eq!(Piece::parse(b"S\0\0\0\x07\x01").unwrap(), Some(Piece::Start(7)));
        assert_eq!(Piece::parse(b"A\0\0\0\x07\0\0\0\x08").unwrap(), Some(Piece::Abort { xid: 7, part: 8 }));
        assert_eq!(Piece::parse(b"I").unwrap(), None);
        assert!(Piece::parse(b"c\0").is_err());
    }

    proptest! {
        #[test]
        fn anything_is_read_without_a_panic(bytes in proptest::collection::vec(any::<u8>(), 0..40)) {
            let _ = (Piece::parse(&bytes), Piece::within(1, &bytes));
        }
    }
}
