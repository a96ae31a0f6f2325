//! Delivers fetched records to a sink task: conversion, puts and their retries, and the seeks and pauses that it requests.

use super::{
    Runner,
    batch::{Batch, Put},
};
use crate::{
    sink_task::{
        commit::Round,
        cuts, head_start, late_start,
        merging::Collected,
        record::{Unconverted, convert},
        requests::Changes,
        unrecoverable,
    },
    task::{MIN_OVERLAP, MIN_RETRY_DELAY, Stage, TARGET_CHECK, TaskFailure, TaskMetrics},
};
use levada_bus::{LostRecords, PartitionRecords};
use levada_connector_api::{ConnectorError, ErrorKind, Preset, TopicPartition, extension::Extension};
use levada_env::Instant;
use levada_table_format::calls::{CheckTable, CheckTarget};
use std::time::Duration;

/// The schedule of a task that wants empty puts.
pub(super) struct IdlePuts {
    interval: Duration,
    due: Instant,
}

impl IdlePuts {
    pub(super) fn new(interval: Duration) -> Self {
        let interval = interval.clamp(MIN_RETRY_DELAY, Duration::from_secs(24 * 3600));
        Self { interval, due: Instant::now() + interval }
    }

    pub(super) fn postpone(&mut self) {
        self.due = Instant::now() + self.interval;
    }

    pub(super) fn remaining(&self) -> Duration {
        self.due.saturating_duration_since(Instant::now())
    }
}

impl Runner {
    /// Applies the task's seeks and pauses to the consumer and to batches that were already fetched. The requests are
    /// deferred in two cases: during a put, because its completion still advances the consumed offsets, and while a
    /// fetch has not yet been added to the batches.
    pub(super) fn apply_requests(&mut self) -> Result<(), TaskFailure> {
        if self.task.is_pending() || self.polled.is_some() {
            return Ok(());
        }
        let Some(Changes { seeks, paused }) = self.context.take_changes() else { return Ok(()) };
        for (partition, offset) in &seeks {
            self.seek(partition, *offset)?;
        }
        head_start::accept(&self.shared, &self.spec.options, &mut self.offsets, seeks);

        for partition in self.offsets.partitions() {
            self.consumer.set_partition_paused(&partition, paused.contains(&partition));
        }
        let is_resumed = |batch: &mut Batch| batch.ends.iter().all(|(partition, _)| !paused.contains(partition));
        self.waiting.extend(self.held.extract_if(.., is_resumed));
        for batch in self.waiting.iter_mut().filter(|batch| batch.attempts == 0) {
            self.held.extend(paused.iter().filter_map(|partition| batch.split_off(partition)));
        }
        Ok(())
    }

    fn seek(&mut self, partition: &TopicPartition, offset: i64) -> Result<(), TaskFailure> {
        tracing::info!(
            connector = %self.shared.id.connector, task = self.shared.id.task, topic = %partition.topic,
            partition = partition.partition, offset, "seeking to the offset that the task requested"
        );
        // Also remove the records from a batch that is being retried. Its success would advance the consumed offset
        // past records that must be redelivered.
        for batch in self.waiting.iter_mut().chain(&mut self.held) {
            batch.split_off(partition);
        }
        let is_rewind = self.offsets.progress(partition).is_some_and(|(committed, _)| offset < committed);
        self.old_records.sought(partition, is_rewind);

        let is_owned = self.offsets.seek(partition, offset);
        match self.consumer.seek(partition, offset) {
            Err(error) if !is_owned => {
                Err(TaskFailure::bus("could not seek to the offset that the task requested", &error))
            }
            // The consumer releases a partition just before the task does, so the seek can fail. The last commit then
            // records the new offset instead.
            Ok(()) | Err(_) => Ok(()),
        }
    }

