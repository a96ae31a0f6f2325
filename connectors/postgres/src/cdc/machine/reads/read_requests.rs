//! Shows the scheduler which reads this source wants.

use super::{chunk::Chunks, loads::Loads, mirror_read::MirrorReads};
use crate::cdc::machine::{
    part::{Parts, open_parts},
    state::capture::Capture,
};
use levada_table_sync::source::{
    Phase,
    scheduler::{NextPart, Purpose, ReadRequests, waiting_copies},
};

/// The requests in the ledger and the copies, together with the running parts.
pub(crate) struct Requests<'a> {
    pub capture: &'a Capture,
    pub parts: &'a Parts,
    pub mirrored: &'a MirrorReads,
    pub loads: &'a Loads,
    pub chunks: &'a Chunks,
}

impl ReadRequests for Requests<'_> {
    fn whole_tables(&self) -> impl Iterator<Item = Purpose> {
        waiting_copies(&self.capture.planner.copies).chain(self.loads.waiting())
    }

    fn next_part(&self, purpose: Purpose) -> Option<NextPart> {
        let open = open_parts(self.parts, purpose);

        match purpose {
            Purpose::Copy(oid) => self.mirrored.next_part(self.capture, oid as u32, &open),
            Purpose::Load(oid) => self.loads.next_part(oid as u32, &open),
            // Each chunk continues after the last key of the previous one.
            _ if !open.is_empty() => None,
            _ => self.chunks.table(&self.capture.ledger.tables, purpose).map(|_| NextPart::Further),
        }
    }

    fn keyless_parts(&self) -> usize {
        self.parts.parts().filter(|part| part.plan.source.table.key_schema().is_none()).count()
    }
}

/// The name of a read's table. `None` if the read is no longer wanted.
pub(super) fn table_of(capture: &Capture, chunks: &Chunks, loads: &Loads, purpose: Purpose) -> Option<String> {
    match purpose {
        Purpose::Copy(oid) => {
            let copy = capture.planner.copies.fed_by(oid)?;
            (copy.phase() != Phase::Following).then(|| copy.qualified())
        }
        Purpose::Load(oid) => loads.name(oid as u32).map(str::to_owned),
        _ => chunks.table(&capture.ledger.tables, purpose).map(str::to_owned),
    }
}
