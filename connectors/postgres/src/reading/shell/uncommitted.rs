//! Large transactions, which the server sends in parts before their end. The parts are kept aside, and the machine gets the
//! whole transaction at its commit, as if it had come then.

use super::spill::{Replay, Spill};
use crate::{
    error::{Error, Result},
    pgoutput::{Message, Piece, Relation},
};
use std::{
    collections::HashMap,
    path::{Path, PathBuf},
};

/// Bytes of memory that all of them may take before they are written.
const MEMORY: usize = 16 << 20;

/// What became of a message.
pub(super) enum Routed {
    /// It belongs to a transaction that is sent whole.
    Plain,
    /// It was kept, or was about a transaction that is kept.
    Kept,
    /// It is the commit of a transaction that was kept.
    Committed(Box<Committed>),
}

/// A transaction that was sent in parts and has committed.
pub(super) struct Committed {
    /// Its first message.
    pub begin: Message<'static>,
    /// The messages that were kept.
    pub messages: Replay,
    /// Position behind its commit.
    pub end: u64,
}

/// The transactions that have not ended.
#[derive(Debug)]
pub(super) struct Uncommitted {
    directory: PathBuf,
    spills: HashMap<u32, Spill>,
    /// The transaction that the messages now are of.
    open: Option<u32>,
    /// Whether anybody wants the rows of a table that was announced.
    wanted: HashMap<u32, bool>,
}

impl Uncommitted {
    /// With files in `directory`, or else in the data directory.
    pub fn new(directory: Option<&str>) -> Self {
        let directory = directory.filter(|path| !path.trim().is_empty());
        let directory = directory.map_or_else(levada_formats::spill_directory, PathBuf::from);
        Self { directory, spills: HashMap::new(), open: None, wanted: HashMap::new() }
    }

    /// Where the files are.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Takes a message if it is about a transaction that is sent in parts. `wants` says whether a table's rows are needed.
    pub fn route(&mut self, lsn: u64, message: &[u8], wants: impl Fn(&Relation) -> bool) -> Result<Routed> {
        match (Piece::parse(message)?, self.open) {
            (None, None) => return Ok(Routed::Plain),
            (Some(Piece::Stop), _) => self.open = None,
            (_, Some(open)) => self.keep(open, lsn, message, wants)?,
            (Some(Piece::Start(xid)), None) => {
                self.spills.entry(xid).or_default();
                self.open = Some(xid);
            }
            (Some(Piece::Abort { xid, part }), None) => {
                if xid == part {
                    self.spills.remove(&xid);
                } else if let Some(spill) = self.spills.get_mut(&xid) {
                    spill.abort(part);
                }
            }
            (Some(Piece::Commit { xid, commit, end, micros }), None) => {
                let unknown = || Error::Protocol("the end of a transaction without its beginning".to_owned());
                let messages = self.spills.remove(&xid).ok_or_else(unknown)?.replay(&self.directory)?;
                let begin = Message::Begin { commit, commit_micros: micros, xid };
                return Ok(Routed::Committed(Box::new(Committed { begin, messages, end })));
            }
        }
        Ok(Routed::Kept)
    }

    /// Keeps a message, unless it is of a row that nobody wants: without a filter of the publication's the server sends the
    /// rows of all tables.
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
        self.spills.entry(open).or_default().keep(&self.directory, xid, lsn, kind, rest)?;
        if self.spills.values().map(Spill::in_memory).sum::<usize>() > MEMORY {
            for spill in self.spills.values_mut() {
                spill.write_out(&self.directory)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn relation(oid: u8, name: &str) -> Vec<u8> {
        let mut message = vec![b'R', 0, 0, 0, 7, 0, 0, 0, oid];
        message.extend_from_slice(format!("public\0{name}\0d\0\0").as_bytes());
        message
    }

    #[test]
    fn rows_that_nobody_wants_are_not_kept() {
        let home = tempfile::tempdir().unwrap();
        let mut uncommitted = Uncommitted::new(home.path().to_str());
        let wants = |relation: &Relation| relation.name == "wanted";
        let insert = |oid: u8| [b"I\0\0\0\x07\0\0\0", &[oid][..], b"N\0\0"].concat();
        for message in [relation(1, "wanted"), relation(2, "other"), insert(1), insert(2), insert(3)] {
            uncommitted.keep(7, 1, &message, wants).unwrap();
        }
        let mut replay = uncommitted.spills.remove(&7).unwrap().replay(home.path()).unwrap();
        let kept = std::iter::from_fn(|| replay.next(home.path()).unwrap());
        let kept: Vec<_> = kept.map(|kept| (kept.message[0], kept.message[4])).collect();
        // Of one that was not announced nobody knows.
        assert_eq!(kept, [(b'R', 1), (b'R', 2), (b'I', 1), (b'I', 3)]);
    }

    #[test]
    fn files_go_to_the_data_directory_unless_the_key_names_another() {
        let data = Path::new(env!("CARGO_MANIFEST_DIR"));
        levada_formats::use_data_directory(data.to_owned());
        for unset in [None, Some(" ")] {
            assert_eq!(Uncommitted::new(unset).directory(), data);
        }
        assert_eq!(Uncommitted::new(Some("spills")).directory(), Path::new("spills"));
    }

    #[test]
    fn only_what_commits_comes_back() {
        let mut uncommitted = Uncommitted::new(None);
        let mut route = |message: &[u8]| uncommitted.route(1, message, |_| true);
        let commit = |xid: u8| [&b"c\0\0\0"[..], &[xid], &[0; 25]].concat();
        // Transaction 7 with its subtransaction 8, which is rolled back, and transaction 9, which is rolled back whole.
        let parts: [&[u8]; 9] = [
            b"S\0\0\0\x07",
            b"I\0\0\0\x07kept",
            b"I\0\0\0\x08gone",
            b"E",
            b"S\0\0\0\x09",
            b"I\0\0\0\x09gone",
            b"E",
            b"A\0\0\0\x07\0\0\0\x08",
            b"A\0\0\0\x09\0\0\0\x09",
        ];
        assert!(parts.into_iter().all(|part| matches!(route(part), Ok(Routed::Kept))));
        assert!(matches!(route(b"B"), Ok(Routed::Plain)));
        assert!(route(&commit(9)).is_err());
        let Ok(Routed::Committed(mut committed)) = route(&commit(7)) else { panic!("no commit") };
        let kept = std::iter::from_fn(|| committed.messages.next(Path::new("")).unwrap());
        assert_eq!(kept.map(|kept| kept.message).collect::<Vec<_>>(), ["Ikept"]);
    }
}
