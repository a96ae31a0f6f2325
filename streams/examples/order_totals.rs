//! Orders joined with the customers of a PostgreSQL table, and the totals of each country and minute for another table.
//!
//! - `shop.public.customers` comes from the PostgreSQL source connector with the transform `ExtractNewRecordState` and
//!   `value.converter.schemas.enable=false`: one JSON object for each row, under the row's key.
//! - `orders` has JSON objects such as `{"customer_id": 7, "cents": 1250, "at": 1767225600000}`; `at` is in ms since 1970.
//! - `order-totals` has records with a schema, which the JDBC sink connectors write into a table by upsert.
//!
//! ```text
//! cargo run -p levada-streams --example order_totals -- 127.0.0.1:9092
//! ```

use levada_streams::{
    BufferConfig, Consumed, Json, KafkaStreams, StreamsBuilder, StreamsConfig, Suppressed, TimeWindows, Topology,
    TopologyError, Unread,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::{error::Error, time::Duration};

/// The key of a row, as the source connector writes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CustomerKey {
    /// Primary key.
    pub id: i64,
}

/// A row of the table of customers.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Customer {
    /// Country code.
    pub country: String,
}

/// An order.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Order {
    /// The customer who placed the order.
    pub customer_id: i64,
    /// The amount.
    pub cents: i64,
    /// The time of the order, in ms since 1970.
    pub at: i64,
}

/// The order totals of one country in one minute.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Total {
    orders: i64,
    cents: i64,
}

/// A record with its schema, as Kafka Connect's `JsonConverter` reads it.
fn with_schema(fields: &[(&str, &str)], payload: Value) -> Json<Value> {
    let fields: Vec<_> =
        fields.iter().map(|(name, kind)| json!({"field": name, "type": kind, "optional": false})).collect();
    Json(json!({"schema": {"type": "struct", "optional": false, "fields": fields}, "payload": payload}))
}

/// Builds the topology that the module documentation describes.
pub(crate) fn topology() -> Result<Topology, TopologyError> {
    let builder = StreamsBuilder::new();
    // A customer record has the time of its capture, which may be later than an order. So customers get timestamp 0.
    let customers = Consumed::topic("shop.public.customers").with_timestamps(|_| 0);
    let customers = builder.table::<Json<CustomerKey>, Json<Customer>>(customers, "customers");
    let at = |order: Unread<'_>| order.value::<Json<Order>>().map_or(order.timestamp(), |order| order.at);
    let orders = builder.stream::<Option<Vec<u8>>, Json<Order>>(Consumed::topic("orders").with_timestamps(at));
    let by_customer = orders.select_key(|_, order| Json(CustomerKey { id: order.customer_id }));
    let with_country = by_customer.named("orders-by-customer").left_join_table(&customers, |order, customer| {
        let country = customer.map_or("unknown", |customer| &customer.country);
        (country.to_owned(), order.cents)
    });
    let minute = TimeWindows::of_size_and_grace(Duration::from_secs(60), Duration::from_secs(10));
    with_country
        .map(|_, (country, cents)| (country.clone(), *cents))
        .named("orders-by-country")
        .group_by_key()
        .windowed_by(minute)
        .aggregate(Json::<Total>::default, |_, cents, Json(total)| Json(add(total, *cents)), "totals-per-minute")
        .named("closed-minutes")
        .suppress(Suppressed::until_window_closes(BufferConfig::unbounded()))
        .to_stream()
        .map(|key, total| {
            let (country, minute) = (&key.key, key.window.start / 60_000);
            let Total { orders, cents } = total.as_ref().map_or_else(Total::default, |total| total.0);
            let row_key = with_schema(
                &[("country", "string"), ("minute", "int64")],
                json!({"country": country, "minute": minute}),
            );
            let row = json!({"orders": orders, "cents": cents});
            (row_key, with_schema(&[("orders", "int64"), ("cents", "int64")], row))
        })
        .to("order-totals");
    builder.build()
}

fn add(total: Total, cents: i64) -> Total {
    Total { orders: total.orders + 1, cents: total.cents + cents }
}

fn main() -> Result<(), Box<dyn Error>> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    let config = StreamsConfig::from_args("order-totals", std::env::args().skip(1));
    Ok(KafkaStreams::start(topology()?, config)?.run_until_signal()?)
}
