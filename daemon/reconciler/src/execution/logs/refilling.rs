//! Begins and follows the [`Refill`]s of a source, so that a change log's report ends only when the repair is in its
//! target (invariant 17).

use super::{end_markers, new_target, row_search::RowSearch};
use crate::{
    execution::{
        command::{Command, ReceiptRead},
        turn::{ReceiptPoll, Turn},
    },
    pipeline::Pipeline,
    planning::{Consumers, application},
};
use levada_status::{
    MAX_RECORDED_TABLES,
    repairs::{Refill, RefillStage, RefilledTable},
};
use levada_table_sync::{Review, TableRecord};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// The pause between two reads of the receipt of an interrupted run.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Called before the run with this id requests the rows of `records`. Without a truncation, they close only the
/// gaps of empty targets.
pub(crate) fn begin(turn: &mut Turn<'_>, run: &str, records: &[TableRecord], truncates: bool) {
    let pipeline = turn.pipeline;
    let consumers = turn.consumers;

    let mut by_sink = BTreeMap::<&str, BTreeMap<_, _>>::new();
    for record in records.iter().filter(|record| consumers.why_ineffective(record).is_none()) {
        let topic = pipeline.own_topic(record);
        let facts = consumers.facts(record);

        // Rows that another sink needs, as after a rename, only repeat what such a log has.
        let is_spared = |sink: &str| {
            !truncates && facts.logs().any(|log| log.name == sink && log.follows_renames && !facts.needs_rows(log))
        };
        for sink in consumers.logs(record).filter(|sink| !is_spared(sink.name())) {
            let table = RefilledTable { topic: topic.clone(), revision: record.revision };
            by_sink.entry(sink.name()).or_default().insert(pipeline.topic_key(record), table);
        }
    }

    // Any routed table may have had the records that a routed topic lacks.
    let routed: Vec<_> = pipeline.captured().filter(|record| pipeline.is_routed(record)).collect();

    let refills = &mut turn.repairs.refills;
    for sink in &pipeline.sinks {
        let Some(tables) = by_sink.remove(sink.name()) else { continue };

        let mut topics: BTreeSet<_> = tables.values().filter_map(|table| table.topic.clone()).collect();
        if !routed.is_empty() && routed.iter().all(|record| tables.contains_key(&pipeline.topic_key(record))) {
            topics.extend(consumers.routed_topics());
        }

        let mut gaps = sink.gaps.refillable.clone();
        for (id, name) in &sink.gaps.differences {
            let record = records.iter().find(|record| record.table == *name);
            let topic = record.and_then(|record| tables.get(&pipeline.topic_key(record))?.topic.clone());
            gaps.extend(topic.map(|topic| (id.clone(), topic)));
        }
        gaps.retain(|id, topic| (truncates || sink.gaps.empty_starts.contains_key(id)) && topics.contains(topic));

        let is_read = |record: &&TableRecord| consumers.logs(record).any(|log| log.name() == sink.name());
        let is_whole =
            truncates && pipeline.captured().filter(is_read).all(|one| tables.contains_key(&pipeline.topic_key(one)));
        let rewritten = sink.gaps.rewritable.iter().filter(|(_, source)| is_whole && *source == pipeline.name());
        let notes = rewritten.map(|(id, _)| id.clone()).collect();

        let sink = sink.name().to_owned();
        refills.push(Refill { run: run.to_owned(), sink, tables, gaps, notes, stage: RefillStage::Reading });
    }

    if truncates {
        refills.extend(of_applications(consumers, run, records));
    }

    // All refills of a source share one record. The gaps of those that are dropped stay open.
    while refills.iter().map(|refill| refill.tables.len()).sum::<usize>() > MAX_RECORDED_TABLES {
        refills.remove(0);
    }
}

/// The refills of the stream applications' gaps that a run's truncation of `records` ends.
pub(crate) fn of_applications(consumers: &Consumers<'_>, run: &str, records: &[TableRecord]) -> Vec<Refill> {
    let mut refills = Vec::new();
    for application in &consumers.pipeline.applications {
        for (id, topic) in &application.gaps {
            let record = records.iter().find(|record| record.topic == *topic);
            let Some(record) = record.filter(|record| consumers.why_ineffective(record).is_none()) else { continue };

            let table = RefilledTable { topic: Some(topic.clone()), revision: record.revision };
            refills.push(Refill {
                run: run.to_owned(),
                sink: application::refill_name(application),
                tables: BTreeMap::from([(consumers.pipeline.topic_key(record), table)]),
                gaps: BTreeMap::from([(id.clone(), topic.clone())]),
                notes: Vec::new(),
                stage: RefillStage::Reading,
            });
        }
    }
    refills
}

