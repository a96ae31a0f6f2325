//! Large transactions, which the server streams in parts before they commit (protocol version 2). The parts are
//! buffered, and the stream replays the whole transaction at its commit.
//!
//! Messages accumulate in memory, and are spilled to the transaction's file in blocks. A restart needs none of this,
//! because the server resends an uncommitted transaction from its start.

use crate::{
    error::{Error, Result},
    pgoutput::{Message, Piece, Relation},
};
use bytes::{Buf, BufMut, Bytes};
use std::collections::{HashMap, HashSet, VecDeque};

/// The size at which a transaction's messages are spilled as a block.
const BLOCK_BYTES: usize = 1 << 20;
/// Blocks that all transactions together may have in memory.
const MEMORY_BLOCKS: usize = 16;

/// What the shell has to do with the spill file of transaction `xid`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum SpillCommand {
    /// Append the block. The first block creates the file.
    Append {
        /// The transaction.
        xid: u32,
        /// The bytes.
        block: Vec<u8>,
    },
    /// Read a block: `Response::Block`.
    Read {
        /// The transaction.
        xid: u32,
        /// Where the block begins in the file.
        at: u64,
        /// Bytes of the block.
        length: usize,
    },
    /// Remove the file.
    Remove(u32),
}

/// How a message was handled.
#[derive(Debug)]
pub(super) enum Routed {
    /// It belongs to a transaction that is sent whole.
    Plain,
    /// It was buffered, or concerned a buffered transaction.
    Kept,
    /// It is the commit of a buffered transaction. Has the position after the commit, and the transaction's first
    /// message.
    Committed(u64, Message<'static>),
}

/// The next step of a transaction that has committed.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Replayed {
    /// A message as protocol version 1 has it, and its position.
    Message(u64, Bytes),
    /// The next block has to be read first.
    Wait(SpillCommand),
    /// The transaction ends before this position.
    End(u64),
}

/// The messages of one transaction so far. Each is prefixed with its length, position and subtransaction id.
#[derive(Debug, Default)]
struct Parts {
    /// Lengths of the blocks in the file.
    blocks: VecDeque<usize>,
    /// The messages after those blocks.
    memory: Vec<u8>,
    /// The subtransactions that were rolled back.
    aborted: HashSet<u32>,
}

impl Parts {
    fn write_out(&mut self, xid: u32) -> Option<SpillCommand> {
        let block = Some(std::mem::take(&mut self.memory)).filter(|block| !block.is_empty())?;
        self.blocks.push_back(block.len());
        Some(SpillCommand::Append { xid, block })
    }
}

/// A committed transaction whose messages are being replayed.
#[derive(Debug)]
struct Replay {
    xid: u32,
    end: u64,
    parts: Parts,
    /// Bytes of the file that were read.
    read: u64,
    /// What is left of the current block.
    block: Bytes,
}

impl Replay {
    fn next(&mut self) -> Result<Replayed> {
        loop {
            if self.block.is_empty() {
                if let Some(length) = self.parts.blocks.pop_front() {
                    let at = self.read;
                    self.read += length as u64;
                    return Ok(Replayed::Wait(SpillCommand::Read { xid: self.xid, at, length }));
                }
                if self.parts.memory.is_empty() {
                    return Ok(Replayed::End(self.end));
                }
                self.block = std::mem::take(&mut self.parts.memory).into();
            }
            let damaged = || Error::Protocol("a transaction whose file is damaged".to_owned());
            let (lsn, xid, message) = take_message(&mut self.block).ok_or_else(damaged)?;
            // The server announces a table once for the whole transaction, even if that subtransaction is rolled back.
            if message.first() == Some(&b'R') || !self.parts.aborted.contains(&xid) {
                // A record shares the memory of its message, and a small one must not keep a whole block alive.
                let message = if message.len() < BLOCK_BYTES { Bytes::copy_from_slice(&message) } else { message };
                return Ok(Replayed::Message(lsn, message));
            }
        }
    }
}

fn take_message(block: &mut Bytes) -> Option<(u64, u32, Bytes)> {
    let length = block.try_get_u32().ok()? as usize;
    let lsn = block.try_get_u64().ok()?;
    let xid = block.try_get_u32().ok()?;
    (length <= block.len()).then(|| (lsn, xid, block.split_to(length)))
}

/// The transactions that have not ended, and the one that has just committed.
#[derive(Debug)]
pub(super) struct Uncommitted {
    /// The file commands that the shell has not executed yet.
    pub commands: VecDeque<SpillCommand>,
    /// The size at which a transaction's messages are spilled as a block.
    pub block_bytes: usize,
    transactions: HashMap<u32, Parts>,
    /// The transaction whose messages are being received.
    open: Option<u32>,
    /// Whether the rows of each announced table are needed.
    wanted: HashMap<u32, bool>,
    replay: Option<Replay>,
}

