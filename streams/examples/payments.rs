//! Sums a table of payments by the hour, and finds each payment that follows three failed ones. See `docs/streams.md`.

use levada_streams::{
    Consumed, Decimal, Format, Json, KafkaStreams, Pattern, Produced, SchemaRegistry, StreamsBuilder, StreamsConfig,
    TimeWindows, Timestamp,
};
use serde::{Deserialize, Serialize};
use std::{env, error::Error, time::Duration};

const HOUR: Duration = Duration::from_secs(3600);

#[derive(Clone, Serialize, Deserialize)]
struct Key {
    id: i64,
}

#[derive(Clone, Serialize, Deserialize)]
struct Payment {
    id: i64,
    customer_id: i64,
    ok: bool,
    amount: Decimal<2>,
    /// A `timestamp` column, in microseconds.
    at: i64,
}

#[derive(Clone, Serialize, Deserialize)]
struct Hour {
    start: Timestamp,
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Fees {
    payments: i64,
    total: Decimal<2>,
}

fn main() -> Result<(), Box<dyn Error>> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    let registry = env::var("SCHEMA_REGISTRY_URL").unwrap_or("http://127.0.0.1:8083/registry".into());
    let avro = Format::registry(&SchemaRegistry::new(&registry));
    let builder = StreamsBuilder::new();

    let topic = Consumed::cdc("shop.public.payments")
        .with_format(avro.clone())
        .with_timestamps(|record| record.value::<Json<Payment>>().map_or(0, |payment| payment.at / 1000));
    let table = builder.table::<Json<Key>, Json<Payment>>(topic, "payments");
    let payments = table.to_stream().flat_map(|_, row| row.clone().map(|row| (row.customer_id, row)));

    // The fee is 2.5 % of each payment, rounded to cents.
    let add = |fees: &Fees, payment: &Payment| {
        Json(Fees { payments: fees.payments + 1, total: fees.total + payment.amount * Decimal::<3>(25) })
    };
    payments
        .filter(|_, payment| payment.ok)
        .group_by(|_, _| 0_i64)
        .windowed_by(TimeWindows::of_size_and_grace(HOUR, HOUR))
        .aggregate(|| Json(Fees::default()), move |_, payment, fees| add(&fees, payment), "fees")
        .to_stream()
        .select_key(|key, _| Json(Hour { start: Timestamp(key.window.start) }))
        .to(Produced::cdc("shop.fees").with_format(avro.clone()));

    let retried = Pattern::begin("failed", |payment: &Json<Payment>, _| !payment.ok)
        .times(3)
        .consecutive()
        .next("paid", |payment, _| payment.ok)
        .within(HOUR);
    payments
        .named("by-payer")
        .detect(retried, "retries", |_, found| found.last("paid").cloned())
        .flat_map(|_, paid| paid.clone().map(|paid| (Json(Key { id: paid.id }), Some(paid))))
        .to(Produced::cdc("shop.alerts").with_format(avro));

    let config = StreamsConfig::from_args("payments", env::args().skip(1))
        .set("processing.guarantee", "exactly_once_v2")
        .set("input.topics.wait.ms", -1);
    Ok(KafkaStreams::start(builder.build()?, config)?.run_until_signal()?)
}
