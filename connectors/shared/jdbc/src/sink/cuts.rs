//! With `mirror.consistency=transaction`, connects a task's schedule with its runtime: records, seeks, pauses and reports.

use super::cut_rejections::{CutRejections, Rollback};
use crate::kinds::{CONSISTENCY_EXCEPTION, CUT_WAIT};
use levada_connector_api::{
    Activity, Config, ConnectorError, Diagnostic, Remedy, Result, SinkRecord, SinkTaskContext, Str, TaskState,
    TopicPartition,
};
use levada_connector_support::{change_events::UNSENT, problems::Problems};
use levada_table_sync::consistency::{
    Applied, Blame, Commit, Flow, Membership, RESELECTED_HEADER, Reason, Schedule, Stored, Wait,
    config::{KEY, PREFIX_KEY, TABLE, TRANSACTION, has_transforms},
    control,
};
use std::{
    collections::BTreeMap,
    slice,
    sync::Arc,
    time::{Duration, Instant},
};

/// A running task gets a `put` each second. After a longer pause it was paused or frozen, and has not waited for records.
const MAX_PUT_INTERVAL: Duration = Duration::from_secs(2);
/// A paused task rolls its transaction back after this time, so that it holds no locks.
const MAX_PAUSE: Duration = Duration::from_secs(10);
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);
/// A table that makes this many cuts fail stays out for a while, because each rollback delays all others.
const MAX_FAILURES: u32 = 3;
const EXCLUSION: Duration = Duration::from_secs(60);
/// The tables that a note names.
const MAX_NAMES: usize = 10;

pub(super) struct Cuts {
    pub schedule: Schedule<SinkRecord>,
    /// The partition of the cuts.
    pub partition: TopicPartition,
    /// See [`control::gaps`].
    pub gaps: Vec<String>,
    /// Until then, an idle `put` does not repeat a failed write.
    pub retry_at: Instant,
    /// `false` during a rebalance.
    pub is_assigned: bool,
    /// Whether every update is of a row that the copy has.
    keeps_values: bool,
    /// How often each table has made a cut fail in short succession, and when it last did.
    failures: BTreeMap<Arc<str>, (u32, Instant)>,
    rejections: CutRejections,
    put_at: Instant,
    unreported: Option<Applied>,
    report_at: Instant,
    context: Arc<dyn SinkTaskContext>,
    problems: Arc<Problems>,
}

impl Cuts {
    pub(super) fn new(
        topic: String,
        config: &Config,
        context: Arc<dyn SinkTaskContext>,
        problems: Arc<Problems>,
    ) -> Self {
        let now = Instant::now();
        Self {
            schedule: Schedule::new([], &Stored::default(), None),
            partition: TopicPartition { topic: topic.into(), partition: 0 },
            gaps: Vec::new(),
            retry_at: now,
            is_assigned: false,
            keeps_values: !has_transforms(config),
            failures: BTreeMap::new(),
            rejections: CutRejections::default(),
            put_at: now,
            unreported: None,
            report_at: now,
            context,
            problems,
        }
    }

    /// Begins again after a rebalance, which revokes all partitions. The consumer is at these stored offsets.
    pub(super) fn assigned(&mut self, offsets: Vec<(&TopicPartition, i64)>, stored: &Stored) -> Result<()> {
        if let Some((TopicPartition { topic, .. }, _)) = offsets.iter().find(|(it, _)| it.partition != 0) {
            return Err(ConnectorError::config(format!(
                "topic {topic} has several partitions, and {KEY}={TRANSACTION} needs one; leave it out of the sink's topics"
            )));
        }
        let offsets = offsets.into_iter().map(|(partition, offset)| (Arc::clone(&partition.topic), offset));
        (self.schedule, self.is_assigned) = (Schedule::new(offsets, stored, Some(&self.schedule)), true);
        self.schedule.identify(|topic| self.context.topic_id(topic));
        Ok(())
    }

    /// Takes a batch. Returns whether the open transaction has waited too long, and has to be rolled back.
    pub(super) fn receive(&mut self, records: &[SinkRecord]) -> bool {
        for records in records.chunk_by(|a, b| a.original_topic() == b.original_topic()) {
            let Some(last) = records.last() else { continue };
            if control::is_control(last) {
                self.gaps = control::gaps(last);
            }
            if last.topic == self.partition.topic {
                for (offset, cut) in records.iter().filter_map(|record| Some((record.offset, control::cut(record)?))) {
                    self.schedule.receive_cut(offset, cut);
                }
            } else {
                let ordinary = records.iter().filter(|record| !control::is_control(record)).cloned();
                self.schedule.receive(last.original_topic(), ordinary, last.offset + 1);
            }
        }
        self.schedule.wait(self.put_at.elapsed().min(MAX_PUT_INTERVAL))
    }

    /// Whether the task was paused in the middle of a cut.
    pub(super) fn is_left_open(&self) -> bool {
        self.schedule.is_open() && self.put_at.elapsed() > MAX_PAUSE
    }

    /// Notes that a transaction was rolled back.
    pub(super) fn failed(&mut self, rollback: &Rollback) {
        self.schedule.roll_back(&self.rejections.note(rollback));
        self.failures.retain(|_, (_, at)| at.elapsed() < EXCLUSION);
        if let Blame::Topic(topic) = &rollback.blame {
            let before = self.failures.get(topic).map_or(0, |(count, _)| *count);
            self.failures.insert(Arc::clone(topic), (before + 1, Instant::now()));
        }
    }

