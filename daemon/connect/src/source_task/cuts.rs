//! Takes a source's cuts (ADR 24).
//!
//! A mirror's sink waits for the cuts. So its source writes each one in the transaction of the last records that it covers, or
//! fails. A change log writes its cuts [after their transactions](super::log_cuts).

use super::{
    SourceTaskOptions, SourceTaskSpec,
    log_cuts::{LogPace, LogWriter, Obstacle, record},
    topic_ends::last_record,
    topics,
    upcoming::Upcoming,
};
use crate::task::{BUS_RETRY, SharedTaskState, TaskFailure};
use levada_bus::BusProducer;
use levada_connector_api::{Preset, TopicPartition};
use levada_env::{Instant, time::timeout};
use levada_table_sync::consistency::{
    Cut, Cutter,
    config::{cut_topic, topic_namespace},
};
use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

/// How long records wait for the end of their source transaction. They are then committed without a cut, so that a
/// large one meets no timeout.
const MAX_BOUNDARY_WAIT: Duration = Duration::from_secs(1);
/// A periodic full cut is postponed if its end offsets take longer.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the records of a change log wait for a step of its cut.
const LOG_TIMEOUT: Duration = Duration::from_secs(10);
/// The name of the call in the task's health.
const LOOKUP: &str = "lookup of end offsets";

pub(super) struct Cuts {
    pub cutter: Cutter,
    topic: Arc<str>,
    /// Whether the current producer of a mirror has loaded that topic.
    pub has_topic: bool,
    started: Instant,
    /// `None` for a mirror.
    log: Option<LogPace>,
    /// `None` for a mirror, before a change log's first cut, and after a failure.
    writer: Option<LogWriter>,
}

/// A change log's cut, while the transaction of its last records is open.
pub(super) struct PendingCut {
    cut: Cut,
    taken_at: Duration,
}

impl PendingCut {
    /// Whether it has end offsets that were looked up. If the task has been replaced, they may include its successor's records.
    pub(super) fn needs_fence(&self) -> bool {
        self.cut.is_full
    }
}

impl Cuts {
    /// Call it after the task's earlier instances are fenced. Returns `None` if the task must stop first.
    pub(super) fn open(
        shared: &SharedTaskState,
        spec: &SourceTaskSpec,
        prefix: &str,
    ) -> Result<Option<Self>, TaskFailure> {
        let stored = shared.open_bus("offset store", || spec.offsets.list(&shared.id.connector))?;
        let topic: Arc<str> = cut_topic(prefix).into();
        let bus = &*shared.runtime.bus;
        let is_log = spec.options.preset == Some(Preset::Changes);
        let last = if is_log {
            let read = shared.wait_or_stop(async { timeout(LOOKUP_TIMEOUT, last_record(bus, &topic)).await });
            read.map(|read| read.unwrap_or(Ok(None))).transpose()
        } else {
            shared.wait_for_bus("last cut", || Box::pin(last_record(bus, &topic)))
        };
        let last = last.unwrap_or_else(|error| {
            tracing::info!(connector = %shared.id.connector, %error, "the last cut cannot be read; the clock numbers the next");
            Some(None)
        });
        let Some((stored, last)) = stored.zip(last.map(|record| record?.value)) else { return Ok(None) };

        let mut cutter = Cutter::new(prefix.to_owned(), &stored, shared.runtime.clock.wall_ms(), last.as_deref());
        if is_log {
            cutter = cutter.of_change_log(topic_namespace(&spec.config).unwrap_or_default());
        }

        let log = is_log.then(LogPace::default);
        let mut cuts = Self { cutter, topic, has_topic: false, started: Instant::now(), log, writer: None };
        cuts.review(shared);
        Ok(Some(cuts))
    }

    pub(super) fn acknowledged(&mut self, options: &SourceTaskOptions, end_offsets: Vec<(Arc<str>, Option<i64>)>) {
        for (topic, end_offset) in end_offsets {
            if topic == self.topic {
                if let Some(end_offset) = end_offset {
                    self.cutter.cuts_acknowledged(end_offset);
                }
            } else if !options.reserved_topics.iter().any(|reserved| **reserved == *topic) {
                self.cutter.acknowledged(&topic, end_offset);
            }
        }
    }

