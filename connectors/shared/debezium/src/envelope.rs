//! The parts of Debezium's events that are the same for every database.

use crate::{naming::Naming, transaction::TransactionCount};
use levada_connector_api::{Header, Headers, Schema, SchemaType, SourceRecord, Str, Value};
use levada_formats::shared_schema;
use std::sync::Arc;

/// The schema of a required value.
pub fn plain(kind: SchemaType) -> Arc<Schema> {
    shared_schema(Schema::new(kind))
}

/// The schema of an optional value.
pub fn optional(kind: SchemaType) -> Arc<Schema> {
    shared_schema(Schema::new(kind).optional())
}

/// Gives a schema its name and version 1.
pub fn versioned(schema: Schema, name: String) -> Schema {
    let mut schema = schema.named(name);
    schema.version = Some(1);
    schema
}

/// A row's position in a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SnapshotMark {
    /// It comes from the stream.
    Streaming,
    /// It comes from an incremental snapshot.
    Incremental,
    /// In the middle.
    Snapshot,
    /// The first of all.
    First,
    /// The first of its table.
    FirstInTable,
    /// The last of its table.
    LastInTable,
    /// The last of all.
    Last,
}

impl SnapshotMark {
    /// The value of `source.snapshot`.
    #[inline]
    pub fn text(self) -> Str {
        Str::from_static(match self {
            Self::Streaming => "false",
            Self::Incremental => "incremental",
            Self::Snapshot => "true",
            Self::First => "first",
            Self::FirstInTable => "first_in_data_collection",
            Self::LastInTable => "last_in_data_collection",
            Self::Last => "last",
        })
    }
}

/// The schema of the block `source`: the nine fields of every source, from `version` to `ts_ns`, and then `own`.
pub fn source_schema(name: String, own: impl IntoIterator<Item = (&'static str, Arc<Schema>)>) -> Schema {
    let mut snapshot = Schema::new(SchemaType::String).named("io.debezium.data.Enum").optional();
    snapshot.version = Some(1);
    snapshot.default = Some(Value::String(Str::from_static("false")));
    let allowed = "true,first,first_in_data_collection,last_in_data_collection,last,false,incremental";
    snapshot.parameters.insert("allowed".to_owned(), allowed.to_owned());
    let common = [
        ("version", plain(SchemaType::String)),
        ("connector", plain(SchemaType::String)),
        ("name", plain(SchemaType::String)),
        ("ts_ms", plain(SchemaType::Int64)),
        ("snapshot", Arc::new(snapshot)),
        ("db", plain(SchemaType::String)),
        ("sequence", optional(SchemaType::String)),
        ("ts_us", optional(SchemaType::Int64)),
        ("ts_ns", optional(SchemaType::Int64)),
    ];
    versioned(Schema::structure(common.into_iter().chain(own)), name)
}

/// The schema of a table's events.
pub fn envelope_schema(
    naming: &Naming,
    topic: &str,
    row: &Arc<Schema>,
    source: &Arc<Schema>,
    transaction: &Arc<Schema>,
) -> Schema {
    let mut schema = Schema::structure([
        ("before", Arc::clone(row)),
        ("after", Arc::clone(row)),
        ("source", Arc::clone(source)),
        ("transaction", Arc::clone(transaction)),
        ("op", plain(SchemaType::String)),
        ("ts_ms", optional(SchemaType::Int64)),
        ("ts_us", optional(SchemaType::Int64)),
        ("ts_ns", optional(SchemaType::Int64)),
    ])
    .named(naming.schema(&format!("{topic}.Envelope")));
    schema.version = Some(2);
    schema
}

/// The headers of `extended.headers.enabled`. `connector` is Debezium's name for the database.
pub fn context_headers(connector: &'static str, prefix: &str, task: usize, run_id: &str) -> Headers {
    let schema = plain(SchemaType::String);
    let header = |key: &'static str, value: Str| Header {
        key: Str::from_static(key),
        schema: Some(Arc::clone(&schema)),
        value: Value::String(value),
    };
    Headers::from(vec![
        header("__debezium.context.connectorLogicalName", prefix.to_owned().into()),
        header("__debezium.context.taskId", task.to_string().into()),
        header("__debezium.context.connectorName", Str::from_static(connector)),
        header("__debezium.context.runId", run_id.to_owned().into()),
    ])
}

