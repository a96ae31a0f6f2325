//! With `consistency=transaction`, describes the place between two transactions at which a batch ends (invariant 19).

use crate::{
    cdc::machine::{
        reads::loads::Loads,
        state::{capture::Capture, ledger::SourceProgress, tables::Method},
    },
    lsn::Lsn,
};
use levada_table_sync::consistency::{Boundary, Reason};
use std::collections::BTreeMap;

/// Whether the source can say which topics give their tables' rows at the stream's position.
pub(super) fn is_known(capture: &Capture, loads: &Loads) -> bool {
    let has_loads = capture.load_limits.is_some() && capture.config.resyncs_new_tables();
    let is_ahead = capture.ledger.read_until > capture.ledger.log.commit;
    capture.config.preset.is_mirror() || (!is_ahead && (loads.is_listed || !has_loads))
}

/// The tables of a change log whose topics lack rows until a read has ended.
pub(super) fn copying<'a>(ledger: &'a SourceProgress, loads: &'a Loads) -> impl Iterator<Item = &'a String> {
    let requested = ledger.members.0.iter().flat_map(|loaded| &loaded.requested);
    let loaded = loads.names().chain(requested).filter(|table| !ledger.refills.is_in_step(table));
    let blocking = ledger.tables.waiting(Method::Whole).map(|request| &request.table);

    loaded.chain(&ledger.withheld).chain(blocking)
}

/// The boundary at the stream's position.
pub(super) fn take(capture: &mut Capture, loads: &Loads) -> Boundary {
    let Capture { config, ledger, incomplete, .. } = capture;
    let commit = ledger.log.commit.unwrap_or(0);
    let in_chunks = ledger.tables.waiting(Method::InChunks).map(|request| &request.table);

    let mut unsettled = BTreeMap::new();
    if config.preset.is_changes() {
        unsettled.extend(copying(ledger, loads).map(|table| (table.clone(), Reason::Copying)));
    }

    Boundary {
        position: Lsn(commit).to_string(),
        time_ms: ledger.log.micros / 1000,
        reached: Some(commit),
        cascaded: Vec::new(),
        incomplete: incomplete.skipping_tables(),
        resending: in_chunks.chain(ledger.refills.in_step()).cloned().collect(),
        unsettled,
        reselected: incomplete.take_reselected(),
    }
}
