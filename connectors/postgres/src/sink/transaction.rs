//! Writes records in one transaction, grouped by table. If the server rejects a row, the records are written again in
//! parts. A [`Search`] finds the invalid records of each part that fails, and the rest are committed. A part that does not suit
//! a search is halved first.

use super::{
    append::Append,
    database::{Connection, Postgres},
    deferred::{Deferred, RowKey},
    failure::{FOREIGN_KEY_FIX, Failure, classify, with_remedy},
    schema::version::Versions,
    search::{CHECK, CHECK_ACTION, Holds, Rejection, Search},
    session::Session,
    steps::{Planned, Step, run, steps},
    write::{Writer, is_small},
};
use crate::error::Error;
use levada_connector_api::{ConnectorError, TopicPartition};
use levada_connector_jdbc::sink::{
    batch::{Batch, Job, Outcome, WritePath},
    retry::ErrorClass,
};
use std::{ops::Range, sync::Arc};

/// The maximum size of the rows in one transaction (invariant 9).
const MAX_BYTES: usize = 16 << 20;
/// The maximum number of records in one transaction.
const MAX_RECORDS: usize = 50_000;
/// The most parts of a batch with invalid records. Each leaves up to two subtransactions, of which the server caches 64.
const MAX_PARTS: usize = 16;
/// Smaller parts would spend their time in round trips, and in compiling their search.
const MIN_PART_RECORDS: usize = 500;
/// The rounds in which [`Holds::joint`] applies. A row with many invalid versions would otherwise take a round for each.
const MAX_JOINT_ROUNDS: usize = 15;
/// Under a stricter isolation level, [`Versions`] would not see an `ALTER TABLE` that committed while a write waited
/// for its lock.
pub(super) const BEGIN: &str = "BEGIN ISOLATION LEVEL READ COMMITTED";
/// While a mirrored table waits for a lock, such as that of an index build, the task's other tables wait too.
const MIRROR_LOCK_TIMEOUT: &str = "; SET LOCAL lock_timeout = '2s'";

/// Rows that are ready to be sent.
pub(super) struct Encoded {
    steps: Vec<Step>,
    versions: Versions,
}

/// Plans the first records of `range`, and reports those that fit no table. Also returns the index after them.
async fn plan<'r>(
    connection: &mut Connection,
    batch: &mut Batch<'_, 'r, Postgres>,
    range: Range<usize>,
) -> Result<(Vec<Planned<'r>>, usize), Failure> {
    let range = range.start..range.end.min(range.start + MAX_RECORDS);
    let mut planned = Vec::with_capacity(range.len());
    for index in range.clone() {
        match batch.job(connection, index).await {
            Ok(Some(job)) => planned.push(Planned { index, record: batch.record(index), job }),
            Ok(None) => {}
            Err(Failure::Record(mismatch)) => batch.report(index, &mismatch.0)?,
            Err(failure) => return Err(failure),
        }
    }
    Ok((planned, range.end))
}

/// Encodes the first `planned` records, which precede the index `end`, and reports the invalid ones. Removes the other
/// records, and also returns the index of the first of them.
async fn encode<'r>(
    database: &Postgres,
    connection: &Connection,
    batch: &mut Batch<'_, 'r, Postgres>,
    planned: &mut Vec<Planned<'r>>,
    end: usize,
) -> Result<(Encoded, usize), Failure> {
    let versions = Versions::of(planned.iter().map(Planned::table))?;
    let mut invalid = Vec::new();
    let (parts, taken) = steps(planned.iter(), MAX_BYTES, database, &mut invalid);
    if !invalid.is_empty() {
        versions.verify(&connection.session).await?;
    }
    for (index, reason) in invalid {
        batch.report(index, &reason)?;
    }
    let end = planned.get(taken).map_or(end, |entry| entry.index);
    planned.truncate(taken);
    Ok((Encoded { steps: parts, versions }, end))
}

impl WritePath for Postgres {
    type Encoded = Encoded;

