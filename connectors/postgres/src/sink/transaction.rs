//! A batch's way into the database: planned, gathered per table, written in one transaction; a bad record is found by
//! halving, and the rest goes on.

use super::{
    claims,
    config::Settings,
    culprit,
    deferred::{Deferred, RowKey},
    event::{self, Change, Placeholder},
    failure::{Failure, Treatment, ends_session, treatment},
    offsets::Ledger,
    plan::{PlanError, Plans},
    schema::version::Versions,
    session::Session,
    steps::{How, Job, Planned, Step, run, steps},
    write::{Stages, Writer},
};
use crate::error::Error;
use levada_connector_api::{ConnectorError, SinkRecord, SinkTaskContext, TopicPartition};
use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

/// Bytes of rows in one transaction (invariant 9).
const MAX_BYTES: usize = 16 << 20;
/// Records of one transaction.
const MAX_RECORDS: usize = 50_000;
/// A stricter isolation level would hide from [`Versions`] an `ALTER TABLE` that a write has waited for.
const BEGIN: &str = "BEGIN ISOLATION LEVEL READ COMMITTED";

/// A session with what lives as long as it.
pub(super) struct Live {
    /// The session.
    pub session: Session,
    /// Its staging tables.
    pub stages: Stages,
}

/// Records of a batch that are done although the batch is not.
#[derive(Default)]
struct Done {
    /// First record and count of the batch: the same records come again after a retriable error.
    batch: Option<(Arc<str>, i32, i64, usize)>,
    committed: usize,
    reported: HashSet<usize>,
}

/// What came of some records of a batch that are tried apart.
enum Attempt {
    Written,
    /// The server refuses them.
    Refused(Error),
    /// It takes them, and they don't hold against what is checked at the end.
    Unchecked(Error),
}

/// Writes batches.
pub(super) struct Engine {
    pub(super) settings: Settings,
    pub(super) context: Arc<dyn SinkTaskContext>,
    pub(super) ledger: Option<Ledger>,
    pub(super) plans: Plans,
    /// Why some records of the batch could get no schema, by their places.
    pub(super) untyped: HashMap<usize, String>,
    placeholder: Placeholder,
    done: Done,
}

impl Engine {
    /// For a task.
    pub(super) fn new(settings: Settings, context: Arc<dyn SinkTaskContext>, ledger: Option<Ledger>) -> Self {
        let placeholder = Placeholder::new(&settings.placeholder);
        let (plans, untyped, done) = Default::default();
        Self { settings, context, ledger, plans, untyped, placeholder, done }
    }

    /// Claims partitions that came.
    pub(crate) async fn claim(&mut self, session: &Session) -> Result<(), Failure> {
        let Some(ledger) = &mut self.ledger else { return Ok(()) };
        let moved = ledger.claim(session, |topic| self.context.topic_id(topic)).await?;
        for (partition, next) in moved {
            self.moved(&partition, next)?;
        }
        Ok(())
    }

    /// The table's offset is not where the consumer group reads on.
    fn moved(&self, partition: &TopicPartition, next: i64) -> Result<(), Failure> {
        let (topic, number) = (&partition.topic, partition.partition);
        self.context.seek(partition, next).map_err(|error| {
            let text = format!(
                "partition {topic}-{number} can't be read from offset {next}, where the table of offsets has it"
            );
            Failure::Runtime(ConnectorError::new(error.kind, text).caused_by(error))
        })
    }

    /// Stores offsets of records that asked for nothing.
    pub(super) async fn store(&mut self, session: &Session, consumed: &[(TopicPartition, i64)]) -> Result<(), Failure> {
        let Some(ledger) = &mut self.ledger else { return Ok(()) };
        let behind = ledger.state.behind(consumed);
        if behind.is_empty() {
            return Ok(());
        }
        self.context.flush_reports()?;
        // In a transaction, so that a conflict on one partition moves no other.
        session.run("a transaction can't begin", BEGIN).await?;
        if let Err(failure) = ledger.advance(session, &behind).await {
            if !matches!(&failure, Failure::Server(error) if ends_session(error)) {
                session.run("the transaction can't be rolled back", "ROLLBACK").await?;
            }
            return Err(failure);
        }
        session.run("offsets can't be committed", "COMMIT").await?;
        ledger.state.advanced(&behind);
        Ok(())
    }

