//! Decides what the facts of a pipeline prove about how current its copies are (invariant 11).

use super::{
    evidence::{self, SinkEvidence},
    freshness::{CopySample, Freshness, Sample},
    moment::{Floor, Floors, Level, Roster, TopicState},
};
use crate::{
    pipeline::{Pipeline, Role, Sink},
    planning::{Consumers, CopyFacts, TableFacts},
};
use levada_connector_api::{TableCondition, TopicPartition};
use levada_status::{repairs::SinkPosition, reports::usual_topic, standing::Reason};
use levada_table_sync::UnreadTables;
use std::collections::{BTreeMap, BTreeSet};

/// Stands for the tables of a fault that covers several.
const UNCAPTURED_TABLES: &str = "(tables that are not captured)";

/// The source's side of all copies at one moment.
pub struct Samples {
    /// The sample of each sink that keeps a copy.
    pub by_sink: BTreeMap<String, Sample>,
    /// Whether every sink of the tables has declared what it does. Otherwise one without a sample may keep a copy too.
    pub is_complete: bool,
}

impl Samples {
    /// `source` has the evidence of the source's task, which has to be older than `pipeline`. `unread` has the tables of
    /// a change log that lacked rows then.
    pub fn new(pipeline: &Pipeline, source: &Sample, unread: &UnreadTables) -> Self {
        let consumers = Consumers::of(pipeline);
        let is_mirror = |sink: &str| pipeline.sink(sink).is_some_and(|sink| sink.connector.is_mirror);

        let mut by_sink = BTreeMap::new();
        let mut add = |sink: &str, copy| {
            by_sink.entry(sink.to_owned()).or_insert_with(|| source.clone()).copies.push(copy);
        };
        for record in pipeline.captured() {
            let facts = consumers.facts(record);
            for sink in facts.keyed().filter(|sink| pipeline.is_mirror() && is_mirror(&sink.name)) {
                add(&sink.name, mirror_copy(&facts, sink, pipeline.topics(record)));
            }
            for log in facts.logs().filter(|log| !pipeline.is_mirror() && log.is_direct && log.application.is_none()) {
                let copy = CopySample::of_log(&facts, log, pipeline.topics(record), unread);
                add(&log.name, copy.with_reasons(evidence::of_log(&facts, log, unread)));
            }
        }

        for log in pipeline.sinks.iter().filter(|sink| !pipeline.is_mirror() && sink.role == Role::ChangeLog) {
            if let Some(sample) = by_sink.get_mut(log.name()) {
                add_uncaptured(pipeline, log, sample);
            }
        }
        Self { by_sink, is_complete: pipeline.captured().all(|record| consumers.are_known(record)) }
    }
}

/// A mirror's copy of a table whose rows are in these `topics`.
pub fn mirror_copy(facts: &TableFacts, sink: &CopyFacts, topics: Vec<String>) -> CopySample {
    CopySample::of_mirror(facts, sink, topics).with_reasons(evidence::of_mirror(facts, sink))
}

/// Adds the selected tables that the source cannot capture. Without them, a change log would look complete.
fn add_uncaptured(pipeline: &Pipeline, log: &Sink, sample: &mut Sample) {
    let source = &pipeline.source;

    for fault in source.connector.faults_of(TableCondition::NotCaptured) {
        // Such a table has no topic yet. Without its name, it may be any table.
        let table = fault.diagnostic.table.as_deref();
        let topic = match (&source.prefix, &source.topic_delimiter, table) {
            (Some(prefix), Some(delimiter), Some(table)) => Some(usual_topic(prefix, delimiter, table)),
            _ => None,
        };
        let may_read = source.has_transforms || topic.is_none_or(|topic| log.subscription.contains(&topic));

        let name = table.unwrap_or(UNCAPTURED_TABLES);
        if may_read && sample.copies.iter().all(|copy| copy.table != name) {
            sample.copies.push(CopySample::uncaptured(name));
        }
    }
}

impl Freshness {
    /// Takes a sample, and facts whose positions of `sink` were listed after it.
    pub fn observe_sink(&mut self, pipeline: &Pipeline, sink: &str, mut sample: Sample, now_ms: i64) {
        let Some(sink) = pipeline.sink(sink) else { return };
        let Some(mut positions) = sink.positions.as_ref().map(|positions| positions.committed()) else { return };

        if self.checked_run != sink.checked_run {
            self.checked_run = sink.checked_run;
            self.floors = Floors::default();
            self.row_floors = Floors::default();
        }
        follow_renames(pipeline, &mut sample);
        self.add_reasons(pipeline, sink, topics_with_records(sink), &mut sample);

        if pipeline.is_mirror() {
            doubt_reread_tables(pipeline, &mut sample);
            return self.observe(&sample, &positions, true, now_ms);
        }

        add_unused_topics(&mut positions, &sample, &pipeline.source.connector.topics);

        // Only a working sink notices that its files or its bucket are gone.
        self.observe(&sample, &positions, sink.connector.is_working, now_ms);
        self.observe_floors(sink, &sample);
    }

    /// Completes a sample of `pipeline` for a request, because a report or a truncation can come before the next observation.
    pub fn present(&self, pipeline: &Pipeline, sink: &str, mut sample: Sample) -> Option<Sample> {
        let sink = pipeline.sink(sink)?;

        self.add_reasons(pipeline, sink, topics_with_records(sink), &mut sample);
        self.add_open_refills(&mut sample);
        Some(sample)
    }