    /// Asks the task whether it has checked its target, if that is due, and publishes the end of the check.
    pub(super) fn check_target(&mut self) -> Result<(), TaskFailure> {
        if self.target_check.awaits_assignment() && self.consumer.awaits_topics() {
            self.target_check.assigned(&[], Instant::now());
        }
        if self.paused || self.target_check.due_at().is_none_or(|due_at| due_at > Instant::now()) {
            return Ok(());
        }

        // An idle task gets no other call in which it could continue its check.
        if self.target_check.is_repeated() {
            self.commit()?;
        }

        let response =
            self.task.call(TARGET_CHECK, |task| CheckTarget {}.call(|name, request| task.extension(name, request)));
        match &response {
            Ok(_) => self.shared.call_succeeded(TARGET_CHECK),
            Err(error) => self.shared.call_failed(TARGET_CHECK, &error.to_string()),
        }

        if matches!(response, Ok(None | Some(true))) && self.commit_resumption()? {
            self.target_check.finish();
            self.shared.set_checking(false);
        } else {
            self.target_check.postpone(response.is_err(), Instant::now());
        }
        Ok(())
    }

    /// Commits where a change log continues an earlier sink's target, because the reconciler reports the expired records
    /// of a partition without an offset. Returns false if the commit is not possible now.
    fn commit_resumption(&mut self) -> Result<bool, TaskFailure> {
        if self.spec.options.preset != Some(Preset::Changes) || !self.offsets.is_dirty() {
            return Ok(true);
        }

        Ok(self.commit()? != Round::Later)
    }

    /// Makes an empty put if one is due.
    pub(super) fn put_if_idle(&mut self) -> Result<(), TaskFailure> {
        let is_busy = self.paused || !self.waiting.is_empty() || self.task.is_pending() || self.shared.stopping();
        let Some(idle) = self.idle_puts.as_mut().filter(|idle| !is_busy && idle.remaining().is_zero()) else {
            return Ok(());
        };
        let result = self.task.call("put", |task| task.put(&[]));
        idle.postpone();
        match result {
            Ok(()) => self.shared.call_succeeded("put"),
            Err(error) if error.kind == ErrorKind::Retriable => {
                let id = &self.shared.id;
                tracing::warn!(connector = %id.connector, task = id.task, %error, "put failed; retrying");
                self.shared.call_failed("put", &error.to_string());
            }
            Err(error) => return Err(TaskFailure::put(&error)),
        }
        Ok(())
    }

    /// Reports the records that the consumer has skipped, whether or not later ones have arrived.
    pub(super) fn report_lost(&mut self, mut lost: Vec<LostRecords>) {
        let unwritten = late_start::unwritten_topics(&self.shared, lost.iter().map(|lost| &lost.partition));
        lost.retain(|lost| !unwritten.contains(&*lost.partition.topic));

        if let Some(markers) = &mut self.needs.markers {
            markers.note_lost(&lost);
        }
        unrecoverable::report(&self.shared, &self.spec.options, lost);
    }

    pub(super) fn fetched(&mut self, mut fetched: Vec<PartitionRecords>) -> Result<(), TaskFailure> {
        let lost = [self.consumer.take_lost(), self.consumer.take_unrecoverable()].concat();
        self.report_lost(lost);

        self.pause_stopped_copies(&mut fetched);
        if let Some(markers) = &mut self.needs.markers {
            for one in &mut fetched {
                markers.withhold_broken(&self.shared, one);
            }
        }

        self.pause_stopped_tables(&mut fetched);
        fetched.retain_mut(|one| self.old_records.admit(&self.shared, &self.spec.options, &mut *self.consumer, one));
        let gaps = self.spec.options.cut_topic.as_ref().map(|_| cuts::doubted_topics(&self.shared));
        let started = Instant::now();
        let is_merging = self.is_merging();
        let earlier = self.waiting.pop_back_if(|batch| is_merging && batch.is_continued_by(&fetched));
        let before = self.merging.take().filter(|_| earlier.is_some()).unwrap_or_default();
        let mut batch = earlier.unwrap_or_else(|| {
            let records = std::mem::take(&mut self.spare);
            Batch { records, ends: Vec::new(), read: 0, attempts: 0, spent: Duration::ZERO }
        });
        // The end of a continued batch is replaced.
        batch.ends.clear();
        // The records of several partitions are never merged, so they are not measured.
        let (read_before, bytes) = (batch.read, if let [only] = &fetched[..] { record_bytes(only) } else { 0 });
        for mut partition in fetched {
            let control = gaps.as_ref().map(|gaps| cuts::take_control(&self.spec.options, &mut partition, gaps));
            let count = partition.records.len() as u64;
            batch.read += count;
            if count > 0 && self.shared.metrics.count_topic(&partition.partition.topic, count) {
                self.shared.topic_active(&partition.partition.topic);
            }
            if !self.convert(partition, &mut batch)? {
                return Ok(());
            }
            batch.records.extend(control.unwrap_or_default());
        }
        TaskMetrics::add(&self.shared.metrics.sink_record_read, batch.read - read_before);
        self.last_conversion = before.conversion + started.elapsed();
        let (polls, records, bytes) = (before.polls + 1, batch.read as usize, before.bytes + bytes);
        let collected = Collected { polls, records, bytes, conversion: self.last_conversion };
        // A rebalance or a stop drops the batch, and its dead letter records would then be written twice.
        let may_have_reported = self.spec.options.dead_letters.is_some() && batch.records.len() < records;
        let put = self.last_put.min(self.put_before_last);
        if !may_have_reported && collected.wants_more(&self.spec.options, self.put_limit.records(), put) {
            self.merging = Some(collected);
        }
        self.timer.touch(Instant::now());
        self.waiting.push_back(batch);
        Ok(())
    }

