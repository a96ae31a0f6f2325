//! The examples behave as their documentation describes.

use levada_streams::{Json, TopologyTestDriver};
use serde_json::{Value, json};

#[expect(dead_code, reason = "the example runs against a broker, its topology runs here")]
#[path = "../../examples/card_fraud.rs"]
mod card_fraud;
#[expect(dead_code, reason = "the example runs against a broker, its topology runs here")]
#[path = "../../examples/order_totals.rs"]
mod order_totals;
#[expect(dead_code, reason = "the example runs against a broker, its topology runs here")]
#[path = "../../examples/word_count.rs"]
mod word_count;

#[test]
fn words_are_counted() {
    let driver = TopologyTestDriver::new(word_count::topology().unwrap()).unwrap();
    driver.input_topic::<Option<Vec<u8>>, String>("lines").pipe(None::<Vec<u8>>, "So far, so good", 0).unwrap();
    let counts = driver.output_topic::<String, i64>("word-counts").read_key_values().unwrap();
    let counts: Vec<_> = counts.iter().map(|(word, count)| (&**word, *count)).collect();
    assert_eq!(counts, [("so", 1), ("far", 1), ("so", 2), ("good", 1)]);
}

#[test]
fn orders_are_summed_by_country_and_minute() {
    let driver = TopologyTestDriver::new(order_totals::topology().unwrap()).unwrap();
    let customers = driver.input_topic::<Json<Value>, Json<Value>>("shop.public.customers");
    for (id, country) in [(1, "PT"), (2, "DE")] {
        let row = json!({"id": id, "name": "any", "country": country});
        customers.pipe(Json(json!({"id": id})), Json(row), 0).unwrap();
    }
    let orders = driver.input_topic::<Option<String>, Json<Value>>("orders");
    for (customer, cents, time) in [(1, 500, 1_000), (2, 70, 2_000), (1, 250, 59_000), (3, 9, 61_000), (1, 1, 130_000)]
    {
        orders.pipe(None::<String>, Json(json!({"customer_id": customer, "cents": cents, "at": time})), 0).unwrap();
    }
    let totals = driver.output_topic::<Json<Value>, Json<Value>>("order-totals").read_key_values().unwrap();
    let totals: Vec<_> = totals.iter().map(|(key, row)| (&key["payload"], &row["payload"])).collect();
    assert_eq!(
        totals,
        [
            (&json!({"country": "DE", "minute": 0}), &json!({"orders": 1, "cents": 70})),
            (&json!({"country": "PT", "minute": 0}), &json!({"orders": 2, "cents": 750})),
            (&json!({"country": "unknown", "minute": 1}), &json!({"orders": 1, "cents": 9})),
        ]
    );
}

#[test]
fn a_stolen_card_is_found() {
    let driver = TopologyTestDriver::new(card_fraud::topology().unwrap()).unwrap();
    let payments = driver.input_topic::<String, Json<Value>>("payments");
    for (card, cents, country, second) in [
        ("stolen", 99, "DE", 0),
        ("honest", 99, "DE", 1),
        ("stolen", 120, "DE", 20),
        ("honest", 60_000, "FR", 30),
        ("stolen", 4_000, "DE", 40),
        ("stolen", 80_000, "BR", 50),
    ] {
        payments.pipe(card, Json(json!({"cents": cents, "country": country})), second * 1_000).unwrap();
    }
    let alerts = driver.output_topic::<String, Json<Value>>("fraud-alerts").read_key_values().unwrap();
    assert_eq!(alerts, [("stolen".to_owned(), Json(json!({"probes": 2, "cents": 80_000, "country": "BR"})))]);
}
