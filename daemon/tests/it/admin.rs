//! Tests topics, records and dead letter queues through `/v1`, on an in-process node.

use crate::{http::request, node::start};
use levada_env::time::{self, Duration};
use levada_test_ports::free_port;
use serde_json::{Value, json};
use std::collections::BTreeSet;

struct World {
    rest: String,
    node: levada_daemon::node::Node,
    _home: tempfile::TempDir,
}

impl World {
    async fn new() -> Self {
        let home = tempfile::tempdir().unwrap();
        let rest = format!("127.0.0.1:{}", free_port());
        let node = start(&home.path().join("data"), &rest).await.unwrap();
        Self { rest, node, _home: home }
    }

    #[track_caller]
    fn ok(path: &str, (status, body): (u16, String)) -> Value {
        assert!(status < 300, "{path}: {status} {body}");
        serde_json::from_str(&body).unwrap_or_default()
    }

    async fn get(&self, path: &str) -> Value {
        Self::ok(path, request(&self.rest, "GET", path, None).await)
    }

    async fn post(&self, path: &str, body: Value) -> Value {
        Self::ok(path, request(&self.rest, "POST", path, Some(&body)).await)
    }
}

/// Resends all dead letter records of connector `s`, and waits until that ends.
async fn resend(world: &World) -> Value {
    let path = "/v1/connectors/s/dead-letters/resend";
    let mut progress = world.post(path, json!({ "all": true })).await;
    while progress["state"] == "running" {
        time::sleep(Duration::from_millis(50)).await;
        progress = world.get(path).await;
    }
    assert_eq!(progress["state"], "done", "{progress}");
    progress
}

/// Partition and offset of each record.
fn places(page: &Value) -> Vec<(i64, i64)> {
    let place = |record: &Value| (record["partition"].as_i64().unwrap(), record["offset"].as_i64().unwrap());
    page["records"].as_array().unwrap().iter().map(place).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pages_have_every_record_once_in_both_directions() {
    let world = World::new().await;
    world.post("/v1/topics", json!({ "name": "t", "partitions": 3 })).await;
    let record =
        |number: i64| json!({ "value": format!("v{number}"), "partition": number % 3, "timestamp": 1000 + number });
    let records: Vec<Value> = (0..100).map(record).collect();
    let written = world.post("/v1/topics/t/records", json!({ "records": records })).await;
    assert_eq!(places(&written)[99], (0, 33));

    for (begin, next) in [("", "older"), ("&from=earliest", "newer")] {
        let (mut seen, mut all) = (BTreeSet::new(), Vec::new());
        let mut page = world.get(&format!("/v1/topics/t/records?limit=7{begin}")).await;
        while !page["records"].as_array().unwrap().is_empty() {
            assert!(places(&page).into_iter().all(|place| seen.insert(place)), "{page}");
            all.extend(page["records"].as_array().unwrap().iter().map(|record| record["timestamp"].as_i64().unwrap()));
            let Some(cursor) = page[next].as_str() else { break };
            page = world.get(&format!("/v1/topics/t/records?limit=7&cursor={cursor}")).await;
        }
        assert_eq!(seen.len(), 100, "{next}");
        let mut sorted = all.clone();
        sorted.sort_unstable();
        if next == "older" {
            sorted.reverse();
        }
        assert_eq!(all, sorted);
    }
    let found = world.get("/v1/topics/t/records?search=V42").await;
    assert_eq!((places(&found), &found["looked_at"]["left"]), (vec![(0, 14)], &json!(0)));
    let late = world.get("/v1/topics/t/records?timestamp=1098").await;
    assert_eq!(late["records"].as_array().unwrap().len(), 2);
    world.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dead_letter_is_resent_once_despite_a_crash() {
    let world = World::new().await;
    for topic in ["orders", "q"] {
        world.post("/v1/topics", json!({ "name": topic, "partitions": 1 })).await;
    }
    let config = json!({ "connector.class": "FileStreamSink", "topics": "orders", "file": "/dev/null", "errors.tolerance": "all",
                         "errors.deadletterqueue.topic.name": "q", "errors.deadletterqueue.topic.replication.factor": "1" });
    world.post("/connectors", json!({ "name": "s", "config": config, "initial_state": "STOPPED" })).await;
    let letter = |number: i64| {
        let headers = json!({ "__connect.errors.topic": "orders", "__connect.errors.partition": "0", "__connect.errors.offset": number.to_string(),
                              "__connect.errors.exception.message": format!("line {number}"), "own": "x" });
        json!({ "key": "k", "value": format!("letter {number}"), "headers": headers })
    };
    let letters = |numbers: std::ops::Range<i64>| json!({ "records": numbers.map(letter).collect::<Vec<_>>() });
    world.post("/v1/topics/q/records", letters(0..5)).await;

    let dry = world.post("/v1/connectors/s/dead-letters/resend", json!({ "all": true, "dry_run": true })).await;
    assert_eq!((&dry["sent"], &dry["topics"]), (&json!(5), &json!({ "orders": 5 })));
    assert_eq!(resend(&world).await["sent"], 5);
    let again = resend(&world).await;
    assert_eq!((&again["sent"], &again["already_sent"]), (&json!(0), &json!(5)), "{again}");

    // An earlier run of this node marked records 5 and 6, and was killed after writing the first.
    world.post("/v1/topics/q/records", letters(5..7)).await;
    let node = world.get("/v1/cluster").await["nodes"][0]["id"].clone();
    let mark = json!({ "version": 1, "sent": false, "queue": "q", "letters": [[0, 5], [0, 6]], "targets": [["orders", 0, 5]], "node": node,
                       "process": "an earlier one", "at": 0 });
    world
        .post("/v1/topics/connect-dead-letters-sent/records", json!({ "records": [{ "key": "batch", "value": mark }] }))
        .await;
    let arrived = json!({ "value": "letter 5", "headers": { "levada.dead.letter": "q-0@5" } });
    world.post("/v1/topics/orders/records", json!({ "records": [arrived] })).await;
    let rest = resend(&world).await;
    assert_eq!((&rest["sent"], &rest["already_sent"]), (&json!(1), &json!(6)), "{rest}");

    // A dead letter record that names an internal topic as its origin is not resent.
    let forged = json!({ "value": "{}", "headers": { "__connect.errors.topic": "connect-configs", "__connect.errors.partition": "0",
                                                     "__connect.errors.offset": "0" } });
    world.post("/v1/topics/q/records", json!({ "records": [forged] })).await;
    let rejection = resend(&world).await;
    assert_eq!((&rejection["sent"], &rejection["without_origin"]), (&json!(0), &json!(1)), "{rejection}");

    let orders = world.get("/v1/topics/orders/records?from=earliest").await;
    let values: Vec<_> =
        orders["records"].as_array().unwrap().iter().map(|record| record["value"]["text"].clone()).collect();
    assert_eq!(values, (0..7).map(|number| json!(format!("letter {number}"))).collect::<Vec<_>>());
    let page = world.get("/v1/connectors/s/dead-letters?sent=true&limit=3").await;
    assert_eq!((page["letters"].as_array().unwrap().len(), &page["errors"][0]["sent"]), (3, &json!(7)), "{page}");
    world.node.stop().await;
}
