//! Builds the records of rows, transactions and heartbeats. It holds everything that they share.

use crate::{config::SourceConfig, flavor::Flavor, position::LogPosition, table::Table};
use levada_connector_api::{Header, Headers, Schema, SchemaType, SourceRecord, Str, Value};
use levada_connector_capture::{
    envelope::{CommonSchemas, SnapshotMark, context_headers, optional, plain, source_schema},
    naming::Naming,
    transaction::TransactionCount,
};
use std::sync::Arc;

/// The approximate memory of a record besides its values.
const RECORD_OVERHEAD: usize = 1024;

/// Records on their way to the runtime.
#[derive(Debug, Default)]
pub(crate) struct Batch {
    pub records: Vec<SourceRecord>,
    /// Their approximate memory in bytes.
    pub bytes: usize,
}

impl Batch {
    pub(crate) fn push(&mut self, record: SourceRecord) {
        self.bytes += RECORD_OVERHEAD;
        self.records.push(record);
    }
}

/// The task that events come from.
#[derive(Clone, Debug)]
pub(crate) struct Origin {
    /// The database that the connector's class is named for.
    pub class: Flavor,
    pub task: usize,
    pub run_id: String,
}

impl Origin {
    /// Debezium's name for the connector.
    pub(crate) fn connector(&self) -> &'static str {
        if self.class == Flavor::MySql { "mysql" } else { "mariadb" }
    }
}

/// What the block `source` says about an event.
#[derive(Clone, Debug)]
pub(crate) struct Moment {
    /// Microseconds since 1970 of the change, or of the snapshot.
    pub micros: i64,
    pub server_id: u32,
    pub gtid: Option<Str>,
    pub log: LogPosition,
    /// The row's index in its binlog event.
    pub row: i32,
    pub thread: Option<u32>,
    pub query: Option<Str>,
    pub mark: SnapshotMark,
}

impl Moment {
    /// A moment outside of any transaction.
    pub(crate) fn at(log: LogPosition, micros: i64, mark: SnapshotMark) -> Self {
        Self { micros, server_id: 0, gtid: None, log, row: 0, thread: None, query: None, mark }
    }

    /// The id of the transaction that begins at this moment.
    pub(crate) fn transaction_id(&self) -> String {
        self.gtid.as_ref().map_or_else(|| format!("file={},pos={}", self.log.file, self.log.offset), Str::to_string)
    }
}

/// Builds records.
pub(crate) struct Emitter {
    pub batch: Batch,
    /// The processing time of the next events, in nanoseconds since 1970.
    pub now: i64,
    /// The count of the open transaction, if transaction metadata is enabled.
    pub transaction: Option<TransactionCount<String>>,
    pub source_schema: Arc<Schema>,
    pub schemas: CommonSchemas,
    /// The id and the time of a transaction whose BEGIN record waits for its first event.
    unbegun: Option<(String, i64)>,
    transaction_topic: Option<Arc<str>>,
    heartbeat_topic: Arc<str>,
    headers: Headers,
    connector: &'static str,
    prefix: Str,
    skipped: Vec<String>,
    has_tombstones: bool,
    skips_unchanged: bool,
}

impl Emitter {
    pub(crate) fn new(config: &SourceConfig, origin: &Origin) -> Self {
        use SchemaType::{Int32, Int64, String};
        let (events, prefix, connector) = (&config.events, &config.capture.topic_prefix, origin.connector());
        let naming = Naming::new(&config.capture, events);
        let fields = [
            ("table", optional(String)),
            ("server_id", plain(Int64)),
            ("gtid", optional(String)),
            ("file", plain(String)),
            ("pos", plain(Int64)),
            ("row", plain(Int32)),
            ("thread", optional(Int64)),
            ("query", optional(String)),
        ];
        let headers = events.extended_headers.then(|| context_headers(connector, prefix, origin.task, &origin.run_id));
        Self {
            batch: Batch::default(),
            now: 0,
            transaction: None,
            source_schema: Arc::new(source_schema(format!("io.debezium.connector.{connector}.Source"), fields)),
            schemas: CommonSchemas::new(&naming),
            unbegun: None,
            transaction_topic: events.transaction_metadata.then(|| naming.transactions()),
            heartbeat_topic: naming.heartbeats(),
            headers: headers.unwrap_or_default(),
            connector,
            prefix: prefix.as_str().into(),
            skipped: events.skipped.clone(),
            has_tombstones: events.tombstones_on_delete,
            skips_unchanged: events.skip_unchanged,
        }
    }

    /// Whether events of this operation are skipped.
    pub(crate) fn skips(&self, operation: &str) -> bool {
        self.skipped.iter().any(|skipped| skipped == operation)
    }

    /// The block `source` of an event about a table.
    pub(crate) fn source(&self, moment: &Moment, table: &Table) -> Value {
        self.source_of(moment, table.database.clone(), Some(table.short_name.clone()))
    }

    pub(crate) fn source_of(&self, moment: &Moment, database: Str, table: Option<Str>) -> Value {
        let text = |text: Option<Str>| text.map_or(Value::Null, Value::String);
        let values = vec![
            Value::String(Str::from_static(crate::VERSION)),
            Value::String(Str::from_static(self.connector)),
            Value::String(self.prefix.clone()),
            Value::Int64(moment.micros.div_euclid(1000)),
            Value::String(moment.mark.text()),
            Value::String(database),
            Value::Null,
            Value::Int64(moment.micros),
            Value::Int64(moment.micros.saturating_mul(1000)),
            text(table),
            Value::Int64(moment.server_id.into()),
            text(moment.gtid.clone()),
            Value::String(moment.log.file.clone()),
            Value::Int64(moment.log.offset as i64),
            Value::Int32(moment.row),
            moment.thread.map_or(Value::Null, |thread| Value::Int64(thread.into())),
            text(moment.query.clone()),
        ];
        Value::structure(Arc::clone(&self.source_schema), values)
    }