    /// Updates which tables are in step.
    pub(super) fn review(&mut self, shared: &SharedTaskState) {
        if self.log.is_some() && shared.is_commit_demanded.swap(false, Ordering::Relaxed) {
            self.hurry();
        }

        self.cutter.review(self.started.elapsed(), |record| {
            shared.runtime.knowledge.review(&shared.id, &record.topic_key(true))
        });
    }

    /// Whether the next commit may have a cut.
    pub(super) fn may_cut(&self) -> bool {
        self.log.as_ref().is_none_or(|log| log.may_cut(self.started.elapsed()))
    }

    /// Whether a change log has committed records whose cut only waits for the end of its pause.
    pub(super) fn is_owed(&self) -> bool {
        self.log.as_ref().is_some_and(|log| !log.is_suspended()) && self.cutter.is_due(self.started.elapsed())
    }

    /// Ends that pause, because someone waits, or the task is about to stop or to pause.
    pub(super) fn hurry(&mut self) {
        if let Some(log) = &mut self.log {
            log.hurry();
        }
    }

    /// Whether the task should commit. `opened` is when its transaction got the first record.
    pub(super) fn wants_commit(&self, has_offsets: bool, opened: Option<Instant>) -> bool {
        if !self.may_cut() {
            return has_offsets;
        }

        let may_end = self.cutter.is_between() || opened.is_none_or(|opened| opened.elapsed() >= MAX_BOUNDARY_WAIT);
        (has_offsets && may_end) || self.cutter.is_due(self.started.elapsed())
    }

    /// Takes the cut that is due. All records must be acknowledged. A cut that cannot be written now stays due.
    ///
    /// A mirror's is appended to the open transaction. A change log's is returned, for [`Self::write`] after the commit.
    pub(super) fn take(
        &mut self,
        shared: &SharedTaskState,
        spec: &SourceTaskSpec,
        producer: &mut dyn BusProducer,
    ) -> Result<Option<PendingCut>, TaskFailure> {
        self.review(shared);
        let now = self.started.elapsed();

        if self.log.is_some() {
            return Ok(self.take_of_log(shared, &spec.options, now));
        }
        self.append_of_mirror(shared, spec, producer, now).map(|()| None)
    }

    fn append_of_mirror(
        &mut self,
        shared: &SharedTaskState,
        spec: &SourceTaskSpec,
        producer: &mut dyn BusProducer,
        now: Duration,
    ) -> Result<(), TaskFailure> {
        self.has_topic = self.has_topic || topics::ensure(shared, spec, producer, &self.topic, Upcoming::default())?;
        if !self.has_topic || !self.cutter.is_due(now) {
            return Ok(());
        }

        let ends = match self.cutter.needs_ends().then(|| shared.wait_or_stop(self.end_offsets(shared))) {
            None => None,
            Some(None) => return Ok(()),
            Some(Some(Ok(ends))) => {
                shared.call_succeeded(LOOKUP);
                Some(ends)
            }
            Some(Some(Err(error))) if error.is_retriable() => {
                shared.call_failed(LOOKUP, &error.to_string());
                shared.wait_stop(BUS_RETRY);
                return Ok(());
            }
            Some(Some(Err(error))) => return Err(TaskFailure::bus("could not read the topics' end offsets", &error)),
        };

        for value in self.cut(shared, ends, now).into_values() {
            let appended = producer.append(record(&self.topic, &value));
            appended.map_err(|error| TaskFailure::bus("could not write a cut", &error))?;
        }
        Ok(())
    }

