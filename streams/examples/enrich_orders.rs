//! Orders joined with the customers of a PostgreSQL table, in the formats of Levada's connectors.
//!
//! - `shop.public.customers` comes from the PostgreSQL source connector, without transforms. It has the columns `id`, `name` and `credit`.
//! - `orders` has JSON objects such as `{"id": 1, "customer_id": 7}`.
//! - `enriched-orders` gets the order with its customer, with a schema, so that a sink can write it to a table.
//!
//! `FORMAT` is `json` (the default), `avro`, `json-schema` or `protobuf`; the last three need `SCHEMA_REGISTRY_URL`.
//!
//! ```text
//! cargo run -p levada-streams --features registry --example enrich_orders -- 127.0.0.1:9092
//! ```

use levada_streams::{
    Consumed, Format, Json, KafkaStreams, Produced, RegistrySchema, SchemaRegistry, StreamsBuilder, StreamsConfig,
};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::{env, error::Error};

#[derive(Clone, Serialize, Deserialize)]
struct Key {
    id: i64,
}

#[derive(Clone, Serialize, Deserialize)]
struct Customer {
    name: String,
    credit: serde_json::Value,
}

#[derive(Clone, Serialize, Deserialize)]
struct Order {
    id: i64,
    customer_id: i64,
}

const AVRO: &str = r#"{"type": "record", "name": "EnrichedOrder", "fields": [{"name": "id", "type": "long"}, {"name": "name", "type": "string"},
    {"name": "credit", "type": {"type": "bytes", "logicalType": "decimal", "precision": 30, "scale": 2}}]}"#;
const JSON_SCHEMA: &str = r#"{"type": "object", "properties": {"id": {"type": "integer"}, "name": {"type": "string"}, "credit": {"type": "string"}}}"#;
const PROTOBUF: &str =
    r#"syntax = "proto3"; message EnrichedOrder { int64 id = 1; string name = 2; string credit = 3; }"#;

/// One format for both topics: it reads whatever schema a record has, and writes the given one.
fn format() -> Result<Format, Box<dyn Error>> {
    let schema = match env::var("FORMAT").as_deref() {
        Ok("avro") => RegistrySchema::avro(AVRO),
        Ok("json-schema") => RegistrySchema::json(JSON_SCHEMA),
        Ok("protobuf") => RegistrySchema::protobuf(PROTOBUF),
        _ => {
            let credit = json!({"field": "credit", "type": "bytes", "name": "org.apache.kafka.connect.data.Decimal", "parameters": {"scale": "2"}});
            let fields = json!([{"field": "id", "type": "int64"}, {"field": "name", "type": "string"}, credit]);
            return Ok(Format::connect_json_with_schema(&json!({"type": "struct", "fields": fields})));
        }
    };
    Ok(Format::registry_with_schema(&SchemaRegistry::new(&env::var("SCHEMA_REGISTRY_URL")?), schema))
}

fn main() -> Result<(), Box<dyn Error>> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    let (builder, format) = (StreamsBuilder::new(), format()?);
    let customers = Consumed::cdc("shop.public.customers").with_format(format.clone());
    let customers = builder.table::<Json<Key>, Json<Customer>>(customers, "customers");
    builder
        .stream::<Option<Vec<u8>>, Json<Order>>("orders")
        .select_key(|_, order| Json(Key { id: order.customer_id }))
        .named("orders-by-customer")
        .join_table(&customers, |order, customer| {
            Json(json!({"id": order.id, "name": customer.name, "credit": customer.credit}))
        })
        .to(Produced::topic("enriched-orders").with_value_format(format));
    let config = StreamsConfig::from_args("enrich-orders", env::args().skip(1));
    Ok(KafkaStreams::start(builder.build()?, config)?.run_until_signal()?)
}