    /// The tables of a change log as they stand now. `topics` has to be older than `pipeline`. `None` if it has no table.
    pub fn roster(
        &self,
        pipeline: &Pipeline,
        sink: &str,
        unread: &UnreadTables,
        topics: BTreeMap<String, TopicState>,
    ) -> Option<Roster> {
        let mut sample = Samples::new(pipeline, &Sample::default(), unread).by_sink.remove(sink)?;

        let with_records = topics.iter().filter(|(_, state)| state.has_records).map(|(topic, _)| topic.as_str());
        self.add_reasons(pipeline, pipeline.sink(sink)?, with_records.collect(), &mut sample);
        self.add_open_refills(&mut sample);

        let mut roster = Roster::new(pipeline.name(), sink, topics);
        for copy in sample.copies {
            let floor =
                self.floors.of(&copy.topic_key, copy.standing().doubt(), copy.last_change).map(Floor::end_offset);
            let row_floor = self.row_floors.of(&copy.topic_key, copy.rows.doubt(), copy.rows.revision).cloned();
            roster.add(&copy.table, &copy.topics, floor, copy.rows, row_floor);
        }
        for record in pipeline.current().filter(|record| record.has_successor) {
            roster.add_successor(&record.table, &record.topic);
        }
        for record in pipeline.captured().filter(|record| record.is_unwritten) {
            roster.note_unwritten(&record.table);
        }
        Some(roster)
    }

    /// Adds what the connectors say about each copy, and what has happened to it since the last observation.
    fn add_reasons(&self, pipeline: &Pipeline, sink: &Sink, with_records: BTreeSet<&str>, sample: &mut Sample) {
        let index = pipeline.table_index(sink);
        let evidence = SinkEvidence::new(pipeline, sink, &index, with_records);
        let is_restarted = !pipeline.is_mirror() && sink.checked_run != self.checked_run;

        for copy in &mut sample.copies {
            copy.reasons.extend(evidence.of(&copy.table, &copy.topics));
            evidence.add_to(&mut copy.rows, &copy.table, &copy.topic_key, &copy.topics);

            if self.is_truncated(copy) {
                copy.add_refill(copy.is_read_in_step);
            }
            copy.add_reasons(is_restarted.then_some(Reason::Unchecked));
        }
    }

    fn add_open_refills(&self, sample: &mut Sample) {
        for copy in &mut sample.copies {
            if self.open_refills.contain(&copy.topics) {
                copy.add_refill(self.open_refills.are_in_step(&copy.topics));
            }
        }
    }

    fn observe_floors(&mut self, sink: &Sink, sample: &Sample) {
        let listed = sink.positions.iter().flat_map(|positions| &positions.partitions);
        let listed: BTreeMap<_, _> = listed.map(|position| (&*position.partition.topic, position)).collect();

        let level = |copy: &CopySample, revision, filled| {
            let position = copy.topics.first().and_then(|topic| listed.get(topic.as_str()));
            Level { revision, filled, end_offset: position.map_or(0, |position| position.end_of_records()) }
        };

        let complete = sample.copies.iter().filter(|copy| copy.standing().doubt().is_none());
        self.floors.observe(complete.map(|copy| (&copy.topic_key, level(copy, copy.last_change, 0))));

        let right = sample.copies.iter().filter(|copy| copy.rows.doubt().is_none());
        self.row_floors.observe(right.map(|copy| (&copy.topic_key, level(copy, copy.rows.revision, copy.rows.filled))));
    }
}

/// Gives the tables of an earlier sample the names under which the present reports concern them.
fn follow_renames(pipeline: &Pipeline, sample: &mut Sample) {
    let renamed = pipeline.renamed();

    for copy in &mut sample.copies {
        if let Some(record) = renamed.get(copy.topic_key.as_str()) {
            copy.table.clone_from(&record.table);
        }
    }
}

/// The topics that had ever had a record when a sink's positions were listed.
fn topics_with_records(sink: &Sink) -> BTreeSet<&str> {
    let listed = sink.positions.iter().flat_map(|positions| &positions.partitions);
    let with_records = listed.filter(|position| position.end_offset > position.first_offset);
    with_records.map(|position| &*position.partition.topic).collect()
}

/// Marks the tables of a mirror whose rows the source has begun to read again since the sample.
fn doubt_reread_tables(pipeline: &Pipeline, sample: &mut Sample) {
    let mut copies: BTreeMap<_, _> = sample.copies.iter_mut().map(|copy| (copy.table.clone(), copy)).collect();

    for record in pipeline.records.iter() {
        if let Some(copy) = copies.get_mut(&record.table)
            && copy.topics.contains(&record.topic)
            && copy.is_superseded_by(record)
        {
            copy.reasons.insert(Reason::Resyncing);
        }
    }
}

/// A table that its source has not announced, as before an upgrade, has no topic until its first row, and is complete
/// without one. A deleted topic is `written`.
fn add_unused_topics(positions: &mut Vec<SinkPosition>, sample: &Sample, written: &BTreeSet<String>) {
    let mut unused: BTreeSet<_> = sample.copies.iter().flat_map(|copy| &copy.topics).map(String::as_str).collect();
    for topic in positions.iter().map(|position| &*position.partition.topic).chain(written.iter().map(String::as_str)) {
        unused.remove(topic);
    }

    for topic in unused {
        let partition = TopicPartition { topic: topic.into(), partition: 0 };
        positions.push(SinkPosition { partition, committed: 0, end_offset: 0 });
    }
}
