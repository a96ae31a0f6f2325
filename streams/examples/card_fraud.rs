//! Detects stolen cards: small payments that test whether a card works, followed by a large one in another country.
//!
//! `payments` has the card as key and JSON objects such as `{"cents": 99, "country": "DE"}`. `fraud-alerts` gets an object for each match.
//!
//! ```text
//! cargo run -p levada-streams --example card_fraud -- 127.0.0.1:9092
//! ```

use levada_streams::{Json, KafkaStreams, Pattern, StreamsBuilder, StreamsConfig, Topology, TopologyError};
use serde::{Deserialize, Serialize};
use std::{error::Error, time::Duration};

/// A payment by card.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Payment {
    /// Amount.
    pub cents: i64,
    /// Where the card was used.
    pub country: String,
}

/// A suspicious sequence of payments.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Alert {
    /// How many small payments came first.
    pub probes: usize,
    /// The large payment.
    pub cents: i64,
    /// Where it was made.
    pub country: String,
}

/// Two or more payments under 2 euros, then one of 300 euros or more elsewhere; all within ten minutes.
fn pattern() -> Pattern<Json<Payment>> {
    Pattern::begin("probe", |payment: &Json<Payment>, _| payment.cents < 200)
        .times(2..=10)
        .followed_by("large", |payment, seen| {
            payment.cents >= 30_000 && seen.last("probe").is_some_and(|probe| probe.country != payment.country)
        })
        .within(Duration::from_secs(600))
}

/// Builds the topology that the module documentation describes.
pub(crate) fn topology() -> Result<Topology, TopologyError> {
    let builder = StreamsBuilder::new();
    let payments = builder.stream::<String, Json<Payment>>("payments");
    let alerts = payments.detect(pattern(), "card-patterns", |_, found| {
        let large = found.last("large").map(|payment| payment.0.clone());
        let (cents, country) = large.map_or_else(Default::default, |large| (large.cents, large.country));
        Json(Alert { probes: found.all("probe").count(), cents, country })
    });
    alerts.to("fraud-alerts");
    builder.build()
}

fn main() -> Result<(), Box<dyn Error>> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    let config = StreamsConfig::from_args("card-fraud", std::env::args().skip(1));
    Ok(KafkaStreams::start(topology()?, config)?.run_until_signal()?)
}