    /// A row of a snapshot.
    pub(crate) fn read(&mut self, table: &Table, row: Vec<Value>, source: Value) {
        let key = table.key_of(&row);
        self.push(table, key, ("r", Value::Null, table.value_of(row)), source, None);
    }

    /// A new row.
    pub(crate) fn insert(&mut self, table: &Table, row: Vec<Value>, source: Value) {
        if !self.skips("c") {
            let key = table.key_of(&row);
            self.push(table, key, ("c", Value::Null, table.value_of(row)), source, None);
        }
    }

    /// An updated row. A key change becomes a delete, a tombstone and a create, and `skipped.operations` applies to these
    /// events instead of the update.
    pub(crate) fn update(&mut self, table: &Table, before: Vec<Value>, after: Vec<Value>, source: Value) {
        let key = table.key_of(&after);
        let moves =
            |(_, columns): &(_, Vec<usize>)| columns.iter().any(|index| before.get(*index) != after.get(*index));
        let old_key = table.key.as_ref().is_some_and(moves).then(|| table.key_of(&before));
        let (before, after) = (table.value_of(before), table.value_of(after));
        let Some(old_key) = old_key else {
            if !(self.skips("u") || self.skips_unchanged && before == after) {
                self.push(table, key, ("u", before, after), source, None);
            }
            return;
        };
        let header =
            |name, key: &Value| Header { key: Str::from_static(name), schema: table.key_schema(), value: key.clone() };
        let (to_new, to_old) = (header("__debezium.newkey", &key), header("__debezium.oldkey", &old_key));
        if !self.skips("d") {
            self.push(table, old_key, ("d", before, Value::Null), source.clone(), Some(to_new));
            self.push_tombstone();
        }
        if !self.skips("c") {
            self.push(table, key, ("c", Value::Null, after), source, Some(to_old));
        }
    }

    /// A deleted row.
    pub(crate) fn delete(&mut self, table: &Table, row: Vec<Value>, source: Value) {
        if !self.skips("d") {
            let key = table.key_of(&row);
            self.push(table, key, ("d", table.value_of(row), Value::Null), source, None);
            self.push_tombstone();
        }
    }

    /// A truncated table.
    pub(crate) fn truncate(&mut self, table: &Table, source: Value) {
        self.push(table, Value::Null, ("t", Value::Null, Value::Null), source, None);
    }

    fn push(
        &mut self,
        table: &Table,
        key: Value,
        change: (&'static str, Value, Value),
        source: Value,
        own: Option<Header>,
    ) {
        let ((operation, before, after), now) = (change, self.now);
        let values = vec![
            before,
            after,
            source,
            self.transaction_block(table),
            Value::String(Str::from_static(operation)),
            Value::Int64(now / 1_000_000),
            Value::Int64(now / 1000),
            Value::Int64(now),
        ];
        self.batch.push(SourceRecord {
            topic: Arc::clone(&table.topic),
            partition: None,
            key_schema: if key.is_null() { None } else { table.key_schema() },
            key,
            value_schema: Some(Arc::clone(&table.envelope_schema)),
            value: Value::structure(Arc::clone(&table.envelope_schema), values),
            timestamp: None,
            headers: match own {
                None => self.headers.clone(),
                Some(own) => [own].into_iter().chain(self.headers.iter().cloned()).collect(),
            },
        });
    }

    /// Follows the last record with its tombstone.
    fn push_tombstone(&mut self) {
        if let Some(deleted) = self.batch.records.last().filter(|deleted| self.has_tombstones && !deleted.key.is_null())
        {
            self.batch.push(SourceRecord { value_schema: None, value: Value::Null, ..deleted.clone() });
        }
    }

    /// Opens a transaction. If an offset was stored in the middle of it, its count continues.
    pub(crate) fn begin(&mut self, moment: &Moment) {
        if self.transaction_topic.is_some() && self.transaction.is_none() {
            self.unbegun = Some((moment.transaction_id(), moment.micros.div_euclid(1000)));
        }
    }

    /// Counts the next event of a table, and returns its block `transaction`.
    fn transaction_block(&mut self, table: &Table) -> Value {
        let Some(topic) = &self.transaction_topic else { return Value::Null };
        if let Some((id, ts_ms)) = self.unbegun.take() {
            self.batch.push(self.schemas.begin(topic, id.clone(), ts_ms));
            self.transaction = Some(TransactionCount::new(id));
        }
        let Some(count) = &mut self.transaction else { return Value::Null };
        let (total, place) = count.count(&table.name);
        self.schemas.block(count.xid.clone(), total, place)
    }

    /// Ends the transaction.
    pub(crate) fn end(&mut self, micros: i64) {
        self.unbegun = None;
        if let (Some(count), Some(topic)) = (self.transaction.take(), &self.transaction_topic) {
            self.batch.push(self.schemas.end(topic, count.xid.clone(), count, micros.div_euclid(1000)));
        }
    }

    pub(crate) fn heartbeat(&mut self) {
        self.batch.push(self.schemas.heartbeat(&self.heartbeat_topic, &self.prefix, self.now / 1_000_000));
    }
}
