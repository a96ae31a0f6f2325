//! The records that are converted.

use levada_connector_api::{Schema, SchemaType, Value, logical};
use std::sync::Arc;

/// A kind of record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// The 100-byte row of the CSV bench: a number, a string, a fraction and a timestamp.
    Row,
    /// A change event with the 8 columns of the PostgreSQL bench.
    Event,
    /// A row with this many columns, alternating numbers and strings.
    Wide(usize),
}

type Column = (String, Arc<Schema>, fn(i64) -> Value);

impl Shape {
    /// Its name in the bench's output.
    pub fn name(self) -> String {
        match self {
            Self::Row => "row".to_owned(),
            Self::Event => "event".to_owned(),
            Self::Wide(columns) => format!("{columns} columns"),
        }
    }

    /// Different structs of one schema.
    pub fn values(self, count: usize) -> Vec<Value> {
        let numbers = (0..count as i64).map(|number| 500_000 + number);
        let table = match self {
            Self::Row => Table::new(row(), "Row"),
            Self::Wide(columns) => Table::new(wide(columns), "Row"),
            Self::Event => return events(numbers),
        };
        numbers.map(|number| table.row(number)).collect()
    }
}

struct Table {
    schema: Arc<Schema>,
    columns: Vec<Column>,
}

impl Table {
    fn new(columns: Vec<Column>, name: &str) -> Self {
        let fields = columns.iter().map(|(name, schema, _)| (name.as_str(), Arc::clone(schema)));
        let schema = Schema { optional: name.ends_with("Value"), ..Schema::structure(fields).named(name) };
        Self { schema: Arc::new(schema), columns }
    }

    fn row(&self, number: i64) -> Value {
        Value::structure(Arc::clone(&self.schema), self.columns.iter().map(|(.., value)| value(number)).collect())
    }
}

fn column(name: &str, schema: Schema, value: fn(i64) -> Value) -> Column {
    (name.to_owned(), Arc::new(schema), value)
}

fn optional(kind: SchemaType) -> Schema {
    Schema::new(kind).optional()
}

fn logical_type(kind: SchemaType, name: &str) -> Schema {
    Schema { version: Some(1), ..optional(kind).named(name) }
}

fn millis(number: i64) -> Value {
    Value::Int64(1_709_208_000_000 + number)
}

fn row() -> Vec<Column> {
    vec![
        column("id", Schema::new(SchemaType::Int64), Value::Int64),
        column("name", optional(SchemaType::String), |number| Value::string(format!("name {number:<58}"))),
        column("amount", optional(SchemaType::Float64), |number| Value::Float64(number as f64 / 4.0)),
        column("day", logical_type(SchemaType::Int64, logical::TIMESTAMP), millis),
    ]
}

fn wide(columns: usize) -> Vec<Column> {
    let one = |index| match index % 2 {
        0 => column(&format!("column_{index}"), optional(SchemaType::Int64), Value::Int64),
        _ => column(&format!("column_{index}"), optional(SchemaType::String), |n| Value::string(format!("text {n}"))),
    };
    (0..columns).map(one).collect()
}

fn items() -> Vec<Column> {
    let mut price = logical_type(SchemaType::Bytes, logical::DECIMAL);
    price.parameters.insert("scale".to_owned(), "2".to_owned());
    let text = |name| logical_type(SchemaType::String, name);
    vec![
        column("id", Schema::new(SchemaType::Int64), Value::Int64),
        column("name", optional(SchemaType::String), |number| Value::string(format!("item name {number}"))),
        column("qty", optional(SchemaType::Int32), |number| Value::Int32((number % 1000) as i32)),
        column("price", price, |number| Value::Bytes(number.to_be_bytes()[5..].to_vec().into())),
        column("ts", text("io.debezium.time.ZonedTimestamp"), |_| Value::string("2024-02-29T12:00:00.123456Z")),
        column("doc", text("io.debezium.data.Json"), |number| {
            Value::string(format!(r#"{{"a": {number}, "b": "text {number}", "c": [1, 2, 3]}}"#))
        }),
        column("ok", optional(SchemaType::Boolean), |number| Value::Boolean(number % 2 == 0)),
        column("uid", text("io.debezium.data.Uuid"), |number| {
            Value::string(format!("7b1e5c1a-3f0d-4c55-9a57-{number:012}"))
        }),
    ]
}

fn source() -> Vec<Column> {
    let (text, number) = (|| Schema::new(SchemaType::String), || optional(SchemaType::Int64));
    vec![
        column("version", text(), |_| Value::string("0.1.0")),
        column("connector", text(), |_| Value::string("postgresql")),
        column("name", text(), |_| Value::string("bench")),
        column("ts_ms", number(), millis),
        column("snapshot", text().optional(), |_| Value::string("false")),
        column("db", text(), |_| Value::string("postgres")),
        column("sequence", text().optional(), |number| Value::string(format!(r#"[null,"{number}"]"#))),
        column("ts_us", number(), |number| Value::Int64(1_709_208_000_000_000 + number)),
        column("ts_ns", number(), |number| Value::Int64(1_709_208_000_000_000_000 + number)),
        column("schema", text(), |_| Value::string("public")),
        column("table", text(), |_| Value::string("items")),
        column("txId", number(), Value::Int64),
        column("lsn", number(), |number| Value::Int64(number * 200)),
        column("xmin", number(), |_| Value::Null),
    ]
}

fn events(numbers: impl Iterator<Item = i64>) -> Vec<Value> {
    let items = Table::new(items(), "bench.public.items.Value");
    let source = Table::new(source(), "io.debezium.connector.postgresql.Source");
    let envelope = Schema::structure([
        ("before", Arc::clone(&items.schema)),
        ("after", Arc::clone(&items.schema)),
        ("source", Arc::clone(&source.schema)),
        ("op", Arc::new(Schema::new(SchemaType::String))),
        ("ts_ms", Arc::new(optional(SchemaType::Int64))),
    ]);
    let envelope = Arc::new(envelope.named("bench.public.items.Envelope"));
    let fields = |number| vec![Value::Null, items.row(number), source.row(number), Value::string("c"), millis(number)];
    numbers.map(|number| Value::structure(Arc::clone(&envelope), fields(number))).collect()
}
