//! Barriers, and reads of the sink's topics between them.

use crate::{control::Control, feed::SharedSource, host::Host};
use levada_bus::{GroupPosition, PartitionRecords};
use levada_connector_api::{ConnectorError, ErrorKind, Result, TaskSignal, TopicPartition};
use levada_env::{Instant, time::Duration};
use std::{collections::BTreeMap, sync::Arc};

/// The longest wait for a connector in a run without a timeout.
const MAX_WAIT: Duration = Duration::from_secs(600);
/// The same for an audit, which waits for the sink's regular commit.
const MAX_AUDIT_WAIT: Duration = Duration::from_secs(3600);
/// How long a connector may be failed or stalled during a wait, so that a restart does not end the run.
const GRACE: Duration = Duration::from_secs(30);
/// How long a sink may stay at a stopped table, which often resumes by itself, before the run continues without it.
const STOP_GRACE: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(50);
/// The longest pause between two polls, without and with an audit.
const MAX_POLL: Duration = Duration::from_millis(500);
const MAX_AUDIT_POLL: Duration = Duration::from_secs(5);

/// An offset in each partition. A partition that is not listed did not exist yet.
pub(crate) type Offsets = BTreeMap<TopicPartition, i64>;

/// What a wait for the sink does at a table that the sink has stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AtStop {
    Fail,
    /// Adds its topic to [`Control::stopped_topics`], and continues with the others.
    LeaveOut,
}

/// The sink's topics.
#[derive(Clone, Copy)]
pub(crate) struct Log<'a> {
    pub host: &'a dyn Host,
    pub control: &'a Control,
}

