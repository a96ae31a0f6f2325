//! Writes a batch with invalid rows in one transaction, and reports those rows.
//!
//! The batch is written in parts. A part that fails is repeated with one statement for each record, many in a request. The
//! database stops at the first that fails and undoes only that one, so a rejected record costs one round trip.

use super::{
    replay,
    schema::may_collide,
    script::{Script, Step},
    statement::Values,
    target::Target,
    transaction::{self, Batch},
};
use crate::{
    catalog::Table,
    connection::Connection,
    error::{Class, Error, Result},
    instants,
};
use levada_connector_api::{ConnectorError, SinkRecord, TopicPartition};
use levada_connector_jdbc::sink::{InsertMode, batch::Job};
use std::sync::Arc;

/// The most parts of a batch, and the size below which they would spend their time in round trips.
const MAX_PARTS: usize = 16;
const MIN_PART_RECORDS: usize = 100;
/// The limits of one request. The statements after a rejected one are sent again.
const MAX_REQUEST_RECORDS: usize = 64;
const MAX_REQUEST_BYTES: usize = 32 << 10;

const SAVEPOINT_ACTION: &str = "a savepoint cannot be used";
const SAVEPOINT: &str = "SAVEPOINT levada";
const RELEASE: &str = "RELEASE SAVEPOINT levada";

/// Finds what lets SQLite reject a row later than with its own statement, or roll back more than that: a deferred foreign key,
/// one to its own table, or a `ROLLBACK` in a trigger or a constraint. A name that contains such a word only costs time.
const SQLITE_OBSTACLES: &str = "SELECT 1 FROM sqlite_schema AS s WHERE sql LIKE '%DEFERRED%' OR sql LIKE '%ROLLBACK%' \
     OR type = 'table' AND EXISTS (SELECT 1 FROM pragma_foreign_key_list(s.name) WHERE \"table\" = s.name COLLATE NOCASE) LIMIT 1";

/// A record that requires a write.
pub(super) struct Planned<'r> {
    /// The record's index in the batch.
    pub index: usize,
    pub record: &'r SinkRecord,
    pub job: Job<'r, Target>,
}

/// Writes the valid records, and reports the others. Returns false, with nothing written, if only smaller transactions can tell
/// which records are invalid.
pub(super) async fn write(
    target: &Target,
    connection: &mut Connection,
    batch: &mut Batch<'_, '_>,
    planned: &[Planned<'_>],
    (tables, offsets): (&[Arc<Table>], &[(TopicPartition, i64)]),
) -> Result<bool> {
    if connection.is_sqlite() && !connection.rows("the schema cannot be read", SQLITE_OBSTACLES).await?.is_empty() {
        return Ok(false);
    }
    let may_be_replay = tables.iter().any(|table| replay::can_collide(target, table))
        && replay::has_superseded_values(target, connection, planned)?;

    transaction::begin(connection, batch, offsets).await?;
    let mut isolation = Isolation { target, connection, values: Values::default(), rejected: Vec::new() };
    for part in planned.chunks(planned.len().div_ceil(MAX_PARTS).max(MIN_PART_RECORDS)) {
        if batch.is_cancelled() {
            return Err(ConnectorError::cancelled().into());
        }
        isolation.write_part(part).await?;

        // A replayed record may be valid without the values that later ones supersede.
        if may_be_replay && isolation.rejected.iter().any(|(_, error)| error.is_duplicate()) {
            return transaction::roll_back(isolation.connection).await.map(|()| false);
        }
    }
    let rejected = isolation.rejected;

    // No record is reported if an altered table may be the cause.
    transaction::verify(connection, tables).await?;
    let reported = rejected.iter().try_for_each(|(index, error)| batch.report(*index, &error.to_string()));
    if let Err(error) = reported.and_then(|()| batch.flush_reports()) {
        transaction::roll_back(connection).await?;
        return Err(error.into());
    }
    connection.commit().await.map(|()| true)
}

/// The open transaction.
struct Isolation<'a> {
    target: &'a Target,
    connection: &'a mut Connection,
    values: Values,
    /// The index and the error of each rejected record, in order.
    rejected: Vec<(usize, Error)>,
}