    fn take_of_log(
        &mut self,
        shared: &SharedTaskState,
        options: &SourceTaskOptions,
        now: Duration,
    ) -> Option<PendingCut> {
        if !self.cutter.is_due(now) {
            return None;
        }

        let mut ends = None;
        if self.writer.is_none() || self.cutter.needs_ends() {
            let prepared =
                shared.wait_or_stop(async { timeout(LOG_TIMEOUT, self.prepare_log(shared, options)).await })?;
            ends = prepared.unwrap_or(Err(Obstacle::Timeout)).inspect_err(|it| self.postpone(shared, it)).ok()?;
        }
        Some(PendingCut { cut: self.cut(shared, ends, now), taken_at: now })
    }

    /// Does what may fail before a change log's cut. Returns the end offsets if that cut needs them.
    async fn prepare_log(
        &mut self,
        shared: &SharedTaskState,
        options: &SourceTaskOptions,
    ) -> Result<Option<Vec<(String, i64)>>, Obstacle> {
        if self.writer.is_none() {
            self.writer = Some(LogWriter::open(shared, options, &self.topic).await?);
        }
        if self.cutter.needs_ends() { Ok(Some(self.end_offsets(shared).await?)) } else { Ok(None) }
    }

    /// Writes a change log's cut, once the records that it covers are committed.
    pub(super) fn write(&mut self, shared: &SharedTaskState, options: &SourceTaskOptions, pending: PendingCut) {
        let Some((writer, log)) = self.writer.as_mut().zip(self.log.as_mut()) else { return };

        let values = pending.cut.into_values();
        let limit = if shared.stopping() { LOOKUP_TIMEOUT } else { LOG_TIMEOUT };
        let written = shared.block_on(async { timeout(limit, writer.write(shared, &values)).await });

        let obstacle = match written {
            Ok(Ok(written)) => {
                log.succeeded(shared, options.boundary, pending.taken_at);
                if let Some(end_offset) = written.end_offset {
                    self.cutter.cuts_acknowledged(end_offset);
                }
                if written.is_interrupted {
                    self.cutter.cuts_interrupted(pending.taken_at);
                }
                return;
            }
            Ok(Err(error)) => Obstacle::Bus(error),
            Err(_) => Obstacle::Timeout,
        };

        self.writer = None;
        self.cutter.cut_lost();
        self.postpone(shared, &obstacle);
    }

    fn postpone(&mut self, shared: &SharedTaskState, obstacle: &Obstacle) {
        if let Some(log) = &mut self.log {
            log.failed(shared, &self.topic, obstacle, self.started.elapsed());
        }
    }

    /// The next cut. `ends` are the end offsets if it needs them.
    fn cut(&mut self, shared: &SharedTaskState, mut ends: Option<Vec<(String, i64)>>, now: Duration) -> Cut {
        // One unavailable topic must not hold up the others.
        if ends.is_none() && self.cutter.wants_ends(now) {
            ends = shared.block_on(async { timeout(LOOKUP_TIMEOUT, self.end_offsets(shared)).await.ok()?.ok() });
        }

        let topics = self.cutter.new_topics();
        if ends.is_none() && !topics.is_empty() {
            // After a failure, the next full cut has their ids.
            let lookup = async { timeout(LOOKUP_TIMEOUT, shared.runtime.bus.topic_ids(&topics)).await.ok()?.ok() };
            self.cutter.identify(shared.block_on(lookup).unwrap_or_default());
        }
        self.cutter.cut(ends, now)
    }

    /// Also gives the cutter the topics' ids.
    async fn end_offsets(&mut self, shared: &SharedTaskState) -> levada_bus::Result<Vec<(String, i64)>> {
        let bus = &shared.runtime.bus;
        let topics = self.cutter.topics(bus.list_topics().await?);
        let partitions: Vec<_> =
            topics.iter().map(|topic| TopicPartition { topic: topic.as_str().into(), partition: 0 }).collect();
        let ids = bus.topic_ids(&topics).await?;
        let ends = if partitions.is_empty() { Vec::new() } else { bus.end_offsets(&partitions).await? };
        self.cutter.identify(ids);
        Ok(topics.into_iter().zip(ends).collect())
    }
}
