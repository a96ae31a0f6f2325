//! Assesses all tables of a source that may need something, and decides what is shown of them.

use super::{
    changed_key,
    command::{Command, Publication},
    logs::resumption,
    turn::Turn,
};
use crate::{
    pipeline::{Pipeline, Role, Sink},
    planning::{Assessment, ChangedTable, Consumers, Loss, NeedsUser, Step, outdated_copies},
};
use levada_connector_api::{Diagnostic, Remedy};
use levada_table_sync::{RestoreSuspicion, Review, TableRecord, kinds::FILES_MOVED};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

/// The reports on a source's change logs, which share one record (invariant 9).
pub const MAX_LOG_REPORTS: usize = 300;

/// Lines that need no action, each with its connector.
pub(crate) type News = BTreeSet<(String, String)>;

/// The note on the tables of a change log whose files the audit no longer finds.
fn moved_files(pipeline: &Pipeline, log: &Sink) -> Option<(String, Diagnostic)> {
    let mut tables = pipeline.audits.tables(log.name()).filter(|(_, audit)| audit.has_moved_files());
    let (first, _) = tables.next()?;
    let others = match tables.count() {
        0 => String::new(),
        count => format!(" and of {count} more tables"),
    };

    let note = Diagnostic::note(format!("files of {first}{others} were moved or deleted after they were written"))
        .with_kind(FILES_MOVED)
        .with_occurrence(pipeline.name())
        .with_remedy(Remedy::levada("Unless a loader moves them, run", "verify", &[log.name()], &[]));
    (!log.dismissals.contains(&note.id())).then(|| (log.name().to_owned(), note))
}

/// Whether a table has something open. The notice of a dropped table is never dismissed in a pipeline that `has_logs`, but once
/// it is settled, only a keyed copy would show it. Such tables can be thousands, and each step would assess them all.
fn needs_assessment(consumers: &Consumers<'_>, record: &TableRecord, has_logs: bool) -> bool {
    let own = consumers.pipeline.own_review(record);
    let is_settled_drop = has_logs
        && record.is_gone
        && record.changes.iter().all(|change| change.is_about_drop() && change.revision <= own.settled)
        && record.holds(&own).next().is_none();
    if !is_settled_drop {
        return record.is_open(&own);
    }

    let is_keyed = |sink: &Sink| sink.role == Role::Keyed;
    consumers.pipeline.sinks.iter().any(is_keyed) && consumers.sinks(record).any(is_keyed) && record.is_open(&own)
}

/// The assessments of one source's tables.
#[derive(Default)]
pub(crate) struct Survey {
    pub tables: Vec<ChangedTable>,
    pub steps: Vec<Step>,
    /// The questions about extra rows of which the source has to be told.
    pub questions: Vec<RestoreSuspicion>,
    /// Whether only a consumer group keeps a keyed copy from its repair.
    pub waits_for_readers: bool,
    log_reports: Vec<(String, Diagnostic)>,
    needs_user: BTreeMap<String, NeedsUser>,
    /// The sink, the topic and the kind of each loss.
    lost_history: Vec<(String, String, Loss)>,
    news: News,
    settlements: Vec<(String, Review)>,
}

impl Survey {
    pub(crate) fn of(consumers: &Consumers<'_>) -> Self {
        let pipeline = consumers.pipeline;
        let logs: Vec<_> = pipeline.sinks.iter().filter(|sink| !pipeline.is_mirror() && sink.is_change_log()).collect();

        let mut with_gap: BTreeSet<_> = logs.iter().flat_map(|log| log.gaps.refillable.values()).collect();
        with_gap.extend(pipeline.applications.iter().flat_map(|application| application.gaps.values()));
        if pipeline.is_mirror() {
            with_gap.extend(pipeline.sinks.iter().flat_map(|sink| sink.gaps.end_offsets.keys()));
        }
        let refills = consumers.repairs.iter().flat_map(|repairs| &repairs.refills);
        let refilled: BTreeSet<_> = refills.flat_map(|refill| refill.tables.keys()).collect();

        let mut survey = Self { log_reports: resumption::notes(consumers), ..Self::default() };
        survey.log_reports.extend(logs.iter().filter_map(|log| moved_files(pipeline, log)));

        for record in pipeline.current() {
            let concerns_sink = with_gap.contains(&record.topic)
                || (!refilled.is_empty() && refilled.contains(&pipeline.topic_key(record)))
                || record.awaits_repair_end
                || record.changes.iter().any(|change| change.is_announced_rename)
                || (record.migrated.is_some() && !logs.is_empty())
                || logs.iter().any(|log| log.rekeyed_at.contains_key(&record.topic));
            if concerns_sink || (record.has_changes() && needs_assessment(consumers, record, !logs.is_empty())) {
                survey.add(consumers, record);
            }
        }
        survey
    }

