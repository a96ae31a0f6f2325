//! Decides on the operations that end the reports of changed tables without a repair: a dismissal, a reset of the
//! source's offsets, and a cutover.

use super::{
    rejection::{InvalidRequest, Rejection},
    request::find_table,
    survey::Survey,
};
use crate::{pipeline::Pipeline, planning::Consumers};
use levada_connector_api::{Diagnostic, DiagnosticKind, Fix, Remedy};
use levada_table_sync::{Review, TableRecord, resync_remedy};
use std::collections::BTreeSet;

/// The changes that a user accepts.
#[derive(Debug)]
pub struct Dismissal {
    /// The qualified names of their tables.
    pub tables: Vec<String>,
    /// What the source has to store.
    pub reviews: Vec<(String, Review)>,
}

impl Pipeline {
    /// Dismisses the current changes of tables, or of all reported ones if `wanted` is empty.
    pub fn dismissal(&self, wanted: &[String]) -> Result<Dismissal, Rejection> {
        let reports = Survey::of(&Consumers::of(self)).tables;
        let reported = reports.iter().map(|report| report.table.as_str());

        let mut tables = Vec::new();
        for name in wanted {
            let found = find_table(name, reported.clone())?;
            tables.push(found.ok_or_else(|| Rejection::NotReported(self.name().to_owned(), name.clone()))?);
        }
        if wanted.is_empty() {
            tables.extend(reported.map(str::to_owned));
        }

        if let Some(held) = reports.iter().find(|report| report.needs_confirmation && tables.contains(&report.table)) {
            return Err(InvalidRequest::HidesHold(self.name().to_owned(), held.table.clone()).into());
        }

        let records = self.records.iter().filter(|record| tables.contains(&record.table));
        let reviews = records.map(|record| (self.topic_key(record), Review::dismissed(record.revision))).collect();
        Ok(Dismissal { tables, reviews })
    }

    /// Rejects a reset of the source's offsets that would release a stopped table, whose rows would then overwrite a copy.
    pub fn check_reset(&self) -> Result<(), Rejection> {
        let consumers = Consumers::of(self);
        let is_stopped = |record: &&TableRecord| {
            let facts = consumers.facts(record);
            facts.has_keyed_copy() && facts.assess().report.needs_confirmation
        };

        match self.current().find(is_stopped) {
            Some(held) => Err(InvalidRequest::ReleasesHold(self.name().to_owned(), held.table.clone()).into()),
            None => Ok(()),
        }
    }

    /// The gaps that a reset of the source's offsets leaves, each with its sink. The source's reports end with its
    /// offsets, and its next snapshot has no event for a deleted row (invariant 17).
    pub fn gaps_of_reset(&self) -> Vec<(String, Diagnostic)> {
        let source = self.name();
        let consumers = Consumers::of(self);
        let reports = Survey::of(&consumers).tables;
        let has_consumed = |sink: &str| self.sink(sink).is_some_and(|sink| !sink.connector.topics.is_empty());

        let mut gaps = Vec::new();
        let mut keyed = BTreeSet::new();
        let mut unkeyed = BTreeSet::new();
        for record in self.captured() {
            let table = &record.table;
            let open = reports.iter().find(|report| report.table == *table && !report.causes.is_empty());

            unkeyed.extend(consumers.unkeyed(record).map(|sink| sink.name()).filter(|sink| has_consumed(sink)));
            let facts = consumers.facts(record);
            for sink in facts.keyed().filter(|sink| has_consumed(&sink.name)) {
                if let Some(open) = open.filter(|_| sink.is_direct) {
                    let causes = open.causes.join("; ");
                    let text = format!(
                        "its copy of {table} was not corrected before the offsets of {source} were reset: {causes}"
                    );
                    let gap = Diagnostic::degraded(text).with_table(table).with_topic(&record.topic);
                    gaps.push((sink.name.clone(), gap.with_remedy(resync_remedy("Run", Some(source), table, None))));
                }
                keyed.insert(sink.name.clone());
            }
        }

        for sink in unkeyed {
            let text = format!(
                "the offsets of source {source} were reset, so the target may lack the changes that it had not read yet"
            );
            gaps.push((sink.to_owned(), Diagnostic::note(text)));
        }
        for sink in keyed {
            let text = format!(
                "the offsets of source {source} were reset, so rows that it has deleted may remain in the target"
            );
            let repair = Remedy::fix("after its snapshot, run", Fix::repair(&sink, None));
            gaps.push((sink, Diagnostic::note(text).with_remedy(repair)));
        }

        let as_gap = |gap: Diagnostic| gap.with_kind(DiagnosticKind::GAP).with_occurrence(self.wall_ms.to_string());
        gaps.into_iter().map(|(sink, gap)| (sink, as_gap(gap))).collect()
    }

    /// The tables that prevent a cutover, because their topics do not account for all their rows.
    pub fn unsettled_tables(&self, sink: &str) -> Vec<String> {
        let consumers = Consumers::of(self);
        let unsettled = self.captured().filter(|record| !consumers.facts(record).is_settled(sink));
        unsettled.map(|record| record.table.clone()).collect()
    }
}