impl Log<'_> {
    fn is_audit(&self) -> bool {
        self.control.request.audit.is_some()
    }

    /// Waits until `is_done`. Calls `prompt` at growing intervals, because a request to a task may be lost.
    pub(crate) fn wait(
        &self,
        connector: &str,
        prompt: impl Fn(),
        mut is_done: impl FnMut() -> Result<bool>,
    ) -> Result<()> {
        let (started, mut prompt_at, mut blocked) = (Instant::now(), Duration::ZERO, None);
        let (max_wait, max_poll) =
            if self.is_audit() { (MAX_AUDIT_WAIT, MAX_AUDIT_POLL) } else { (MAX_WAIT, MAX_POLL) };
        loop {
            let last_error = match is_done() {
                Ok(true) => return Ok(()),
                Ok(false) => None,
                Err(error) if error.kind == ErrorKind::Retriable => Some(error.message),
                Err(error) => return Err(error),
            };
            self.host.check_unchanged()?;
            let (waited, obstacle) = (started.elapsed(), self.host.obstacle(connector));
            let is_lasting = obstacle.as_ref().is_some_and(|obstacle| obstacle.is_lasting);
            if let Some(text) = obstacle.map(|obstacle| obstacle.text).or(last_error) {
                if is_lasting || waited > *blocked.get_or_insert(waited) + GRACE {
                    return Err(ConnectorError::retriable(format!("connector {connector} does not catch up: {text}")));
                }
            } else {
                blocked = None;
            }
            if waited > max_wait && self.control.request.timeout_ms.is_none() {
                return Err(ConnectorError::retriable(format!(
                    "connector {connector} has not caught up within {} minutes; a snapshot may be running. Set a timeout to wait longer",
                    max_wait.as_secs() / 60
                )));
            }
            if waited >= prompt_at {
                prompt();
                prompt_at = waited + (waited / 2).clamp(Duration::from_millis(500), Duration::from_secs(20));
            }
            self.control.sleep((waited / 10).clamp(POLL, max_poll))?;
        }
    }

    /// Waits until the sources have committed every change that is visible now, and the sink has committed their records.
    /// Returns the offsets after these records. The run leaves out the topics whose tables the sink has stopped.
    pub(crate) fn barrier(&self, sources: &[SharedSource]) -> Result<Offsets> {
        sources.iter().try_for_each(|source| self.await_source(source))?;
        self.await_sink(AtStop::LeaveOut)
    }

    /// Waits until a source has committed every change that is visible now.
    pub(crate) fn await_source(&self, source: &SharedSource) -> Result<()> {
        let host = self.host;
        let mut source = source.lock();
        self.control.set_phase(format!("waiting for {}", source.name));
        let barrier = source.check.barrier()?;
        let (name, check) = (&source.name, &source.check);
        let has_reached = || {
            let offsets = host.source_offsets(name)?;
            self.control.set_phase(format!("waiting for {name} to {}", check.pending_work(&barrier, &offsets)));
            let has_reached = check.has_reached(&barrier, &offsets);
            check.take_error().map(|()| has_reached)
        };
        let prompt = || {
            if let Some(text) = check.barrier_signal(&barrier) {
                host.signal(name, TaskSignal { id: "barrier".to_owned(), text, next: None });
            }
            host.demand_commit(name);
        };
        self.wait(name, prompt, has_reached)
    }

    /// Waits until the sink has committed the records that its topics have now, and returns the offsets after them.
    pub(crate) fn await_sink(&self, at_stop: AtStop) -> Result<Offsets> {
        let host = self.host;
        self.control.set_phase(format!("waiting for {}", host.sink()));
        let mut ends = self.ends()?;
        let mut last = None;
        let mut stopped_since = None;

        let has_caught_up = || {
            let Some(next) = self.first_uncommitted(&ends)? else { return Ok(true) };
            let (topic, has_stalled) = (&next.0.topic, last.replace(next.clone()).as_ref() == Some(&next));
            self.control.set_phase(format!("waiting for {} to write topic {topic}", host.sink()));
            let Some(cause) = has_stalled.then(|| host.stopped_table(topic)).flatten() else { return Ok(false) };

            // As an error, this ends the wait after the grace period.
            if at_stop == AtStop::Fail {
                return Err(ConnectorError::retriable(format!("it waits in topic {topic}: {cause}")));
            }

            if stopped_since.get_or_insert_with(Instant::now).elapsed() >= STOP_GRACE {
                ends.retain(|partition, _| partition.topic != *topic);
                self.control.stopped_topics.lock().insert(Arc::clone(topic), cause);
            }
            Ok(false)
        };

        // A sink commits all its tables at once, so an audit's demands would multiply its requests and its files.
        let prompt = || {
            if !self.is_audit() {
                host.demand_commit(host.sink());
            }
        };
        self.wait(host.sink(), prompt, has_caught_up)?;
        Ok(ends)
    }

    /// The high watermarks. The markers of a committed transaction may not be written yet, so the last stable offsets could
    /// lie before its records.
    pub(crate) fn ends(&self) -> Result<Offsets> {
        let mut positions = self.host.positions()?;
        positions.retain(|position| !self.control.stopped_topics.lock().contains_key(&position.partition.topic));
        Ok(positions.into_iter().map(|position| (position.partition, position.high_watermark)).collect())
    }

    /// Where the sink has yet to commit a record before `ends`. Transaction markers may follow its last record.
    pub(crate) fn first_uncommitted(&self, ends: &Offsets) -> Result<Option<(TopicPartition, i64)>> {
        for GroupPosition { partition, committed, start, .. } in self.host.positions()? {
            let (mut offset, end) = (committed.unwrap_or(start).max(start), ends.get(&partition).copied().unwrap_or(0));
            while offset < end {
                let fetched = self.host.fetch(&partition, offset)?;
                if fetched.next_offset <= offset || fetched.records.iter().any(|record| record.offset < end) {
                    return Ok(Some((partition, offset)));
                }
                offset = fetched.next_offset;
            }
        }
        Ok(None)
    }

    /// Passes the records between two sets of offsets to `each`.
    pub(crate) fn read(
        &self,
        from: &Offsets,
        to: &Offsets,
        mut each: impl FnMut(PartitionRecords) -> Result<()>,
    ) -> Result<()> {
        for (partition, end) in to {
            let mut offset = from.get(partition).copied().unwrap_or(0);
            while offset < *end {
                self.control.rest()?;
                let mut fetched = None;
                let fetch = || {
                    fetched = Some(self.host.fetch(partition, offset)?).filter(|fetched| fetched.next_offset > offset);
                    Ok(fetched.is_some())
                };
                // An open transaction holds the read back.
                self.wait(self.host.sink(), || {}, fetch)?;
                let Some(mut fetched) = fetched else { continue };
                fetched.records.retain(|record| (offset..*end).contains(&record.offset));
                offset = fetched.next_offset;
                each(fetched)?;
            }
        }

        let topics = from.keys().chain(to.keys()).map(|partition| Arc::clone(&partition.topic)).collect();
        for GroupPosition { partition, start, high_watermark, .. } in self.host.positions_in(&topics)? {
            let (first, end) = (from.get(&partition).copied().unwrap_or(0), to.get(&partition).copied().unwrap_or(0));
            if (start > first && end > first) || high_watermark < first {
                let topic = &partition.topic;
                return Err(ConnectorError::retriable(format!("records of topic {topic} were deleted during the run")));
            }
        }
        Ok(())
    }
}