    /// Drops the records from their table's stop on, and fetches no further ones.
    fn pause_stopped_tables(&mut self, fetched: &mut Vec<PartitionRecords>) {
        let stops = self.context.stops.lock();
        fetched.retain_mut(|table| {
            if !stops.cut(table) {
                return true;
            }

            self.consumer.set_partition_paused(&table.partition, true);
            !table.records.is_empty()
        });
    }

    /// Whether the reconciler has stopped or resumed a copy, or the partitions have changed, since the task has last followed it.
    pub(super) fn lacks_stopped_copies(&self) -> bool {
        self.context.stops.lock().lacks_copies(self.shared.runtime.knowledge.stopped_copies_version())
    }

    /// Reports the copies that the reconciler has stopped, and resumes the others.
    pub(super) fn follow_stopped_copies(&mut self) {
        if !self.lacks_stopped_copies() {
            return;
        }

        let knowledge = &self.shared.runtime.knowledge;
        let version = knowledge.stopped_copies_version();
        let copies = knowledge.stopped_copies(&self.shared.id);
        let owned = self.offsets.partitions();

        for partition in self.context.change_stops(|stops| stops.follow_copies(version, copies, &owned, Instant::now()))
        {
            let is_paused = self.context.requests.lock().is_paused(&partition);
            self.consumer.set_partition_paused(&partition, is_paused);
        }
    }

    /// Returns the records of stopped copies to the consumer, which fetches them again once they resume.
    fn pause_stopped_copies(&mut self, fetched: &mut Vec<PartitionRecords>) {
        self.follow_stopped_copies();

        let stops = self.context.stops.lock();
        fetched.retain(|PartitionRecords { partition, records, .. }| {
            let Some(first) = records.first() else { return true };
            if !stops.is_copy_stopped(partition) {
                return true;
            }

            // A seek fails only in a partition that is being revoked, whose next owner decides again.
            let _ = self.consumer.seek(partition, first.offset);
            self.consumer.set_partition_paused(partition, true);
            false
        });
    }

    /// Adds one partition's records to the batch. Returns false if the task is asked to stop first.
    fn convert(&mut self, fetched: PartitionRecords, batch: &mut Batch) -> Result<bool, TaskFailure> {
        let partition = fetched.partition.clone();
        let next_offset = fetched.next_offset;

        let converted =
            convert(&self.shared, &mut self.spec, &self.needs, &self.dead_letters, fetched, &mut batch.records);
        let end_offset = match converted {
            Ok(true) => next_offset,
            Ok(false) => return Ok(false),
            Err(Unconverted::Broken(failure)) => return Err(failure),
            Err(Unconverted::Rejected { offset, stage, error }) => {
                let stopped = self.context.stop_table_at(stage, &partition, offset, error);
                stopped.map_err(|error| failure_at(stage, &partition, offset, &error))?;
                offset
            }
        };

        batch.ends.push((partition, end_offset));
        Ok(true)
    }

