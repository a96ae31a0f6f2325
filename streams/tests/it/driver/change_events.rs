//! Tables that are read from change events, and written as change events.

use levada_streams::{
    BufferConfig, ChangeEvent, Consumed, Decimal, Format, Headers, Json, Materialized, Produced, Serde, StreamsBuilder,
    Suppressed, TestDriverError, TestRecord, TopologyTestDriver,
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::{Value, json};
use std::time::Duration;

#[derive(Clone, Serialize, Deserialize)]
struct Key {
    id: i64,
}

fn pipe(driver: &TopologyTestDriver, id: Option<i64>, op: &str, after: &Value) -> Result<(), TestDriverError> {
    let event = Json(json!({"op": op, "after": after, "source": {"ts_ms": 5}}));
    driver.input_topic::<Option<Json<Key>>, Json<Value>>("rows").pipe(id.map(|id| Json(Key { id })), event, 9)
}

fn values(driver: &TopologyTestDriver, topic: &str) -> Value {
    let records = driver.output_topic::<Option<Vec<u8>>, Option<Json<Value>>>(topic).read_all().unwrap();
    records.into_iter().map(|record| record.value.unwrap_or_default().0).collect()
}

#[test]
fn a_topic_is_read_as_a_table_and_as_events_in_either_order() {
    let table: fn(&StreamsBuilder) =
        |builder| builder.table::<Json<Key>, Json<Key>>(Consumed::cdc("rows"), "rows").to_stream().to("table");
    let events: fn(&StreamsBuilder) = |builder| {
        let topic = Consumed::topic("rows").with_format(Format::connect_json());
        builder
            .stream::<Option<Json<Key>>, Json<ChangeEvent<Value>>>(topic)
            .map_values(|event| Json(event.op))
            .to("ops");
    };

    for [first, second] in [[table, events], [events, table]] {
        let builder = StreamsBuilder::new();
        first(&builder);
        second(&builder);
        let driver = TopologyTestDriver::new(builder.build().unwrap()).unwrap();

        pipe(&driver, Some(1), "u", &json!({"id": 1, "unread": "__debezium_unavailable_value"})).unwrap();
        pipe(&driver, None, "t", &Value::Null).unwrap();
        assert_eq!(values(&driver, "table"), json!([{"id": 1}, null]));
        assert_eq!(values(&driver, "ops"), json!(["u", "t"]));
    }
}

#[test]
fn a_truncation_empties_a_global_table_and_skips_the_timestamp_extractor() {
    let builder = StreamsBuilder::new();
    let topic = Consumed::cdc("rows").with_timestamps(|record| record.value::<Json<i64>>().unwrap().0);
    let rows = builder.global_table::<Json<Key>, Json<i64>>(topic, "rows");
    builder
        .stream::<String, i64>("ids")
        .join_global(&rows, |_, id| Some(Json(Key { id: *id })), |_, row| *row)
        .to("found");
    let driver = TopologyTestDriver::new(builder.build().unwrap()).unwrap();

    for id in 0..600 {
        pipe(&driver, Some(id), "r", &json!(id)).unwrap();
    }
    pipe(&driver, None, "t", &Value::Null).unwrap();
    pipe(&driver, Some(7), "r", &json!(70)).unwrap();

    for id in 0..600 {
        driver.input_topic::<String, i64>("ids").pipe("any", id, 9).unwrap();
    }
    assert_eq!(values(&driver, "found"), json!([70]));
}

#[test]
fn a_global_table_keeps_its_rows_until_a_refill_ends() {
    let builder = StreamsBuilder::new();
    let rows = builder.global_table::<Json<Key>, Json<i64>>(Consumed::cdc("rows"), "rows");
    let ids = builder.stream::<String, i64>("ids");
    ids.join_global(&rows, |_, id| Some(Json(Key { id: *id })), |_, row| *row).to("found");
    let driver = TopologyTestDriver::new(builder.build().unwrap()).unwrap();

    let marked = |id: Option<i64>, event: Option<Value>, mark: &str| {
        let headers = Headers::new().with("__levada.reload", mark);
        let headers = if event.is_none() { headers.with("__levada.schema", "v1:{}") } else { headers };
        let record = TestRecord { key: id.map(|id| Json(Key { id })), value: event.map(Json), timestamp: 9, headers };
        driver.input_topic::<Option<Json<Key>>, Option<Json<Value>>>("rows").pipe_record(&record).unwrap();
    };
    let truncate = |mark| marked(None, Some(json!({"op": "t", "source": {"ts_ms": 5, "snapshot": "true"}})), mark);
    let found = || {
        (1..=2_i64).for_each(|id| driver.input_topic::<String, i64>("ids").pipe("any", id, 9).unwrap());
        values(&driver, "found")
    };

    // The end marker has no key, or one that no row has.
    for id in [None, Some(0)] {
        pipe(&driver, Some(1), "r", &json!(10)).unwrap();
        pipe(&driver, Some(2), "r", &json!(20)).unwrap();

        // An announcement is no truncation, so the end of its repair deletes nothing.
        for mark in ["", "begin", "end"] {
            marked(id.map(|_| 1), None, mark);
            assert_eq!(found(), json!([10, 20]));
        }

        truncate("begin");
        assert_eq!(found(), json!([10, 20]));
        pipe(&driver, Some(1), "r", &json!(11)).unwrap();
        assert_eq!(found(), json!([11, 20]));

        marked(id, None, r#""end-within-limit""#);
        assert_eq!(found(), json!([11]));
    }

    truncate("");
    assert_eq!(found(), json!([]));
}

#[test]
fn an_aggregate_that_could_count_a_row_twice_is_rejected_until_its_join_is_materialized() {
    for is_materialized in [false, true] {
        let builder = StreamsBuilder::new();
        let table = builder.table::<String, i64>("rows", "rows");
        let held = table.suppress(Suppressed::until_time_limit(Duration::from_secs(1), BufferConfig::unbounded()));

        let joined = table.join(&held, |now, before| now - before);
        let joined = if is_materialized { joined.materialize("joined") } else { joined };
        joined.group_by(|_, change| (0_i64, *change)).count("counts");

        let error = builder.build().err().map(|error| error.to_string());
        assert_eq!(error.is_some_and(|error| error.contains("`materialize`")), !is_materialized);
    }
}

#[test]
fn a_stream_of_rows_rejects_a_truncation_with_the_remedy() {
    let builder = StreamsBuilder::new();
    builder.stream::<Json<Key>, Option<Json<Value>>>(Consumed::cdc("rows")).to("out");
    let driver = TopologyTestDriver::new(builder.build().unwrap()).unwrap();

    let error = pipe(&driver, None, "t", &Value::Null).unwrap_err().to_string();
    assert!(error.contains("table(..).to_stream()"), "{error}");
}

#[test]
fn a_table_rejects_a_row_without_a_key() {
    let driver = TopologyTestDriver::new(copy::<Key>().build().unwrap()).unwrap();

    let error = pipe(&driver, None, "c", &json!({"id": 1})).unwrap_err().to_string();
    assert!(error.contains("primary key"), "{error}");
}

#[test]
fn a_row_that_does_not_fit_is_rejected_with_its_column_and_the_remedy() {
    let driver = TopologyTestDriver::new(copy::<Wide>().build().unwrap()).unwrap();

    let error = pipe(&driver, Some(1), "u", &json!({"id": 1, "price": "1.0005"})).unwrap_err().to_string();
    assert!(error.contains("`price`"), "{error}");
    assert!(error.contains("deserialization.exception.handler"), "{error}");
}

#[test]
fn a_truncation_that_the_history_would_ignore_is_an_error() {
    let builder = StreamsBuilder::new();
    let topic = Consumed::cdc("rows").with_timestamps(|record| record.value::<Json<i64>>().unwrap().0);
    builder.table::<Json<Key>, Json<i64>>(topic, Materialized::named("rows").with_history(Duration::from_millis(10)));
    let driver = TopologyTestDriver::new(builder.build().unwrap()).unwrap();

    pipe(&driver, Some(1), "c", &json!(100)).unwrap();
    pipe(&driver, None, "t", &Value::Null).unwrap();

    pipe(&driver, Some(1), "c", &json!(100)).unwrap();
    pipe(&driver, Some(2), "c", &json!(200)).unwrap();
    let error = pipe(&driver, None, "t", &Value::Null).unwrap_err().to_string();
    assert!(error.contains("with_history"), "{error}");
}

#[test]
fn an_aggregate_of_a_join_with_the_same_table_counts_each_row_once() {
    let builder = StreamsBuilder::new();
    let rows = builder.table::<String, i64>("rows", "rows");
    let joined = rows.join(&rows.map_values(|n| n * 2), |left, right| left + right);
    let counts = joined.filter(|_, n| *n > 0).group_by(|_, n| (0_i64, *n)).count("counts");
    counts.map_values(|count| Json(*count)).to_stream().to("out");
    let driver = TopologyTestDriver::new(builder.build().unwrap()).unwrap();

    for (key, value, count) in [("a", Some(1_i64), 1), ("b", Some(2), 2), ("a", Some(-1), 1), ("b", None, 0)] {
        driver.input_topic::<String, Option<i64>>("rows").pipe(key, value, 9).unwrap();
        assert_eq!(values(&driver, "out").as_array().unwrap().last(), Some(&json!(count)));
    }
}

/// Copies the table `rows` to `shop.copy` as change events.
fn copy<V: DeserializeOwned>() -> StreamsBuilder
where
    Json<V>: Serde,
{
    let builder = StreamsBuilder::new();
    builder.table::<Json<Key>, Json<V>>(Consumed::cdc("rows"), "rows").to_stream().to(Produced::cdc("shop.copy"));
    builder
}

#[derive(Clone, Serialize, Deserialize)]
enum Status {
    Open,
    Paid,
    Other(String),
}

#[derive(Clone, Serialize, Deserialize)]
struct Wide {
    id: i64,
    price: Decimal<3>,
    rate: Option<f64>,
    status: Status,
    parts: Vec<Key>,
}

#[test]
fn written_events_have_a_derived_schema_and_read_back_as_the_table() {
    let builder = copy::<Wide>();
    builder.table::<Json<Key>, Json<Value>>(Consumed::cdc("shop.copy"), "copy").to_stream().to("out");
    let driver = TopologyTestDriver::new(builder.build().unwrap()).unwrap();

    let row = json!({"id": 1, "price": "-1.250", "rate": null, "status": "Paid", "parts": [{"id": 2}]});
    pipe(&driver, Some(1), "c", &row).unwrap();
    pipe(&driver, Some(1), "d", &Value::Null).unwrap();
    assert_eq!(values(&driver, "out"), json!([row, null]));

    let deletion = &values(&driver, "shop.copy")[1];
    let columns = deletion["schema"]["fields"][1]["fields"].as_array().unwrap();
    let types: Vec<_> = columns.iter().map(|column| column["type"].as_str().unwrap()).collect();
    assert_eq!(types, ["int64", "bytes", "double", "string", "array"]);
    assert_eq!(deletion["payload"]["before"], json!({"id": 1}));

    for (field, wrong) in [("id", json!(2)), ("status", json!({"Other": "lost"}))] {
        let mut row = row.clone();
        row[field] = wrong;
        let error = pipe(&driver, Some(1), "u", &row).unwrap_err().to_string();
        assert!(error.contains(&format!("`{field}`")), "{error}");
    }
}

#[test]
fn types_without_a_schema_are_rejected_when_the_topology_is_built() {
    #[derive(Clone, Serialize, Deserialize)]
    struct Untyped {
        extra: Value,
    }
    #[derive(Clone, Serialize, Deserialize)]
    struct Tree {
        children: Vec<Tree>,
    }

    for (builder, reason) in
        [(copy::<i64>(), "use a struct"), (copy::<Untyped>(), "`extra`"), (copy::<Tree>(), "too deeply")]
    {
        let error = builder.build().unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }
}