    async fn encode(
        &self,
        connection: &mut Connection,
        batch: &mut Batch<'_, '_, Self>,
        range: Range<usize>,
    ) -> Result<(Encoded, usize), Failure> {
        let (mut planned, end) = plan(connection, batch, range).await?;
        encode(self, connection, batch, &mut planned, end).await
    }

    fn bytes(part: &Encoded) -> usize {
        part.steps.iter().map(|step| if let Step::Rows(rows) = step { rows.bytes() } else { 0 }).sum()
    }

    async fn begin_rows(&self, connection: &mut Connection) -> Result<(), Failure> {
        let sql = format!("{BEGIN}{MIRROR_LOCK_TIMEOUT}; SET CONSTRAINTS ALL DEFERRED");
        Ok(connection.session.run("a transaction can't begin", &sql).await?)
    }

    /// The statements of small parts are pipelined, so that many tables cost one round trip.
    async fn send_rows(
        connection: &mut Connection,
        parts: Vec<Encoded>,
        awaits: &dyn Fn(Option<usize>),
    ) -> Result<(), Failure> {
        let (Connection { session, stages, loads }, mut queued) = (connection, Vec::new());
        for (index, Encoded { steps, .. }) in parts.iter().enumerate() {
            if steps.iter().all(|step| matches!(step, Step::Rows(rows) if is_small(rows))) {
                let mut requests = Vec::new();
                run(Writer { session, stages, loads, copy: false, queue: Some(&mut requests) }, steps).await?;
                queued.extend(requests.into_iter().map(|request| (index, request)));
            } else {
                session.pipeline(&std::mem::take(&mut queued), |index| awaits(Some(index))).await?;
                awaits(Some(index));
                run(Writer { session, stages, loads, copy: true, queue: None }, steps).await?;
            }
        }
        session.pipeline(&queued, |index| awaits(Some(index))).await?;
        awaits(None);
        Ok(Versions::of(parts.iter().flat_map(|part| part.versions.tables()))?.verify(session).await?)
    }

    async fn commit_rows(connection: &mut Connection, sql: &str) -> Result<(), Failure> {
        connection.session.run("the transaction can't be committed", &format!("{sql}; COMMIT")).await?;
        connection.stages.ended(true);
        Ok(())
    }

    async fn write(
        &self,
        connection: &mut Connection,
        batch: &mut Batch<'_, '_, Self>,
        range: Range<usize>,
    ) -> Result<Outcome, Failure> {
        let (mut planned, end) = plan(connection, batch, range.clone()).await?;
        if let Some(append) = Append::of(self, &connection.session, &planned) {
            let offsets = batch.offsets(range.start..end);
            let versions = Versions::of(planned.first().map(Planned::table))?;
            batch.flush_reports()?;

            let mut transaction =
                Transaction { database: self, connection, batch, planned: &planned, offsets: &offsets, versions };
            match Box::pin(transaction.write(async |writer| append.copy(writer.session).await)).await {
                // The invalid records are found below.
                Err(Failure::Server(error)) if classify(&error) == ErrorClass::Row => {}
                result => return result.map(|()| Outcome::Committed { end, offsets }),
            }
        }

        let (Encoded { steps: parts, versions }, end) = encode(self, connection, batch, &mut planned, end).await?;
        let offsets = batch.offsets(range.start..end);
        if !parts.is_empty() || !offsets.is_empty() {
            batch.flush_reports()?;
            let planned = &planned;
            let mut transaction =
                Transaction { database: self, connection, batch, planned, offsets: &offsets, versions };
            match transaction.write(async |writer| run(writer, &parts).await).await {
                Err(Failure::Server(error)) if classify(&error) == ErrorClass::Row => {
                    drop(parts);
                    Box::pin(transaction.write_valid_rows()).await?;
                }
                result => result?,
            }
        }
        Ok(Outcome::Committed { end, offsets })
    }
}

/// The records and offsets that are committed together. Its methods identify records by their position in `planned`.
struct Transaction<'t, 'w, 'r> {
    database: &'t Postgres,
    connection: &'t mut Connection,
    batch: &'t mut Batch<'w, 'r, Postgres>,
    planned: &'t [Planned<'r>],
    offsets: &'t [(TopicPartition, i64)],
    versions: Versions,
}