/// The schemas of transactions and heartbeats. It builds their records.
#[derive(Clone, Debug)]
pub struct CommonSchemas {
    /// Block `transaction`.
    pub transaction: Arc<Schema>,
    /// An element of an END's list of tables.
    collection: Arc<Schema>,
    /// Key of the topic of transactions.
    transaction_key: Arc<Schema>,
    /// Value of the topic of transactions.
    transaction_value: Arc<Schema>,
    /// Key of heartbeats.
    heartbeat_key: Arc<Schema>,
    /// Value of heartbeats.
    heartbeat_value: Arc<Schema>,
}

impl CommonSchemas {
    /// Builds the schemas with the configured names.
    pub fn new(naming: &Naming) -> Self {
        let collection = Schema::structure([
            ("data_collection", plain(SchemaType::String)),
            ("event_count", plain(SchemaType::Int64)),
        ]);
        let collection = Arc::new(versioned(collection.optional(), "event.collection".to_owned()));
        let common = |name: &str| naming.schema(&format!("io.debezium.connector.common.{name}"));
        let transaction_value = Schema::structure([
            ("status", plain(SchemaType::String)),
            ("id", plain(SchemaType::String)),
            ("event_count", optional(SchemaType::Int64)),
            ("data_collections", Arc::new(Schema::array(Arc::clone(&collection)).optional())),
            ("ts_ms", plain(SchemaType::Int64)),
        ]);
        let one = |field: &str, kind: SchemaType, name: String| {
            Arc::new(versioned(Schema::structure([(field, plain(kind))]), name))
        };
        Self {
            transaction_key: one("id", SchemaType::String, common("TransactionMetadataKey")),
            transaction_value: Arc::new(versioned(transaction_value, common("TransactionMetadataValue"))),
            heartbeat_key: one("serverName", SchemaType::String, common("ServerNameKey")),
            heartbeat_value: one("ts_ms", SchemaType::Int64, common("Heartbeat")),
            transaction: Arc::new(transaction()),
            collection,
        }
    }

    /// The block `transaction` of the event with the index `total` in its transaction, and `place` among those of its table.
    pub fn block(&self, id: String, total: i64, place: i64) -> Value {
        Value::structure(
            Arc::clone(&self.transaction),
            vec![Value::string(id), Value::Int64(total), Value::Int64(place)],
        )
    }

    /// The record of a transaction's beginning.
    pub fn begin(&self, topic: &Arc<str>, id: String, ts_ms: i64) -> SourceRecord {
        self.boundary(topic, "BEGIN", id, Value::Null, Value::Null, ts_ms)
    }

    /// The record of a transaction's end.
    pub fn end<Id>(&self, topic: &Arc<str>, id: String, count: TransactionCount<Id>, ts_ms: i64) -> SourceRecord {
        let collection = |(name, events): (String, i64)| {
            Value::structure(Arc::clone(&self.collection), vec![Value::string(name), Value::Int64(events)])
        };
        let collections = Value::Array(count.collections.into_iter().map(collection).collect());
        self.boundary(topic, "END", id, Value::Int64(count.total), collections, ts_ms)
    }

    fn boundary(
        &self,
        topic: &Arc<str>,
        status: &'static str,
        id: String,
        events: Value,
        collections: Value,
        ts_ms: i64,
    ) -> SourceRecord {
        let id = Value::string(id);
        let key = Value::structure(Arc::clone(&self.transaction_key), vec![id.clone()]);
        let values = vec![Value::String(Str::from_static(status)), id, events, collections, Value::Int64(ts_ms)];
        side_record(topic, key, Value::structure(Arc::clone(&self.transaction_value), values))
    }

    /// A heartbeat of the source with this `topic.prefix`.
    pub fn heartbeat(&self, topic: &Arc<str>, prefix: &str, ts_ms: i64) -> SourceRecord {
        let key = Value::structure(Arc::clone(&self.heartbeat_key), vec![Value::string(prefix)]);
        side_record(topic, key, Value::structure(Arc::clone(&self.heartbeat_value), vec![Value::Int64(ts_ms)]))
    }
}

fn transaction() -> Schema {
    let schema = Schema::structure([
        ("id", plain(SchemaType::String)),
        ("total_order", plain(SchemaType::Int64)),
        ("data_collection_order", plain(SchemaType::Int64)),
    ]);
    versioned(schema.optional(), "event.block".to_owned())
}

/// A record that belongs to no table.
pub fn side_record(topic: &Arc<str>, key: Value, value: Value) -> SourceRecord {
    let schema = |value: &Value| match value {
        Value::Struct(value) => Some(Arc::clone(&value.schema)),
        _ => None,
    };
    SourceRecord {
        topic: Arc::clone(topic),
        partition: None,
        key_schema: schema(&key),
        key,
        value_schema: schema(&value),
        value,
        timestamp: None,
        headers: Headers::new(),
    }
}
