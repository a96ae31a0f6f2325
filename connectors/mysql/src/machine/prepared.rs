//! Searches a binlog file for the transaction that prepared an XA transaction.

use crate::{
    binlog::{Body, Event, Xid},
    position::LogPosition,
};

/// The search through one file.
#[derive(Debug)]
pub(crate) struct PreparedSearch<'a> {
    xid: &'a Xid,
    until: &'a LogPosition,
    /// Where the current transaction begins.
    start: u64,
    /// Where the last matching transaction begins. An id can be used again after its transaction has ended.
    pub found: Option<LogPosition>,
}

impl<'a> PreparedSearch<'a> {
    /// A search of the file of `until`, up to that position.
    pub(crate) fn new(xid: &'a Xid, until: &'a LogPosition) -> Self {
        Self { xid, until, start: 0, found: None }
    }

    /// Takes an event, after which the stream is at `end`. Returns whether the search needs more.
    pub(crate) fn push(&mut self, event: &Event, end: &LogPosition) -> bool {
        match &event.body {
            Body::Gtid(_) => self.start = event.position,
            Body::XaPrepare { xid, one_phase: false } if xid == self.xid => {
                self.found = Some(LogPosition { file: self.until.file.clone(), offset: self.start });
            }
            _ => {}
        }
        end < self.until
    }
}