    /// Notes that a table has had its attempt outside a cut. If that has failed, its stop reports it.
    pub(super) fn tried_alone(&mut self, topic: &str) {
        self.rejections.retain(|other| other != topic);
    }

    /// The topics whose tables keep failing in cuts, although they may succeed on their own.
    pub(super) fn excluded(&self) -> impl Iterator<Item = &Arc<str>> {
        self.failures
            .iter()
            .filter(|(_, (count, at))| *count >= MAX_FAILURES && at.elapsed() < EXCLUSION)
            .map(|(topic, _)| topic)
    }

    pub(super) fn committed(&mut self, commit: Commit) {
        let has_changed = commit.replaces_tables || !commit.tables.is_empty();
        self.unreported = Some(commit.applied.clone());
        self.schedule.committed(commit);

        let tables = self.schedule.tables();
        self.rejections.retain(|topic| tables.get(topic).is_some_and(|table| table.reason.is_some()));
        if has_changed {
            self.report_at = Instant::now();
            self.problems.set("exceptions", self.exceptions());
        }
    }

    /// Passes the schedule's commands and its state to the runtime.
    pub(super) fn flush(&mut self) -> Result<()> {
        for Flow { topic, seek, is_paused } in self.schedule.take_flows() {
            set_flow(&*self.context, &TopicPartition { topic, partition: 0 }, seek, is_paused)?;
        }
        set_flow(&*self.context, &self.partition, None, !self.schedule.wants_cuts())?;
        self.problems.set("cuts", Vec::from_iter(self.schedule.long_wait().map(|wait| self.diagnostic(&wait))));
        self.problems.set("cut rejections", Vec::from_iter(self.rejections.report()));
        self.put_at = Instant::now();
        if let Some(applied) = self.unreported.take_if(|_| self.report_at <= self.put_at) {
            let topics = self.schedule.tables().iter().map(|(topic, table)| (topic.clone(), table.reason.is_none()));
            let applied = applied.with_topics(topics.collect());
            self.context.set_progress(Applied::progress(&applied));
            self.context.set_state(TaskState::new(Activity::Streaming).with_applied(applied));
            self.report_at = self.put_at + PROGRESS_INTERVAL;
        }
        Ok(())
    }

    fn diagnostic(&self, wait: &Wait<'_>) -> Diagnostic {
        let report = match *wait {
            Wait::Records(topic) => Diagnostic::degraded(format!(
                "the next transaction waits for records of topic {topic}; check that the topic is available. After a minute, \
                 the other tables continue without it"
            )),
            Wait::Cut(topic) => Diagnostic::degraded(format!(
                "records of topic {topic} wait for the end of their transaction in topic {}. Unless the source is still \
                 sending a large transaction, check that it runs with {KEY}={TRANSACTION}, and that {PREFIX_KEY} is its \
                 topic.prefix",
                self.partition.topic
            ))
            .with_remedy(Remedy::set("To write each table on its own instead, run", self.context.connector(), &[(KEY, TABLE)])),
        };
        report.with_kind(CUT_WAIT)
    }

    /// The notes about what is never in step.
    fn exceptions(&self) -> Vec<Diagnostic> {
        let note = |text: &str, name: fn(&Membership) -> Option<String>| {
            let names: Vec<_> = self.schedule.tables().values().filter_map(name).take(MAX_NAMES).collect();
            (!names.is_empty()).then(|| {
                Diagnostic::note(format!("{text}: {}. Table levada_consistency lists all", names.join(", ")))
                    .with_kind(CONSISTENCY_EXCEPTION)
            })
        };
        let generated = note(
            "these generated columns are read from the live table, so they can be newer than their rows",
            |table| {
                (!table.exceptions.is_empty()).then(|| format!("{} ({})", table.table, table.exceptions.join(", ")))
            },
        );
        let cascaded = note(
            "these tables are never in step, because the binlog omits the actions of their foreign keys",
            |table| (table.reason == Some(Reason::Cascade)).then(|| table.table.clone()),
        );
        let excluded = self.excluded().map(|topic| {
let text = format!(
                "the table of topic {topic} stays out of step, because its writes keep failing together with those of other \
                 tables. The log has the errors; a foreign key that the target enforces must be DEFERRABLE"
);
Diagnostic::note(text).with_kind(CONSISTENCY_EXCEPTION).with_topic(&**topic)
});
        generated.into_iter().chain(cascaded).chain(excluded).collect()
    }

    /// Makes a table that is in step keep its unchanged large values, because those in the events may be newer.
    pub(super) fn keep_unchanged_values(&self, topic: &str, records: &mut [SinkRecord]) {
        if self.keeps_values && self.schedule.tables().get(topic).is_some_and(|table| table.reason.is_none()) {
            for SinkRecord { headers, .. } in records {
                if let Some(index) = headers.iter().position(|header| *header.key == *RESELECTED_HEADER) {
                    headers.to_mut()[index].key = Str::from_static(UNSENT);
                }
            }
        }
    }
}

pub(super) fn set_flow(
    context: &dyn SinkTaskContext,
    partition: &TopicPartition,
    seek: Option<i64>,
    is_paused: bool,
) -> Result<()> {
    seek.map_or(Ok(()), |offset| context.seek(partition, offset))?;
    if is_paused { context.pause(slice::from_ref(partition)) } else { context.resume(slice::from_ref(partition)) }
}