impl Uncommitted {
    pub(super) fn new() -> Self {
        let transactions = HashMap::new();
        let wanted = HashMap::new();
        Self { commands: VecDeque::new(), block_bytes: BLOCK_BYTES, transactions, open: None, wanted, replay: None }
    }

    /// Handles a message if it belongs to a transaction that is streamed in parts. `wants` returns whether a table's
    /// rows are needed.
    pub(super) fn route(&mut self, lsn: u64, message: &[u8], wants: impl Fn(&Relation) -> bool) -> Result<Routed> {
        match (Piece::parse(message)?, self.open) {
            (None, None) => return Ok(Routed::Plain),
            (Some(Piece::Stop), _) => self.open = None,
            (_, Some(open)) => self.keep(open, lsn, message, wants)?,
            (Some(Piece::Start(xid)), None) => {
                self.transactions.entry(xid).or_default();
                self.open = Some(xid);
            }
            (Some(Piece::Abort { xid, part }), None) if xid == part => {
                let has_file = self.transactions.remove(&xid).is_some_and(|parts| !parts.blocks.is_empty());
                self.commands.extend(has_file.then_some(SpillCommand::Remove(xid)));
            }
            (Some(Piece::Abort { xid, part }), None) => {
                if let Some(parts) = self.transactions.get_mut(&xid) {
                    parts.aborted.insert(part);
                }
            }
            (Some(Piece::Commit { xid, commit, end, micros }), None) => {
                let unknown = || Error::Protocol("the end of a transaction without its beginning".to_owned());
                let parts = self.transactions.remove(&xid).ok_or_else(unknown)?;
                self.replay = Some(Replay { xid, end, parts, read: 0, block: Bytes::new() });
                return Ok(Routed::Committed(end, Message::Begin { commit, commit_micros: micros, xid }));
            }
        }
        Ok(Routed::Kept)
    }

    /// Buffers a message, unless it is a row that is not needed. An unfiltered publication sends the rows of all
    /// tables.
    fn keep(&mut self, open: u32, lsn: u64, message: &[u8], wants: impl Fn(&Relation) -> bool) -> Result<()> {
        let Some((xid, kind, rest)) = Piece::within(open, message)? else { return Ok(()) };
        match kind {
            b'R' => {
                if let Message::Relation(relation) = Message::parse(&[&[kind], rest].concat())? {
                    self.wanted.insert(relation.oid, wants(&relation));
                }
            }
            b'I' | b'U' | b'D' => {
                let oid = rest.first_chunk().map(|oid| u32::from_be_bytes(*oid));
                if oid.and_then(|oid| self.wanted.get(&oid)) == Some(&false) {
                    return Ok(());
                }
            }
            _ => {}
        }
        let length = u32::try_from(rest.len() + 1).map_err(|_| Error::Protocol("a message beyond 4 GiB".to_owned()))?;
        let parts = self.transactions.entry(open).or_default();
        parts.memory.put_u32(length);
        parts.memory.put_u64(lsn);
        parts.memory.put_u32(xid);
        parts.memory.put_u8(kind);
        parts.memory.put_slice(rest);
        if parts.memory.len() >= self.block_bytes {
            self.commands.extend(parts.write_out(open));
        }
        if self.transactions.values().map(|parts| parts.memory.len()).sum::<usize>() > MEMORY_BLOCKS * self.block_bytes
        {
            self.commands.extend(self.transactions.iter_mut().filter_map(|(xid, parts)| parts.write_out(*xid)));
        }
        Ok(())
    }

    /// Whether a file has to be written, or a transaction that has committed has messages left.
    pub(crate) fn is_busy(&self) -> bool {
        !self.commands.is_empty() || self.replay.is_some()
    }

    /// The next step of the transaction that has committed, if there is one.
    pub(crate) fn replay(&mut self) -> Result<Option<Replayed>> {
        let step = self.replay.as_mut().map(Replay::next).transpose()?;
        if let Some(ended) = self.replay.take_if(|_| matches!(step, Some(Replayed::End(_)))) {
            self.commands.extend((ended.read > 0).then_some(SpillCommand::Remove(ended.xid)));
        }
        Ok(step)
    }