    fn add(&mut self, consumers: &Consumers<'_>, record: &TableRecord) {
        let pipeline = consumers.pipeline;
        let facts = consumers.facts(record);
        let Assessment { report, steps, log_reports, needs_user, lost_history, news, settlement } = facts.assess();

        self.tables.extend((!report.is_empty()).then_some(report));
        self.steps.extend(steps);
        self.questions.extend(facts.unrecorded_question());
        self.waits_for_readers |= facts.waits_for_readers();
        self.log_reports.extend(log_reports);
        self.needs_user.extend(needs_user.map(|reason| (record.table.clone(), reason)));
        self.news.extend(news.into_iter().map(|text| (pipeline.name().to_owned(), text)));
        if !facts.is_loss_dismissed(&pipeline.source.dismissals) {
            self.lost_history.extend(lost_history.into_iter().map(|(sink, loss)| (sink, record.topic.clone(), loss)));
        }

        for log in consumers.logs(record) {
            let note = changed_key::note(pipeline.name(), log, record);
            self.log_reports.extend(note.map(|note| (log.name().to_owned(), note)));
        }

        if let Some(review) = settlement
            && consumers.are_known(record)
        {
            self.settlements.push((pipeline.topic_key(record), review));
        }
    }

    /// Whether a change log is out of date, and the worker may not repair it.
    pub(crate) fn waits_for_user(&self) -> bool {
        self.log_reports.iter().any(|(_, report)| report.kind == NeedsUser::KIND)
    }

    /// Shows the results, and then settles the changes that need nothing more. `announced` has the last survey's news.
    pub(crate) fn publish(&self, turn: &mut Turn<'_>, announced: &mut News) {
        let pipeline = turn.pipeline;

        let mut with_stream_loss = BTreeSet::new();
        for (sink, topic, loss) in &self.lost_history {
            if *loss != Loss::OfStream || with_stream_loss.insert(sink) {
                turn.remember_lost_history(sink, topic, *loss);
            }
        }
        for (connector, text) in self.news.difference(announced).cloned() {
            turn.commands.push(Command::Announce { connector, kind: "migration", text });
        }
        announced.clone_from(&self.news);

        let is_loaded = pipeline.source.is_loaded;
        let has_logs = turn.consumers.repairs.is_some() || pipeline.repairs.is_some();
        turn.commands.push(Command::Publish(Publication {
            tables: self.tables.clone(),
            needs_user: self.needs_user.clone(),
            outdated: is_loaded.then(|| outdated_copies(&self.tables)),
            logs: (is_loaded && has_logs).then(|| self.shown_log_reports()),
        }));

        turn.store_reviews(pipeline.name(), self.settlements.clone());
    }

    /// The most severe reports of the change logs, by sink.
    fn shown_log_reports(&self) -> BTreeMap<String, Vec<Diagnostic>> {
        let mut reports = Vec::from_iter(&self.log_reports);
        reports.sort_by_key(|(_, report)| (Reverse(report.severity), report.remedies.len()));

        let mut by_sink = BTreeMap::<_, Vec<_>>::new();
        for (sink, report) in reports.into_iter().take(MAX_LOG_REPORTS) {
            by_sink.entry(sink.clone()).or_default().push(report.clone());
        }
        by_sink
    }
}
