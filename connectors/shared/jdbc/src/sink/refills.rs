//! Keeps the rows of a keyed table during a refill of its change log, and deletes at the end those that were not sent again.
//!
//! The rows are upserted as always. Their keys go to a staging table first, so that it has every key that the table has
//! received since the truncation, whatever is replayed. A second table names the target, because the end marker has no
//! value from which to derive that name. Both exist only during the refill.

use super::{
    Settings,
    batch::Writer,
    columns::Mismatch,
    database::{DriverResult, SinkError},
    event::{self, Change},
    field_selection::wanted,
    mirror::{Mirroring, Store, count_deletes_sql, delete_missing_sql, quoted},
    naming::TableName,
    plan::{TableDescription, table_name},
};
use crate::Backend;
use levada_connector_api::{Diagnostic, DiagnosticKind, Result, SinkRecord, SinkTaskContext, TopicPartition};
use levada_connector_support::problems::Problems;
use levada_table_format::records::{DeleteLimit, RefillMark, TooManyDeletes};
use levada_table_sync::resync_remedy;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

/// A refill that waits for its end marker. It is a stored format.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct OpenRefill {
    schema: Option<String>,
    table: String,
    /// The offset of its truncation. Replayed rows and end markers before it are not part of this refill.
    offset: i64,
    /// Whether the staging table is known to exist.
    #[serde(skip)]
    is_staged: bool,
}

impl OpenRefill {
    fn target(&self) -> TableName {
        TableName { schema: self.schema.clone(), name: self.table.clone() }
    }
}

/// The refills of one task.
pub(super) struct Refills<D: Mirroring> {
    store: Store,
    /// What the target says about each topic that has had records since the last rebalance or error.
    known: HashMap<Arc<str>, Option<OpenRefill>>,
    key_writer: Writer<D>,
    /// The permanent error of the last attempt.
    failure: Option<String>,
    problems: Arc<Problems>,
}

/// Whether a record begins, ends or supersedes a refill. It has to be written alone.
pub(super) fn is_boundary(record: &SinkRecord, settings: &Settings) -> bool {
    let is_marked = match RefillMark::of(&record.headers) {
        // No read need follow an announcement with this mark. Its end marker would then delete all rows that were not repaired.
        Some(RefillMark::Begin) => !record.value.is_null(),
        mark => mark.is_some(),
    };
    record.key.is_null() && (is_marked || event::is_truncation(record, settings))
}

impl<D: Mirroring> Refills<D> {
    /// Returns `None` unless the settings [keep rows during a refill](Settings::keeps_rows_in_refills).
    pub(super) fn new(
        settings: &Settings,
        context: &Arc<dyn SinkTaskContext>,
        problems: &Arc<Problems>,
    ) -> Result<Option<Self>> {
        if !settings.keeps_rows_in_refills() {
            return Ok(None);
        }

        Ok(Some(Self {
            store: Store::new(settings, context.connector())?,
            known: HashMap::new(),
            key_writer: Writer::of_keys(Arc::clone(context), Arc::clone(problems)),
            failure: None,
            problems: Arc::clone(problems),
        }))
    }

    /// Forgets what was read from the target, because another task or a failed statement may have changed it.
    pub(super) fn forget(&mut self) {
        self.known.clear();
        self.failure = None;
        self.key_writer.plans.clear();
    }

    /// Whether [`Self::prepare`] has anything to do for these records.
    pub(super) fn concerns(&self, records: &[SinkRecord], settings: &Settings) -> bool {
        let may_be_open = |record: &SinkRecord| self.known.get(record.original_topic()).is_none_or(Option::is_some);
        records.first().is_some_and(|first| may_be_open(first) || is_boundary(first, settings))
    }

    /// Does what has to precede the write of `records`. They are of one topic, and are one [boundary](is_boundary) or
    /// have none.
    pub(super) async fn prepare(
        &mut self,
        database: &D,
        connection: &mut D::Connection,
        writer: &mut Writer<D>,
        records: &[SinkRecord],
    ) -> DriverResult<(), D> {
        let Some(first) = records.first() else { return Ok(()) };
        let is_boundary = is_boundary(first, database.settings());

        // The rows after a stored boundary are not written again, so its replay would delete them for good.
        if is_boundary {
            writer.store(connection, &[]).await?;
            if writer.has_stored(first) {
                return Ok(());
            }
        }

        let result = match RefillMark::of(&first.headers) {
            _ if !is_boundary => self.stage_keys(database, connection, records).await,
            Some(RefillMark::Begin) => self.begin(database, connection, writer, first).await,
            Some(RefillMark::End(limit)) => self.end(database, connection, writer, first, limit).await,
            None => self.supersede(database, connection, first.original_topic()).await,
        };

        self.failure = None;
        if let Err(error) = &result {
            self.forget();
            self.failure = (!error.classify().is_transient()).then(|| error.to_string());
        }
        result
    }

