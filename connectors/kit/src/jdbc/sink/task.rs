//! The sink task: it passes one batch at a time to its session, and sets aside the mirrored tables that fail or are slow.

use super::{
    Dialect,
    ledger::Ledger,
    mirror::{Mirroring, Stops, TableError, Tables},
    session::{Halt, Session, Work},
    slow_tables::SlowTables,
    typing::Typings,
};
use crate::problems::Problems;
use levada_connector_api::{
    Committed, Config, ConnectorError, Projection, Result, SinkRecord, SinkTask, SinkTaskContext, TopicPartition,
};
use std::{
    collections::HashMap,
    slice,
    sync::Arc,
    time::{Duration, Instant},
};

/// The interval at which an idle task checks whether a stopped table is due for another attempt.
const RESUME_INTERVAL: Duration = Duration::from_secs(1);

/// Creates a started task.
pub(super) fn start<D: Mirroring>(
    dialect: Dialect,
    config: &Config,
    context: Arc<dyn SinkTaskContext>,
) -> Result<Box<dyn SinkTask>> {
    let reporter = Arc::clone(&context);
    let problems = Arc::new(Problems::new(move |all| reporter.set_diagnostics(all)));
    let session = Session::<D>::new(dialect, config, Arc::clone(&context), Arc::clone(&problems))?;
    Ok(Box::new(Task {
        typings: Typings::new(&session.database.settings().typing)?,
        stops: Stops::default(),
        slow: SlowTables::new(dialect, config.clone(), Arc::clone(&context)),
        session,
        context,
        problems,
    }))
}

struct Task<D: Mirroring> {
    session: Session<D>,
    typings: Option<Typings>,
    stops: Stops,
    slow: SlowTables<D>,
    context: Arc<dyn SinkTaskContext>,
    problems: Arc<Problems>,
}

impl<D: Mirroring> SinkTask for Task<D> {
    /// The task is created in the started state.
    fn start(&mut self, _context: Arc<dyn SinkTaskContext>, _config: Config) -> Result<()> {
        Ok(())
    }

    fn open(&mut self, added: &[Committed], owned: &[TopicPartition]) -> Result<()> {
        self.stops.owned = owned.iter().cloned().collect();
        // A partition stays paused through a rebalance, but `close` has forgotten why its table stopped.
        if self.session.tables.is_some() {
            self.context.resume(&added.iter().map(|added| added.partition.clone()).collect::<Vec<_>>())?;
        }
        match &mut self.session.writer.ledger {
            Some(ledger) => ledger.claims.opened(added),
            None if self.session.tables.is_none() => return Ok(()),
            None => {}
        }
        // Claimed now, so that reading begins at the stored offsets.
        self.session.open()?;
        self.report_tables();
        Ok(())
    }

    fn put(&mut self, records: &[SinkRecord]) -> Result<()> {
        if self.session.tables.is_some() {
            return self.put_tables(records);
        }
        if records.is_empty() {
            return Ok(());
        }
        let Some(typings) = &mut self.typings else {
            return self.session.run(Work::Put(records, &HashMap::new())).map(drop);
        };
        typings.rule.check_applies(records)?;
        let (typed, untyped) = typings.apply(records);
        self.session.run(Work::Put(&typed, &untyped)).map(drop)
    }

    /// Everything that `put` has accepted is already committed.
    fn pre_commit(&mut self, consumed: &[(TopicPartition, i64)]) -> Result<Vec<(TopicPartition, i64, String)>> {
        let consumed: Vec<_> = consumed
            .iter()
            .filter(|(partition, _)| !self.stops.contains(partition) && !self.slow.is_writing(partition))
            .cloned()
            .collect();
        let metadata = self.session.writer.ledger.as_ref().map(Ledger::commit_metadata);
        // A mirroring task is also called while it is idle, and then needs no connection.
        let is_idle = self.session.tables.is_some()
            && self.session.writer.ledger.as_ref().is_some_and(|ledger| ledger.claims.behind(&consumed).is_empty());
        if metadata.is_some() && !is_idle {
            self.session.run(Work::Store(&consumed))?;
        }
        let metadata = metadata.unwrap_or_default();
        Ok(consumed.iter().map(|(partition, offset)| (partition.clone(), *offset, metadata.clone())).collect())
    }

    fn close(&mut self, partitions: &[TopicPartition], _lost: bool) -> Result<()> {
        self.slow.abort(|partition| partitions.contains(partition));
        if let Some(ledger) = &mut self.session.writer.ledger {
            ledger.claims.closed(partitions);
        }
        if let Some(tables) = &mut self.session.tables {
            tables.end_batch();
            for partition in partitions {
                tables.forget(&partition.topic);
                self.stops.clear(partition);
                self.stops.owned.remove(partition);
            }
            self.report_tables();
        }
        Ok(())
    }