    /// Puts the waiting batches that are due, and returns true if it attempted one. The last put may still be in
    /// progress on return.
    pub(super) fn put_waiting(&mut self) -> Result<bool, TaskFailure> {
        let mut has_tried = false;
        self.apply_requests()?;
        while !self.paused
            && self.retry_at.is_none_or(|retry_at| !has_tried && retry_at <= Instant::now())
            && let Some(mut batch) = self.waiting.pop_front()
        {
            let rest = batch.split_after(self.put_limit.records());
            let is_split = rest.is_some();
            if let Some(rest) = rest {
                self.waiting.push_front(rest);
            }
            (self.retry_at, has_tried) = (None, true);
            self.shared.set_expected_put(self.put_limit.expected(batch.records.len()));
            let is_expensive = self.last_put.min(self.last_conversion) >= MIN_OVERLAP;
            if !self.commit_start(&batch)? {
                self.retry_after(batch, Duration::from_millis(300));
            } else if self.context.has_changes() {
                self.waiting.push_front(batch);
            } else if self.is_movable && is_expensive && batch.attempts == 0 && self.waiting.is_empty() {
                self.task.start("put", move |task| batch.put(task));
            } else {
                let put = self.task.call("put", |task| batch.put(task));
                self.put_done(put)?;
            }
            self.apply_requests()?;
            // A slow sink must be able to commit, rebalance and stop between the parts.
            if is_split {
                break;
            }
        }
        Ok(has_tried)
    }

    /// Waits for a put on the second thread. Every other call into the connector comes after this.
    pub(super) fn await_put(&mut self) -> Result<(), TaskFailure> {
        self.task.finish().map_or(Ok(()), |put| self.put_done(put))
    }

    fn put_done(&mut self, Put { mut batch, result, took }: Put) -> Result<(), TaskFailure> {
        let metrics = &self.shared.metrics;
        match result {
            Ok(()) => {
                let (first_timestamp, count) = cuts::ordinary(&self.spec.options, &batch.records);
                TaskMetrics::add(&metrics.sink_put_time_micros, took.as_micros() as u64);
                TaskMetrics::add(&metrics.batch_count, 1);
                TaskMetrics::add(&metrics.sink_record_send, count);
                TaskMetrics::add(&metrics.sink_record_active_count, count);
                self.shared.progressed();
                self.shared.remember_converter_problems();
                self.shared.call_succeeded("put");
                self.shared.metrics.handled(batch.read);
                for (partition, next) in &batch.ends {
                    self.offsets.put(partition, *next);
                }
                if let Some(timestamp) = first_timestamp {
                    self.idle_puts.iter_mut().for_each(IdlePuts::postpone);
                    metrics.sink_batch_put(timestamp, self.shared.runtime.clock.wall_ms());
                }
                self.put_limit.accepted(batch.records.len(), batch.spent + took);
                batch.records.clear();
                (self.spare, self.put_before_last, self.last_put) = (batch.records, self.last_put, took);
                Ok(())
            }
            Err(error) if error.kind == ErrorKind::Retriable => {
                batch.spent += took;
                self.retry_later(batch, &error);
                Ok(())
            }
            Err(error) => Err(TaskFailure::put(&error)),
        }
    }

    /// As in Kafka Connect, the same batch is retried for as long as its errors are retriable.
    fn retry_later(&mut self, mut batch: Batch, error: &ConnectorError) {
        let metrics = &self.shared.metrics;
        TaskMetrics::add(&metrics.record_errors, 1);
        TaskMetrics::add(&metrics.retries, 1);
        batch.attempts += 1;
        let growing = self.spec.options.errors.endless_delay(batch.attempts);
        let delay = self.context.take_retry_backoff().map_or(growing, |asked| asked.max(MIN_RETRY_DELAY));
        self.shared.call_failed("put", &error.to_string());
        tracing::warn!(
            connector = %self.shared.id.connector, task = self.shared.id.task, %error,
            delay_ms = delay.as_millis() as u64, "put failed; retrying"
        );
        self.retry_after(batch, delay);
    }