impl Isolation<'_> {
    /// Writes records together, or else one at a time.
    async fn write_part(&mut self, part: &[Planned<'_>]) -> Result<()> {
        if self.attempt(part).await?.is_none() {
            return Ok(());
        }

        let mut statements = Vec::with_capacity(part.len());
        for entry in part {
            statements.push(self.statement(entry).await?);
        }

        let mut next = 0;
        while next < part.len() {
            let request = request(&statements[next..]);
            let mut error = None;
            if !request.is_empty() {
                let (written, rejection) = self.send(&request).await?;
                next += written;
                if rejection.is_none() {
                    continue;
                }
                error = rejection;
            }

            let entry = &part[next];
            if error.is_none() || is_guarded(entry) {
                error = self.attempt(std::slice::from_ref(entry)).await?;
            }
            self.rejected.extend(error.map(|error| (entry.index, error)));
            next += 1;
        }
        Ok(())
    }

    /// Writes records under a savepoint. If the database rejects one, nothing is written, and that error is returned.
    async fn attempt(&mut self, part: &[Planned<'_>]) -> Result<Option<Error>> {
        self.connection.run(SAVEPOINT_ACTION, SAVEPOINT).await?;
        let written = match self.steps(part, part.len() == 1) {
            Ok(steps) => transaction::run_steps(self.connection, steps).await,
            Err(error) => Err(error),
        };

        match written {
            Ok(()) => self.connection.run(SAVEPOINT_ACTION, RELEASE).await.map(|_| None),
            Err(error) if error.class() == Class::Row => self.roll_back_to_savepoint().await.map(|()| Some(error)),
            Err(error) => Err(error),
        }
    }

    /// Runs the statements of records in one request. Returns how many are written, and why the next one is rejected.
    async fn send(&mut self, statements: &[&Statement]) -> Result<(usize, Option<Error>)> {
        // SQLite keeps what a statement has written before a constraint or a trigger ends it with `FAIL`.
        let is_sqlite = self.connection.is_sqlite();
        let of_records =
            statements.iter().map(|it| if is_sqlite { vec![SAVEPOINT, &it.sql, RELEASE] } else { vec![&*it.sql] });
        let all: Vec<&str> = of_records.flatten().collect();
        let per_record = all.len() / statements.len();

        let first = &statements[0].table;
        self.connection.watch.table = Some(first.name.to_string());
        let ended = self.connection.run_until_error(all.join(";")).await;
        self.connection.watch.table = None;

        let Some((succeeded, error)) = ended? else { return Ok((statements.len(), None)) };
        let written = succeeded / per_record;
        let table = statements.get(written).map_or(first, |statement| &statement.table);
        let error = Error::of(&transaction::action(table), error);
        if error.class() != Class::Row || written >= statements.len() {
            return Err(error);
        }

        if is_sqlite {
            self.roll_back_to_savepoint().await?;
        }
        Ok((written, Some(error)))
    }

    async fn roll_back_to_savepoint(&mut self) -> Result<()> {
        let mut sql = format!("ROLLBACK TO {SAVEPOINT}; {RELEASE}");
        if !self.connection.is_sqlite() {
            // A row of a repeated hour may have failed at its own offset.
            sql = format!("{sql}; SET time_zone = {}", self.connection.zone);
        }
        self.connection.run(SAVEPOINT_ACTION, sql).await.map(drop)
    }

    /// The only statement of a record. `None` if it needs several.
    async fn statement(&mut self, entry: &Planned<'_>) -> Result<Option<Statement>> {
        if matches!(&entry.job, Job::Row(_, plan) if plan.is_keyless) {
            return Ok(None);
        }

        let steps = self.steps(std::slice::from_ref(entry), false)?;
        let [Step::Run(table, sql)] = steps.as_slice() else { return Ok(None) };
        let Ok(sql) = std::str::from_utf8(sql) else { return Ok(None) };
        let sql = instants::rendered(self.connection, &transaction::action(table), sql).await?;
        Ok(sql.map(|sql| Statement { table: Arc::clone(table), sql }))
    }

    fn steps(&mut self, part: &[Planned<'_>], is_isolated: bool) -> Result<Vec<Step>> {
        let mut script = Script::new(self.connection.backend, self.connection.max_packet_bytes);
        for Planned { record, job, .. } in part {
            match job {
                Job::Truncate(table) => script.truncate(Arc::clone(table)),
                Job::Row(change, plan) => {
                    script.add(self.target, plan, record, change, &mut self.values, is_isolated)?;
                }
            }
        }
        Ok(script.finish())
    }
}

/// The statement that writes one record.
struct Statement {
    table: Arc<Table>,
    sql: String,
}

/// The first statements, as far as they fit in a request.
fn request(statements: &[Option<Statement>]) -> Vec<&Statement> {
    let mut request = Vec::new();
    let mut bytes = 0;
    for statement in statements.iter().map_while(Option::as_ref).take(MAX_REQUEST_RECORDS) {
        bytes += statement.sql.len();
        if bytes > MAX_REQUEST_BYTES && !request.is_empty() {
            break;
        }
        request.push(statement);
    }
    request
}

/// Whether a record's upsert may fail only because it would hit another row. An update and an insert then name the cause.
fn is_guarded(entry: &Planned<'_>) -> bool {
    matches!(&entry.job, Job::Row(_, plan) if plan.mode == InsertMode::Upsert && may_collide(plan))
}