    /// The error of the last [`Self::prepare`], if it would fail again.
    pub(super) fn take_failure(&mut self) -> Option<String> {
        self.failure.take()
    }

    /// Gives up the refill that has failed at `record`, and reports it. Its rows can still be written, as by a user who
    /// may not create tables, but none is deleted on a guess (invariant 15).
    pub(super) async fn abandon(
        &mut self,
        database: &D,
        connection: &mut D::Connection,
        writer: &mut Writer<D>,
        record: &SinkRecord,
        cause: &str,
    ) -> DriverResult<(), D> {
        writer.store(connection, &[]).await?;
        run_as_owner(connection, writer, record, None).await?;

        self.report_kept_rows(record, cause, None);
        self.supersede(database, connection, record.original_topic()).await
    }

    async fn begin(
        &mut self,
        database: &D,
        connection: &mut D::Connection,
        writer: &Writer<D>,
        truncation: &SinkRecord,
    ) -> DriverResult<(), D> {
        let topic = truncation.original_topic();
        self.supersede(database, connection, topic).await?;

        // A table without rows has none to keep.
        let backend = D::backend(connection);
        let target = table_name(database.settings(), truncation)?;
        let Some(found) = database.load_table(connection, &target).await? else { return Ok(()) };
        let own_rows = format!("{}{}", D::only(&found), quoted(backend, &target));
        if run::<D>(connection, &format!("SELECT 1 FROM {own_rows} LIMIT 1")).await?.is_empty() {
            return Ok(());
        }

        // An old row could have the unique value of a new one, and stop the sink before the marker that would delete it.
        if RefillMark::is_unlimited(&truncation.headers) && has_several_keys(&found) {
            return run_as_owner(connection, writer, truncation, Some(&format!("DELETE FROM {own_rows}"))).await;
        }

        // A crash may have left one of the tables behind.
        self.drop_tables(connection, topic).await?;

        let refill =
            OpenRefill { schema: target.schema, table: target.name, offset: truncation.offset, is_staged: false };
        let state = D::literal(connection, &serde_json::json!(refill).to_string());
        let state_table = quoted(backend, &self.state_table(topic));
        run::<D>(connection, &format!("CREATE TABLE {state_table} (id INTEGER PRIMARY KEY, state TEXT NOT NULL)"))
            .await?;
        run::<D>(connection, &format!("INSERT INTO {state_table} VALUES (1, {state})")).await?;

        self.known.insert(Arc::clone(topic), Some(refill));
        Ok(())
    }

    async fn stage_keys(
        &mut self,
        database: &D,
        connection: &mut D::Connection,
        records: &[SinkRecord],
    ) -> DriverResult<(), D> {
        let topic = records[0].original_topic();
        let Some(mut refill) = self.open_refill(database, connection, topic).await? else { return Ok(()) };

        let is_row = |record: &&SinkRecord| matches!(event::change(record, database.settings()), Ok(Change::Row(_)));
        let rows: Vec<_> =
            records.iter().filter(|record| record.offset > refill.offset).filter(is_row).cloned().collect();
        let Some(first) = rows.first() else { return Ok(()) };

        let staging = self.store.staging(topic);
        if !refill.is_staged {
            create_staging(database, connection, &refill.target(), &staging, first).await?;
            refill.is_staged = true;
            self.known.insert(Arc::clone(topic), Some(refill));
        }

        self.key_writer.plans.key_table = Some(staging);
        self.key_writer.write(database, connection, &rows).await
    }

    async fn end(
        &mut self,
        database: &D,
        connection: &mut D::Connection,
        writer: &Writer<D>,
        marker: &SinkRecord,
        limit: DeleteLimit,
    ) -> DriverResult<(), D> {
        let topic = marker.original_topic();
        let refill = self.open_refill(database, connection, topic).await?;
        let Some(refill) = refill.filter(|refill| refill.offset < marker.offset) else { return Ok(()) };

        if let Some(statements) =
            Deletion::new(database, connection, &refill.target(), &self.store.staging(topic)).await?
        {
            match statements.check::<D>(connection, limit).await? {
                Ok(()) => {
                    run_as_owner(connection, writer, marker, Some(&statements.delete)).await?;
                    self.problems.withdraw(&DiagnosticKind::GAP, &series(topic));
                }
                Err(excess) => self.report_kept_rows(marker, &excess.to_string(), Some(excess.deletes)),
            }
        }
        self.drop_tables(connection, topic).await
    }