/// Notes that the source has sent the rows of a run, except those of the tables with the `unread` topic keys.
pub(crate) fn sent(turn: &mut Turn<'_>, run: &str, unread: &[String]) {
    for refill in turn.repairs.refills.iter_mut().filter(|refill| refill.run == run) {
        refill.sent(unread);
    }
}

/// The topic keys of the tables that a receipt may mean, whose `names` may be older than a rename. In doubt, a table is unread.
fn unread_keys(pipeline: &Pipeline, names: &[String]) -> Vec<String> {
    let meant = pipeline.current().filter(|record| names.iter().any(|name| record.has_had_name(name)));
    meant.map(|record| pipeline.topic_key(record)).chain(names.iter().cloned()).collect()
}

/// What a worker knows about a source's refills, beyond what is stored.
#[derive(Default)]
pub(crate) struct Refilling {
    /// When each run's rows were first known to be in the topics.
    sent_at: BTreeMap<String, Duration>,
    receipt: ReceiptPoll,
    /// Where the rows of each refill begin in the topics of an empty target, by run and sink.
    first_rows: BTreeMap<(String, String), RowSearch>,
}

impl Refilling {
    /// Follows a read that has outlived its run, as after a restart. Returns whether any refill is being read.
    pub(crate) fn follow_read(&mut self, turn: &mut Turn<'_>, has_run: bool) -> bool {
        let pipeline = turn.pipeline;
        let is_reading = turn.repairs.refills.iter().any(Refill::is_reading);
        if !is_reading || has_run || !pipeline.source.is_loaded {
            // A receipt that was requested earlier says nothing about a later run.
            self.receipt = ReceiptPoll::default();
            return is_reading;
        }

        let server = pipeline.captured().last().map_or("", |record| &record.server);
        let Some(ReceiptRead::Found(receipt)) = self.receipt.poll(turn, server, POLL_INTERVAL) else { return true };

        // The source has lost any other request, so the causes of that one are due again.
        turn.repairs.refills.retain(|refill| !refill.is_reading() || refill.run == receipt.id);

        if receipt.done {
            let tables = turn.repairs.refills.iter().filter(|refill| refill.is_reading()).flat_map(|one| &one.tables);
            let unread = unread_keys(pipeline, &receipt.unread);
            let read = tables.filter(|(key, _)| !unread.contains(key));
            let reviews = read.map(|(key, table)| (key.clone(), Review::sent(table.revision))).collect();

            turn.store_reviews(pipeline.name(), reviews);
            for refill in turn.repairs.refills.iter_mut().filter(|refill| refill.is_reading()) {
                refill.sent(&unread);
            }
        }
        true
    }

    /// Compares the refills with the sinks' positions, and closes the gaps whose rows are written. Returns whether a refill
    /// may still adopt a gap.
    pub(crate) fn follow_writes(&mut self, turn: &mut Turn<'_>) -> bool {
        let mut refills = std::mem::take(&mut turn.repairs.refills);
        self.sent_at.retain(|run, _| refills.iter().any(|refill| refill.run == *run));

        let mut searches = std::mem::take(&mut self.first_rows);
        let is_in_topics = |refill: &Refill| !refill.is_reading() && !end_markers::is_unwritten(refill);

        for refill in refills.iter_mut().filter(|refill| is_in_topics(refill)) {
            let sent_at = *self.sent_at.entry(refill.run.clone()).or_insert(turn.now);
            let Some(sink) = turn.pipeline.sink(&refill.sink) else { continue };

            let key = (refill.run.clone(), refill.sink.clone());
            let start = || RowSearch::start(turn, &refill.sink, new_target::starts(refill, sink));
            let search = searches.remove(&key).unwrap_or_else(start);

            let search = self.first_rows.entry(key).or_insert(search);
            search.receive(turn.responses);
            let Some(first_rows) = search.result() else { continue };

            // This step has already planned another read for the adopted gaps.
            let known = refill.gaps.len();
            new_target::adopt_gaps(refill, sink, first_rows);
            turn.is_outdated |= refill.gaps.len() > known;

            let Some(positions) = sink.positions_after(sent_at) else { continue };
            let is_first_listing = refill.stage == RefillStage::Sent;
            if is_first_listing {
                turn.commands.extend(new_target::truncate_empty_tables(refill, sink, positions, first_rows));
            }

            let closed = refill.advance(&positions.committed());
            turn.close_gaps(&refill.sink, closed);

            // The repair is complete, so the table's readers should not wait for the sink's next regular commit.
            if is_first_listing && end_markers::is_of_markers(refill) && !refill.tables.is_empty() {
                turn.commands.push(Command::DemandSinkCommit(refill.sink.clone()));
            }
        }

        refills.retain(|refill| !refill.tables.is_empty());
        turn.repairs.refills = refills;
        self.first_rows.values().any(|search| search.result().is_none())
    }
}