    fn projection(&self) -> Projection {
        let source = self.session.database.settings().naming.by_record().then_some("source");
        Projection::ALL.with_event_fields(["before", "after", "op"].into_iter().chain(source))
    }

    fn idle_put_interval(&self) -> Option<Duration> {
        self.session.tables.as_ref().map(|_| RESUME_INTERVAL)
    }

    fn stop(&mut self) {
        self.slow.abort(|_| true);
        self.session.close();
    }
}

impl<D: Mirroring> Task<D> {
    /// Writes each table on its own.
    fn put_tables(&mut self, records: &[SinkRecord]) -> Result<()> {
        let is_same =
            |a: &SinkRecord, b: &SinkRecord| (a.original_topic(), a.partition) == (b.original_topic(), b.partition);
        records.chunk_by(is_same).try_for_each(|records| self.put_table(records))?;
        self.end_put()
    }

    /// A table that fails is tried again after a back-off, and until then is paused or only searched.
    fn put_table(&mut self, records: &[SinkRecord]) -> Result<()> {
        let records = self.session.remaining(records);
        let Some(first) = records.first() else { return Ok(()) };
        let partition = TopicPartition { topic: Arc::clone(first.original_topic()), partition: first.partition };
        if self.stops.waiting(&partition).is_none() && !self.slow.is_writing(&partition) {
            let has_room = self.slow.has_room(&self.session);
            self.session.watchdog.may_interrupt = has_room;
            let is_slow = has_room && self.slow.recent().any(|slow| *slow == partition);
            let halt = if is_slow { Some(Halt::Slow) } else { self.session.run(Work::Table(records))? };
            match halt.map(|halt| (halt, self.session.abandon(records))) {
                None => self.stops.clear(&partition),
                Some((Halt::Failed(error), unwritten)) => self.stop_table(&partition, &records[unwritten], error)?,
                Some((Halt::Slow, unwritten)) => {
                    self.slow.start(&mut self.session, partition.clone(), records[unwritten..].to_vec())?;
                    self.continue_at(&partition, records[unwritten].offset, true)?;
                }
            }
        }
        if let Some(stop) = self.stops.waiting(&partition) {
            for record in records {
                stop.search(record);
            }
        }
        Ok(())
    }

    /// Resumes the tables that were set aside and are due.
    fn end_put(&mut self) -> Result<()> {
        self.session.tables.iter_mut().for_each(Tables::end_batch);
        for (partition, outcome) in self.slow.take_finished(&mut self.session)? {
            match outcome {
                Ok(offset) => {
                    self.stops.clear(&partition);
                    self.continue_at(&partition, offset, false)?;
                }
                Err(failure) => self.stop_table(&partition, &failure.0, failure.1)?,
            }
        }
        self.report_tables();
        if let Some(text) = self.stops.failure() {
            return Err(ConnectorError::fatal(text));
        }
        for (partition, offset) in self.stops.take_due(Instant::now()) {
            self.continue_at(&partition, offset, false)?;
        }
        Ok(())
    }

    /// Stops a table at its first unwritten record.
    fn stop_table(&mut self, partition: &TopicPartition, unwritten: &SinkRecord, error: TableError) -> Result<()> {
        if !self.stops.contains(partition) {
            self.context.warn(&format!("the table of topic {} has stopped: {error}", partition.topic));
        }
        let search_offset = self.stops.failed(partition.clone(), unwritten, error, Instant::now()).search_offset();
        self.continue_at(partition, search_offset.unwrap_or(unwritten.offset), search_offset.is_none())
    }

    /// Sets the offset of the next record that [`Self::put_table`] gets, and whether it gets any.
    fn continue_at(&self, partition: &TopicPartition, offset: i64, is_paused: bool) -> Result<()> {
        self.context.seek(partition, offset)?;
        if is_paused {
            self.context.pause(slice::from_ref(partition))
        } else {
            self.context.resume(slice::from_ref(partition))
        }
    }

    fn report_tables(&self) {
        let warnings = self.session.tables.iter().flat_map(Tables::warnings);
        let owned = warnings.filter(|(topic, _)| self.stops.owned.iter().any(|owned| *owned.topic == ***topic));
        let notes = self.session.tables.iter().flat_map(|tables| tables.notices.values()).cloned();
        let degraded = owned.map(|(_, warning)| warning.clone());
        let slow = self.slow.writing().map(|TopicPartition { topic, .. }| {
            self.session.watchdog.report(self.context.connector(), topic, "It continues on a connection of its own")
        });
        self.problems.set("tables", self.stops.problems().chain(slow).chain(degraded).chain(notes).collect());
    }
}