    /// Takes the block that [`SpillCommand::Read`] requested.
    pub(crate) fn block_read(&mut self, block: Bytes) {
        if let Some(replay) = &mut self.replay {
            replay.block = block;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn commit(xid: u8) -> Vec<u8> {
        [&b"c\0\0\0"[..], &[xid], &[0; 25]].concat()
    }

    fn keep(uncommitted: &mut Uncommitted, messages: &[&[u8]]) {
        for message in messages {
            let routed = uncommitted.route(1, message, |relation| relation.name == "wanted");
            assert!(matches!(routed, Ok(Routed::Kept)), "{routed:?}");
        }
    }

    /// Commits a transaction and returns its messages, executing the spill commands on the way.
    fn committed(uncommitted: &mut Uncommitted, xid: u8) -> Vec<Bytes> {
        let own = |command| match command {
            SpillCommand::Append { xid: of, block } if of == u32::from(xid) => block,
            _ => Vec::new(),
        };
        let file = Bytes::from(uncommitted.commands.drain(..).flat_map(own).collect::<Vec<_>>());
        assert!(matches!(uncommitted.route(1, &commit(xid), |_| true), Ok(Routed::Committed(..))));
        let mut messages = Vec::new();
        while let Some(step) = uncommitted.replay().unwrap() {
            match step {
                Replayed::Message(_, message) => messages.push(message),
                Replayed::Wait(SpillCommand::Read { at, length, .. }) => {
                    uncommitted.block_read(file.slice(at as usize..at as usize + length));
                }
                _ => {}
            }
        }
        messages
    }

    fn relation(xid: u8, oid: u8, name: &str) -> Vec<u8> {
        [&[b'R', 0, 0, 0, xid, 0, 0, 0, oid], format!("public\0{name}\0d\0\0").as_bytes()].concat()
    }

    #[test]
    fn drops_rows_of_uncaptured_tables() {
        let mut uncommitted = Uncommitted::new();
        let insert = |oid: u8| [b"I\0\0\0\x07\0\0\0", &[oid][..], b"N\0\0"].concat();
        let wanted = relation(7, 1, "wanted");
        let other = relation(7, 2, "other");
        keep(&mut uncommitted, &[b"S\0\0\0\x07", &wanted, &other, &insert(1), &insert(2), &insert(3), b"E"]);
        let kept: Vec<_> = committed(&mut uncommitted, 7).iter().map(|message| (message[0], message[4])).collect();
        // Rows of a table that was not announced are kept, because they may be needed.
        assert_eq!(kept, [(b'R', 1), (b'R', 2), (b'I', 1), (b'I', 3)]);
    }

    #[test]
    fn replays_only_committed_changes() {
        let mut uncommitted = Uncommitted::new();
        // Transaction 7 with its subtransaction 8, which is rolled back, and transaction 9, which is rolled back whole.
        keep(&mut uncommitted, &[b"S\0\0\0\x07", b"I\0\0\0\x07kept", &relation(8, 1, "t"), b"I\0\0\0\x08gone", b"E"]);
        keep(&mut uncommitted, &[b"S\0\0\0\x09", b"I\0\0\0\x09gone", b"E"]);
        keep(&mut uncommitted, &[b"A\0\0\0\x07\0\0\0\x08", b"A\0\0\0\x09\0\0\0\x09"]);
        assert!(matches!(uncommitted.route(1, b"B", |_| true), Ok(Routed::Plain)));
        assert!(uncommitted.route(1, &commit(9), |_| true).is_err());
        assert_eq!(committed(&mut uncommitted, 7), ["Ikept", "R\0\0\0\x01public\0t\0d\0\0"]);
        assert!(!uncommitted.is_busy(), "no file was made, so none is removed");
    }

    #[test]
    fn replays_a_spilled_transaction_in_order_and_removes_its_file() {
        let mut uncommitted = Uncommitted::new();
        let large = [&b"M\0\0\0\x07"[..], &vec![7; 3 * BLOCK_BYTES]].concat();
        keep(&mut uncommitted, &[b"S\0\0\0\x07", b"M\0\0\0\x07a", &large, &large, b"M\0\0\0\x07bc", b"E"]);
        assert_eq!(uncommitted.commands.len(), 2);
        let lengths: Vec<_> = committed(&mut uncommitted, 7).iter().map(Bytes::len).collect();
        assert_eq!(lengths, [2, 3 * BLOCK_BYTES + 1, 3 * BLOCK_BYTES + 1, 3]);
        assert_eq!(uncommitted.commands, [SpillCommand::Remove(7)]);
    }

    #[test]
    fn many_open_transactions_share_one_limit_of_memory() {
        let mut uncommitted = Uncommitted { block_bytes: 100, ..Uncommitted::new() };
        for xid in 1..=40 {
            let message = [&[b'M', 0, 0, 0, xid][..], &[0; 60]].concat();
            keep(&mut uncommitted, &[&[b'S', 0, 0, 0, xid], &message, b"E"]);
            assert!(uncommitted.transactions.values().map(|parts| parts.memory.len()).sum::<usize>() <= 1600);
        }
        keep(&mut uncommitted, &[b"A\0\0\0\x01\0\0\0\x01"]);
        assert_eq!(uncommitted.commands.back(), Some(&SpillCommand::Remove(1)));
        assert_eq!(committed(&mut uncommitted, 2).len(), 1);
    }
}