    /// Gives up the open refill of a topic, if it has one.
    async fn supersede(
        &mut self,
        database: &D,
        connection: &mut D::Connection,
        topic: &Arc<str>,
    ) -> DriverResult<(), D> {
        match self.open_refill(database, connection, topic).await? {
            Some(_) => self.drop_tables(connection, topic).await,
            None => Ok(()),
        }
    }

    async fn open_refill(
        &mut self,
        database: &D,
        connection: &mut D::Connection,
        topic: &Arc<str>,
    ) -> DriverResult<Option<OpenRefill>, D> {
        if let Some(known) = self.known.get(topic) {
            return Ok(known.clone());
        }

        let name = self.state_table(topic);
        let mut refill = None;
        if database.load_table(connection, &name).await?.is_some() {
            let sql = format!("SELECT state FROM {}", quoted(D::backend(connection), &name));
            let rows = run::<D>(connection, &sql).await?;
            refill = rows.iter().flatten().find_map(|state| serde_json::from_str(state).ok());
        }

        self.known.insert(Arc::clone(topic), refill.clone());
        Ok(refill)
    }

    /// The state goes first. Without its keys, it would stand for a refill without rows.
    async fn drop_tables(&mut self, connection: &mut D::Connection, topic: &Arc<str>) -> DriverResult<(), D> {
        for name in [self.state_table(topic), self.store.staging(topic)] {
            let sql = format!("DROP TABLE IF EXISTS {}", quoted(D::backend(connection), &name));
            run::<D>(connection, &sql).await?;
        }

        self.known.insert(Arc::clone(topic), None);
        self.key_writer.plans.clear();
        Ok(())
    }

    fn state_table(&self, topic: &str) -> TableName {
        let staging = self.store.staging(topic);
        TableName { name: format!("{}_state", staging.name), ..staging }
    }

    fn report_kept_rows(&self, record: &SinkRecord, cause: &str, max_deletes: Option<u64>) {
        let topic: &str = record.original_topic();
        let text = format!(
            "the table of topic {topic} may keep rows that its source no longer has, because a resynchronization \
             has not deleted them: {cause}"
        );

        let report = Diagnostic::degraded(text)
            .with_kind(DiagnosticKind::GAP)
            .with_topic(topic)
            .with_series(series(topic))
            .with_occurrence(record.offset.to_string())
            .with_remedy(resync_remedy("If the source's rows are right, run", None, topic, max_deletes));
        self.problems.raise(report);
    }
}

/// SQLite lists its primary key twice.
fn has_several_keys(table: &impl TableDescription) -> bool {
    let keys: BTreeSet<BTreeSet<_>> = table.unique_keys().into_iter().map(BTreeSet::from_iter).collect();
    keys.len() > 1
}

fn series(topic: &str) -> String {
    format!("refill of {topic}")
}

async fn run<D: Mirroring>(connection: &mut D::Connection, sql: &str) -> DriverResult<Vec<Vec<String>>, D> {
    D::query(connection, "a statement of the resynchronization has failed", sql).await
}

/// Runs `sql`, if any, unless the task has lost the partition of `record`. Its successor may have written later rows
/// (invariant 8).
async fn run_as_owner<D: Mirroring>(
    connection: &mut D::Connection,
    writer: &Writer<D>,
    record: &SinkRecord,
    sql: Option<&str>,
) -> DriverResult<(), D> {
    let partition = TopicPartition { topic: Arc::clone(record.original_topic()), partition: record.partition };
    D::begin(connection).await?;

    let mut result = writer.fence(connection, partition).await;
    if let Some(sql) = sql.filter(|_| result.is_ok()) {
        result = run::<D>(connection, sql).await.map(drop);
    }
    D::finish(connection, result).await
}

/// Creates the table of keys, unless it exists. It copies the types of the target's columns, which a user may have chosen.
async fn create_staging<D: Mirroring>(
    database: &D,
    connection: &mut D::Connection,
    target: &TableName,
    staging: &TableName,
    row: &SinkRecord,
) -> DriverResult<(), D> {
    let backend = D::backend(connection);
    let table = database.load_table(connection, target).await?;
    let table = table.ok_or_else(|| Mismatch(format!("table {target} was dropped")))?;

    let columns = table.names();
    let mut key = Vec::new();
    for field in wanted(database.settings(), row).map_err(Mismatch)?.iter().filter(|field| field.key) {
        key.push(backend.quote(columns.names[columns.find(&field.name)?]));
    }

    let key = key.join(", ");
    let name = quoted(backend, staging);
    let query = format!("SELECT {key} FROM {} WHERE 1 = 0", quoted(backend, target));
    let statements = match backend {
        Backend::MySql | Backend::MariaDb => {
            vec![format!("CREATE TABLE IF NOT EXISTS {name} (PRIMARY KEY ({key})) ENGINE=InnoDB {query}")]
        }
        Backend::Postgres | Backend::Sqlite => {
            let index = backend.quote(&format!("{}_key", staging.name));
            vec![
                format!("CREATE TABLE IF NOT EXISTS {name} AS {query}"),
                format!("CREATE UNIQUE INDEX IF NOT EXISTS {index} ON {name} ({key})"),
            ]
        }
    };

    for statement in statements {
        run::<D>(connection, &statement).await?;
    }
    Ok(())
}