    /// Writes a batch. What of it is committed when it fails is not written again when it comes again.
    pub(super) async fn batch(&mut self, live: &mut Live, records: &[SinkRecord]) -> Result<(), Failure> {
        self.begin(records);
        self.claim(&live.session).await?;
        while self.done.committed < records.len() {
            let from = self.done.committed;
            let end = records.len().min(from + MAX_RECORDS);
            let part = records.get(from..end).unwrap_or_default();
            let written = self.part(live, from, part).await?;
            self.done.committed += written;
        }
        self.done = Done::default();
        Ok(())
    }

    fn how(&self) -> How<'_> {
        How { mode: self.settings.insert_mode, placeholder: &self.placeholder }
    }

    fn begin(&mut self, records: &[SinkRecord]) {
        let batch = records
            .first()
            .map(|first| (Arc::clone(first.original_topic()), first.partition, first.offset, records.len()));
        if self.done.batch != batch {
            self.done = Done { batch, ..Done::default() };
        }
    }

    /// Writes the first records of a part, in one transaction; gives their count.
    async fn part(&mut self, live: &mut Live, from: usize, records: &[SinkRecord]) -> Result<usize, Failure> {
        let planned = self.plan(&live.session, from, records).await?;
        let versions = Versions::of(planned.iter().map(|(_, entry)| entry.table()))?;
        let mut bad = Vec::new();
        let (parts, taken) = steps(planned.iter(), MAX_BYTES, &self.how(), &mut bad);
        if !bad.is_empty() {
            versions.verify(&live.session).await?;
        }
        for (at, reason) in bad {
            self.report(at.0, at.1, reason)?;
        }
        let taken_records = match planned.get(taken) {
            Some((place, _)) => place - from,
            None => records.len(),
        };
        let offsets = self.offsets(records.get(..taken_records).unwrap_or_default());
        if parts.is_empty() && offsets.is_empty() {
            return Ok(taken_records);
        }
        if self.ledger.is_some() {
            // The table's offset leads: what it passes over must be safe elsewhere.
            self.context.flush_reports()?;
        }
        match self.write(live, &parts, &offsets, &versions).await {
            Ok(()) => {}
            Err(Failure::Server(error)) if treatment(&error) == Treatment::Row => {
                drop(parts);
                let planned = planned.get(..taken).unwrap_or_default();
                self.halve(live, planned, &offsets, &versions).await?;
            }
            Err(failure) => return Err(failure),
        }
        if let Some(ledger) = &mut self.ledger {
            ledger.state.advanced(&offsets);
        }
        Ok(taken_records)
    }

    /// The offsets behind these records, when they are stored with them.
    fn offsets(&self, records: &[SinkRecord]) -> Vec<(TopicPartition, i64)> {
        if self.ledger.is_none() {
            return Vec::new();
        }
        claims::offsets_after(records)
    }

    async fn plan<'a>(
        &mut self,
        session: &Session,
        from: usize,
        records: &'a [SinkRecord],
    ) -> Result<Vec<(usize, Planned<'a>)>, Failure> {
        let mut planned = Vec::with_capacity(records.len());
        for (at, record) in records.iter().enumerate() {
            let at = from + at;
            let stored = self
                .ledger
                .as_ref()
                .is_some_and(|ledger| ledger.state.has(record.original_topic(), record.partition, record.offset));
            if stored || self.done.reported.contains(&at) {
                continue;
            }
            if let Some(reason) = self.untyped.get(&at) {
                self.report(at, record, reason.clone())?;
                continue;
            }
            match self.job(session, record).await {
                Ok(Some(job)) => planned.push((at, Planned { record, job })),
                Ok(None) => {}
                Err(PlanError::Record(reason)) => self.report(at, record, reason)?,
                Err(PlanError::Server(error)) => return Err(error.into()),
            }
        }
        Ok(planned)
    }

    async fn job<'a>(&mut self, session: &Session, record: &'a SinkRecord) -> Result<Option<Job<'a>>, PlanError> {
        Ok(match event::change(record, &self.settings).map_err(PlanError::Record)? {
            Change::Skip => None,
            Change::Truncate => {
                let table = self.plans.table_of(session, &self.settings, record).await?;
                table.map(Job::Truncate)
            }
            change => {
                let plan = self.plans.plan(session, &self.settings, record).await?;
                plan.map(|plan| Job::Row(change, plan))
            }
        })
    }

    /// One transaction without a way back within it: the common case.
    async fn write(
        &mut self,
        live: &mut Live,
        steps: &[Step],
        offsets: &[(TopicPartition, i64)],
        versions: &Versions,
    ) -> Result<(), Failure> {
        let Live { session, stages } = live;
        let session = &*session;
        let mode = self.settings.insert_mode;
        let ledger = self.ledger.as_ref();
        let begin =
            if self.settings.defer { format!("{BEGIN}; SET CONSTRAINTS ALL DEFERRED") } else { BEGIN.to_owned() };
        let begin = session.run("a transaction can't begin", &begin);
        let body = async {
            if let Some(ledger) = ledger {
                ledger.advance(session, offsets).await?;
            }
            run(Writer { session, stages: &mut *stages, mode, copy: true }, steps).await.map_err(Failure::Server)
        };
        // The server gets both at once; it answers in order.
        let (begun, written) = futures_util::future::join(begin, Box::pin(body)).await;
        let result = match begun.map_err(Failure::Server).and(written) {
            Ok(()) => {
                session.run("the batch can't be committed", &versions.guarded("COMMIT")).await.map_err(Failure::Server)
            }
            Err(failure) => Err(failure),
        };
        stages.ended(result.is_ok());
        roll_back_on_failure(session, versions, result).await
    }

    /// Writes a batch of which the server refuses a row: halves of it under savepoints, down to the bad records.
    async fn halve(
        &mut self,
        live: &mut Live,
        planned: &[(usize, Planned<'_>)],
        offsets: &[(TopicPartition, i64)],
        versions: &Versions,
    ) -> Result<(), Failure> {
        let result = self.halves(live, planned, offsets, versions).await;
        live.stages.ended(false);
        roll_back_on_failure(&live.session, versions, result).await
    }

    async fn halves(
        &mut self,
        live: &mut Live,
        planned: &[(usize, Planned<'_>)],
        offsets: &[(TopicPartition, i64)],
        versions: &Versions,
    ) -> Result<(), Failure> {
        // What is checked at the end only would be nobody's fault.
        let modes = if self.settings.defer { "DEFERRED" } else { "IMMEDIATE" };
        let begin = format!("{BEGIN}; SET CONSTRAINTS ALL {modes}");
        live.session.run("a transaction can't begin", &begin).await?;
        if let Some(ledger) = &self.ledger {
            ledger.advance(&live.session, offsets).await?;
        }
        let mut held = Deferred::all(planned.len());
        while let Some(round) = held.next_round(|at| self.row_key(planned, at)) {
            self.round(live, planned, round, &mut held, versions).await?;
            versions.verify(&live.session).await?;
            for (at, reason) in held.give_up() {
                self.report_at(planned, at, reason)?;
            }
        }
        if self.ledger.is_some() {
            self.context.flush_reports()?;
        }
        Ok(live.session.run("the batch can't be committed", &versions.guarded("COMMIT")).await?)
    }

    /// Goes once through what is not written yet, in order.
    async fn round(
        &mut self,
        live: &mut Live,
        planned: &[(usize, Planned<'_>)],
        round: Vec<usize>,
        held: &mut Deferred,
        versions: &Versions,
    ) -> Result<(), Failure> {
        let truncates = planned.iter().any(|(_, entry)| matches!(entry.job, Job::Truncate(_)));
        let mut open = Vec::from([round]);
        while let Some(mut part) = open.pop() {
            if self.context.cancelled() {
                return Err(ConnectorError::cancelled().into());
            }
            // The records of a row stay in order: one waits for the one before it.
            part.retain(|at| !held.waits(*at, || self.row_key(planned, *at)));
            let Some(first) = part.first().copied() else { continue };
            match self.attempt(live, planned, &part).await? {
                Attempt::Written => held.progress(),
                Attempt::Refused(_) | Attempt::Unchecked(_) if part.len() > 1 => {
                    open.push(part.split_off(part.len() / 2));
                    open.push(part);
                }
                Attempt::Refused(error) => self.reject(&live.session, planned, first, &error, versions).await?,
                // Nothing can be moved past where a table is emptied.
                Attempt::Unchecked(error) if truncates => {
                    self.reject(&live.session, planned, first, &error, versions).await?;
                }
                // What it refers to may be among what comes after it.
                Attempt::Unchecked(error) => held.hold(first, self.row_key(planned, first), error.to_string()),
            }
        }
        Ok(())
    }

    /// Reports a record that the server rejected, unless an altered table may be the cause.
    async fn reject(
        &mut self,
        session: &Session,
        planned: &[(usize, Planned<'_>)],
        at: usize,
        error: &Error,
        versions: &Versions,
    ) -> Result<(), Failure> {
        versions.verify(session).await?;
        let (parts, _) = steps(planned.get(at).into_iter(), usize::MAX, &self.how(), &mut Vec::new());
        let reason = match parts.as_slice() {
            [Step::Rows(rows)] => culprit::explain(session, rows, error).await?,
            _ => error.to_string(),
        };
        self.report_at(planned, at, reason)
    }

    fn row_key(&self, planned: &[(usize, Planned<'_>)], at: usize) -> Option<RowKey> {
        planned.get(at).and_then(|(_, entry)| entry.row_key(&self.placeholder))
    }

    /// Writes some of a batch under a savepoint.
    async fn attempt(
        &mut self,
        live: &mut Live,
        planned: &[(usize, Planned<'_>)],
        part: &[usize],
    ) -> Result<Attempt, Failure> {
        let Live { session, stages } = live;
        let session = &*session;
        // Bad values were reported when the whole batch was gathered; they are left out again.
        let entries = part.iter().filter_map(|at| planned.get(*at));
        let (parts, _) = steps(entries, usize::MAX, &self.how(), &mut Vec::new());
        session.run("a savepoint can't be created", "SAVEPOINT levada").await?;
        let writer = Writer { session, stages: &mut *stages, mode: self.settings.insert_mode, copy: false };
        let attempt = match run(writer, &parts).await {
            Err(error) => Attempt::Refused(error),
            Ok(()) if self.settings.defer => {
                let check = "SET CONSTRAINTS ALL IMMEDIATE; SET CONSTRAINTS ALL DEFERRED; RELEASE levada";
                let checked = session.run("a check at the end of the batch fails", check).await;
                checked.map_or_else(Attempt::Unchecked, |()| Attempt::Written)
            }
            Ok(()) => {
                session.run("a savepoint can't be released", "RELEASE levada").await?;
                Attempt::Written
            }
        };
        match attempt {
            Attempt::Refused(error) | Attempt::Unchecked(error) if treatment(&error) != Treatment::Row => {
                return Err(error.into());
            }
            Attempt::Refused(_) | Attempt::Unchecked(_) => {
                session.run("a savepoint can't be used", "ROLLBACK TO levada; RELEASE levada").await?;
            }
            Attempt::Written => {}
        }
        Ok(attempt)
    }

    fn report_at(&mut self, planned: &[(usize, Planned<'_>)], at: usize, reason: String) -> Result<(), Failure> {
        match planned.get(at) {
            Some((at, entry)) => self.report(*at, entry.record, reason),
            None => Ok(()),
        }
    }

    /// Hands a record to the connector's error handling, once.
    fn report(&mut self, at: usize, record: &SinkRecord, reason: String) -> Result<(), Failure> {
        if self.done.reported.contains(&at) {
            return Ok(());
        }
        let place =
            format!("topic {}, partition {}, offset {}", record.original_topic(), record.partition, record.offset);
        self.context.report(record, ConnectorError::data(format!("{reason} ({place})")))?;
        self.done.reported.insert(at);
        Ok(())
    }
}

/// Returns the result of a transaction, which is rolled back if it failed.
async fn roll_back_on_failure(
    session: &Session,
    versions: &Versions,
    result: Result<(), Failure>,
) -> Result<(), Failure> {
    match result {
        Ok(()) => Ok(()),
        Err(Failure::Server(error)) => Err(versions.roll_back(session, error).await.into()),
        Err(failure) => {
            session.run("the transaction can't be rolled back", "ROLLBACK").await?;
            Err(failure)
        }
    }
}