impl Transaction<'_, '_, '_> {
    fn begin_sql(&self) -> String {
        [BEGIN, self.database.settings.mirror.map_or("", |_| MIRROR_LOCK_TIMEOUT)].concat()
    }

    /// Writes all records without savepoints, which is the common case.
    async fn write(&mut self, send: impl AsyncFnOnce(Writer<'_>) -> Result<(), Error>) -> Result<(), Failure> {
        let (settings, session) = (&self.database.settings, &*Arc::clone(&self.connection.session));
        let begin = self.begin_sql() + if settings.defer { "; SET CONSTRAINTS ALL DEFERRED" } else { "" };
        let begin = session.run("a transaction can't begin", &begin);
        let body = async {
            self.batch.advance(self.connection, self.offsets).await?;
            let Connection { stages, loads, .. } = &mut *self.connection;
            let writer = Writer { session, stages, loads, copy: true, queue: None };
            send(writer).await.map_err(Failure::Server)
        };
        // Both are pipelined, and the server responds in order.
        let (begun, written) = futures_util::future::join(begin, Box::pin(body)).await;
        let result = match begun.map_err(Failure::Server).and(written) {
            Ok(()) => self.commit().await,
            Err(failure) => Err(failure),
        };
        self.connection.stages.ended(result.is_ok());
        roll_back_on_failure(session, &self.versions, result).await
    }

    async fn commit(&self) -> Result<(), Failure> {
        Ok(self.connection.session.run("the batch can't be committed", &self.versions.guarded("COMMIT")).await?)
    }

    /// Reports the records that the server rejects, and writes the others.
    async fn write_valid_rows(&mut self) -> Result<(), Failure> {
        let result = self.write_in_rounds().await;
        self.connection.stages.ended(false);
        roll_back_on_failure(&self.connection.session, &self.versions, result).await
    }

    async fn write_in_rounds(&mut self) -> Result<(), Failure> {
        // Constraints are not left to the commit, because a violation there could not be attributed to a record.
        let mode = if self.database.settings.defer { "DEFERRED" } else { "IMMEDIATE" };
        let begin = format!("{}; SET CONSTRAINTS ALL {mode}", self.begin_sql());
        self.connection.session.run("a transaction can't begin", &begin).await?;
        self.batch.advance(self.connection, self.offsets).await?;

        // A record cannot be held back past a truncation.
        let truncates = self.planned.iter().any(|entry| matches!(entry.job, Job::Truncate(_)));
        let has_exact_keys = self.planned.iter().all(Planned::has_exact_key);
        let mut held = Deferred::all(self.planned.len());
        let mut rounds = 0;

        while let Some(round) = held.next_round(|at| self.row_key(at)) {
            let holds = Holds { deferred: !truncates, joint: has_exact_keys && rounds < MAX_JOINT_ROUNDS };
            // Held records may be valid only together.
            let size = if rounds == 0 { round.len().div_ceil(MAX_PARTS).max(MIN_PART_RECORDS) } else { round.len() };
            for part in round.chunks(size) {
                self.write_part(part.to_vec(), holds, &mut held).await?;
            }

            for (at, reason) in held.give_up() {
                self.batch.report(self.planned[at].index, &reason)?;
            }
            rounds += 1;
        }

        self.batch.flush_reports()?;
        self.commit().await
    }

    /// Writes records together, or else one at a time. Those that fail are held back or reported.
    async fn write_part(&mut self, part: Vec<usize>, holds: Holds, held: &mut Deferred) -> Result<(), Failure> {
        let mut parts = vec![part];
        while let Some(mut part) = parts.pop() {
            if self.batch.is_cancelled() {
                return Err(ConnectorError::cancelled().into());
            }

            // The changes to one row stay in order, so each waits for the previous one.
            part.retain(|at| !held.waits(*at, || self.row_key(*at)));
            if part.is_empty() {
                continue;
            }
            let Some(rejection) = self.attempt(&part, holds).await? else {
                held.progress();
                continue;
            };

            let session = &self.connection.session;
            let rejections = match self.search(&part) {
                Some(search) => search.run(session, self.database.settings.defer, holds).await?,
                None if part.len() == 1 => vec![Some(rejection)],
                None => {
                    let later = part.split_off(part.len() / 2);
                    parts.extend([later, part]);
                    continue;
                }
            };

            // No record is reported if an altered table may be the cause.
            self.versions.verify(session).await?;
            self.settle(part, rejections, held)?;
        }
        Ok(())
    }

    /// The search among some records, unless the user may not run it, or it would cost more than halving them.
    fn search(&self, part: &[usize]) -> Option<Search> {
        if !self.connection.session.may_run_blocks {
            return None;
        }

        let mut search = Search::default();
        for at in part {
            for step in self.steps(&[*at]) {
                search.add(&step, self.row_key(*at), self.planned[*at].has_exact_key());
            }
        }
        search.is_cheap().then_some(search)
    }

    /// Holds back or reports each record that has a rejection.
    fn settle(
        &mut self,
        part: Vec<usize>,
        rejections: Vec<Option<Rejection>>,
        held: &mut Deferred,
    ) -> Result<(), Failure> {
        for (at, rejection) in part.into_iter().zip(rejections) {
            if held.waits(at, || self.row_key(at)) {
                continue;
            }
            match rejection {
                None => held.progress(),
                Some(Rejection { error, .. }) if classify(&error) != ErrorClass::Row => return Err(error.into()),
                Some(rejection) if rejection.is_held => held.hold(at, self.row_key(at), reason(&rejection)),
                Some(rejection) => {
                    self.reject(at, &rejection)?;
                    // Without this record, the held ones may succeed together.
                    held.progress();
                }
            }
        }
        Ok(())
    }

    /// Reports a record that the server rejected.
    fn reject(&mut self, at: usize, rejection: &Rejection) -> Result<(), ConnectorError> {
        let entry = &self.planned[at];
        // Outside a mirror, a conflict usually comes from a record that was delivered twice, or out of order.
        let is_mirror = self.database.settings.mirror.is_some();
        let violation = rejection.error.violation().filter(|it| is_mirror || !it.involves_other_rows());

        self.batch
            .report(entry.index, &reason(rejection))
            .map_err(|error| with_remedy(error, violation.map(|violation| violation.remedy(Some(&entry.table().sql)))))
    }

    /// The steps of some records. Those with invalid values are already reported, and are left out again.
    fn steps(&self, part: &[usize]) -> Vec<Step> {
        steps(part.iter().map(|at| &self.planned[*at]), usize::MAX, self.database, &mut Vec::new()).0
    }

    fn row_key(&self, at: usize) -> Option<RowKey> {
        self.planned[at].row_key(&self.database.placeholder)
    }

    /// Writes some records under a savepoint. If the server rejects one, nothing is written.
    async fn attempt(&mut self, part: &[usize], holds: Holds) -> Result<Option<Rejection>, Failure> {
        let parts = self.steps(part);
        let Connection { session, stages, loads } = &mut *self.connection;
        session.run("a savepoint can't be created", "SAVEPOINT levada").await?;

        let mut written = run(Writer { session, stages, loads, copy: false, queue: None }, &parts).await;
        let checks_deferred = written.is_ok() && self.database.settings.defer;
        if checks_deferred {
            written = session.run(CHECK_ACTION, CHECK).await;
        }

        let (sql, rejection) = match written {
            Ok(()) => ("RELEASE levada", None),
            Err(error) if classify(&error) == ErrorClass::Row => {
                let is_held = checks_deferred && holds.deferred;
                ("ROLLBACK TO levada; RELEASE levada", Some(Rejection { error, culprit: None, is_held }))
            }
            Err(error) => return Err(error.into()),
        };
        session.run("a savepoint can't be used", sql).await?;
        Ok(rejection)
    }
}

/// The message about a rejected record.
fn reason(Rejection { error, culprit, .. }: &Rejection) -> String {
    let culprit = culprit.as_ref().map(|column| format!(" in column {column}")).unwrap_or_default();
    let fix = if error.code() == Some("23503") { FOREIGN_KEY_FIX } else { "" };
    format!("{error}{culprit}{fix}")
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