/// The statements that count and delete the rows which a refill has not sent.
struct Deletion {
    count_rows: String,
    count_missing: String,
    delete: String,
}

impl Deletion {
    /// Returns `None` if the target no longer exists.
    async fn new<D: Mirroring>(
        database: &D,
        connection: &mut D::Connection,
        target: &TableName,
        staging: &TableName,
    ) -> DriverResult<Option<Self>, D> {
        let backend = D::backend(connection);
        let Some(found) = database.load_table(connection, target).await? else { return Ok(None) };

        let table = quoted(backend, target);
        let own_rows = format!("{}{table}", D::only(&found));
        let count_rows = format!("SELECT count(*) FROM {own_rows}");

        // Only the first row creates the staging table.
        let Some(keys) = database.load_table(connection, staging).await? else {
            let delete = format!("DELETE FROM {own_rows}");
            return Ok(Some(Self { count_missing: count_rows.clone(), count_rows, delete }));
        };

        let key = keys.names().names;
        let staging = quoted(backend, staging);
        let matches: Vec<_> = key
            .iter()
            .map(|name| backend.quote(name))
            .map(|name| format!("{table}.{name} = {staging}.{name}"))
            .collect();

        Ok(Some(Self {
            count_rows,
            count_missing: count_deletes_sql(backend, (&own_rows, &key), (&staging, &key)),
            delete: delete_missing_sql(&own_rows, &staging, &matches.join(" AND ")),
        }))
    }

    /// Applies the limit on deletes (invariant 15).
    async fn check<D: Mirroring>(
        &self,
        connection: &mut D::Connection,
        limit: DeleteLimit,
    ) -> DriverResult<Result<(), TooManyDeletes>, D> {
        if limit == DeleteLimit::UNLIMITED {
            return Ok(Ok(()));
        }

        let rows = count::<D>(connection, &self.count_rows).await?;
        let missing = count::<D>(connection, &self.count_missing).await?;
        Ok(limit.check(rows, missing))
    }
}

async fn count<D: Mirroring>(connection: &mut D::Connection, sql: &str) -> DriverResult<u64, D> {
    let rows = run::<D>(connection, sql).await?;
    let count = rows.iter().flatten().find_map(|count| count.parse().ok());
    Ok(count.ok_or_else(|| Mismatch("the rows of the table cannot be counted".to_owned()))?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sink::Dialect;
    use levada_connector_api::{Headers, Schema, SchemaType, TimestampType, Value};
    use levada_table_format::records::{Description, TableAnnouncement};

    fn record(key: Value, headers: Headers) -> SinkRecord {
        SinkRecord {
            topic: "t".into(),
            partition: 0,
            offset: 0,
            key_schema: None,
            key,
            value_schema: None,
            value: Value::Null,
            timestamp: 0,
            timestamp_type: TimestampType::CreateTime,
            headers,
            original_topic: None,
        }
    }

    #[test]
    fn an_announcement_neither_begins_a_refill_nor_deletes_a_row() {
        let keys = [
            ("connection.url", "jdbc:postgresql://localhost/db"),
            ("connection.username", "user"),
            ("connection.password", "password"),
            ("insert.mode", "upsert"),
            ("primary.key.mode", "record_key"),
            ("delete.enabled", "true"),
            ("truncate.enabled", "true"),
        ];
        let config = keys.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        let settings = Settings::read(Dialect::Debezium, &config).unwrap();

        let row = Arc::new(Schema::new(SchemaType::Struct));
        let mut headers = RefillMark::Begin.headers();
        headers.push(TableAnnouncement { row, description: Description::default() }.header());

        for key in [Value::Null, Value::Int32(0)] {
            let announcement = record(key, headers.clone());
            assert!(!is_boundary(&announcement, &settings));
            assert!(matches!(event::change(&announcement, &settings), Ok(Change::Skip)));
        }

        let tombstone = record(Value::Int32(0), Headers::new());
        assert!(matches!(event::change(&tombstone, &settings), Ok(Change::Delete)));
        assert!(is_boundary(&record(Value::Null, RefillMark::End(DeleteLimit::UNLIMITED).headers()), &settings));
    }
}
