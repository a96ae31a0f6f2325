//! Follows the end marker of a repair until each change log has committed it. The table's readers get its previous rows
//! until then, so its report must not end earlier (invariant 17).
//!
//! A marker is followed as a [`Refill`] without rows. That is stored before the marker is requested, and so outlives a crash.

use crate::{
    execution::turn::Turn,
    planning::{Consumers, CopyFacts},
};
use levada_status::{
    MAX_RECORDED_TABLES,
    repairs::{Refill, RefillStage, RefilledTable},
};
use levada_table_sync::TableRecord;
use std::collections::{BTreeMap, BTreeSet};

/// The run of the markers that the source has yet to write. That of written ones begins with it.
const RUN: &str = "levada-repair-end";

/// Whether a refill stands for end markers.
pub(crate) fn is_of_markers(refill: &Refill) -> bool {
    refill.run.starts_with(RUN)
}

/// Whether it stands for markers that may not be in the topics yet.
pub(crate) fn is_unwritten(refill: &Refill) -> bool {
    refill.run == RUN
}

/// The logs whose marker is followed. A halted one that lacks changes is reported until its own repair, which follows the
/// marker.
fn followed_logs(consumers: &Consumers<'_>, record: &TableRecord) -> impl Iterator<Item = String> + use<> {
    let facts = consumers.facts(record);
    let is_followed = |log: &&CopyFacts| facts.is_withheld(log) && (log.is_writing || !facts.needs_rows(log));

    let names: Vec<_> = facts.logs().filter(is_followed).map(|log| log.name.clone()).collect();
    names.into_iter()
}

/// Notes that the markers of the `repaired` tables are due. Any other one has been written, or has to wait for a later change.
pub(crate) fn follow(turn: &mut Turn<'_>, repaired: &[&TableRecord]) {
    let due: BTreeSet<_> = repaired.iter().map(|record| turn.pipeline.topic_key(record)).collect();
    let refills = &mut turn.repairs.refills;

    let earlier: Vec<_> = refills.extract_if(.., |refill| is_unwritten(refill)).collect();
    for mut refill in earlier {
        refill.tables.retain(|key, _| !due.contains(key));
        if !refill.tables.is_empty() {
            refills.push(Refill { run: format!("{RUN}-{:016x}", turn.tickets.draw().0), ..refill });
        }
    }

    // All refills of a source share one record (invariant 9).
    let room = MAX_RECORDED_TABLES.saturating_sub(refills.iter().map(|refill| refill.tables.len()).sum());
    let copies = repaired.iter().flat_map(|record| followed_logs(turn.consumers, record).map(move |log| (log, record)));

    let mut by_sink = BTreeMap::<String, BTreeMap<_, _>>::new();
    for (log, record) in copies.take(room) {
        let table = RefilledTable { topic: turn.pipeline.own_topic(record), revision: record.revision };
        by_sink.entry(log).or_default().insert(turn.pipeline.topic_key(record), table);
    }

    for (sink, tables) in by_sink {
        refills.push(Refill {
            run: RUN.to_owned(),
            sink,
            tables,
            gaps: BTreeMap::new(),
            notes: Vec::new(),
            stage: RefillStage::Sent,
        });
    }
}