    fn retry_after(&mut self, batch: Batch, delay: Duration) {
        self.waiting.push_front(batch);
        self.retry_at = Some(Instant::now() + delay);
    }

    /// Ends the stops of the tables that work again, and reopens those whose attempt is due.
    pub(super) fn retry_stopped_tables(&mut self) -> Result<(), TaskFailure> {
        if self.paused || !self.context.stops.lock().has_retries() {
            return Ok(());
        }

        // The task may stop a table in any call, so the lock is not held during one.
        let attempts = self.context.stops.lock().attempts();
        for (partition, stop_offset) in attempts {
            let has_passed = self.offsets.progress(&partition).is_some_and(|(committed, _)| committed > stop_offset);
            if has_passed || (self.has_nothing_to_write(&partition) && self.has_target_responded(&partition)?) {
                self.context.change_stops(|stops| stops.end_attempt(&partition));
            }
        }

        let can_reopen = |partition: &TopicPartition| self.offsets.last_commit(partition).is_some();
        let due = self.context.change_stops(|stops| stops.begin_due(Instant::now(), can_reopen));
        if due.is_empty() { Ok(()) } else { self.reopen(&due) }
    }

    /// Whether all records of a partition are committed, so that no write will show whether its target works.
    fn has_nothing_to_write(&self, partition: &TopicPartition) -> bool {
        let mut fetched = self.waiting.iter().chain(&self.held).flat_map(|batch| &batch.ends);

        self.offsets.progress(partition).is_some_and(|(_, is_dirty)| !is_dirty)
            && self.consumer.lag_of(partition) == Some(0)
            && !fetched.any(|(other, _)| other == partition)
    }

    /// A task that lacks the call has given its target's response in `open`.
    fn has_target_responded(&mut self, partition: &TopicPartition) -> Result<bool, TaskFailure> {
        // The task continues its check in `pre_commit`, which an idle one would not get.
        if !self.offsets.is_dirty() {
            self.commit()?;
        }

        let check = CheckTable { partition: partition.clone() };

        match self.task.call(CheckTable::NAME, |task| check.call(|name, request| task.extension(name, request))) {
            Ok(has_responded) => Ok(has_responded.unwrap_or(true)),
            Err(error) if error.kind == ErrorKind::Retriable => Ok(false),
            Err(error) => Err(TaskFailure::call(CheckTable::NAME, &error)),
        }
    }

    /// Gives the task its partitions as if they had just been assigned.
    fn reopen(&mut self, partitions: &[TopicPartition]) -> Result<(), TaskFailure> {
        // The task drops what it has not committed, so the records have to be fetched again (invariant 7).
        let closed = self.task.call("close", |task| task.close(partitions, true));
        closed.map_err(|error| TaskFailure::call("close", &error))?;

        let reopened: Vec<_> = partitions.iter().filter_map(|partition| self.offsets.last_commit(partition)).collect();
        self.offsets.add(&reopened);
        for (partition, offset) in reopened.iter().filter_map(|one| Some((&one.partition, one.offset?))) {
            self.seek(partition, offset)?;
            self.consumer.set_partition_paused(partition, false);
        }

        let owned = self.offsets.partitions();
        let opened = self.task.call("open", |task| task.open(&reopened, &owned));
        opened.map_err(|error| TaskFailure::call("open", &error))?;
        self.apply_requests()
    }
}

/// The failure of a task that may neither skip a record nor stop its table.
fn failure_at(stage: Stage, partition: &TopicPartition, offset: i64, error: &ConnectorError) -> TaskFailure {
    let position = format!("topic {}, partition {}, offset {offset}", partition.topic, partition.partition);
    let failure = TaskFailure::tolerance_exceeded(error, &position);

    match stage.unreadable_record(partition, offset) {
        Some(record) if error.kind == ErrorKind::Data => failure.at_record(&record),
        _ => failure,
    }
}

/// The bytes of the keys and values.
fn record_bytes(fetched: &PartitionRecords) -> usize {
    fetched.records.iter().flat_map(|record| [&record.key, &record.value]).flatten().map(bytes::Bytes::len).sum()
}
