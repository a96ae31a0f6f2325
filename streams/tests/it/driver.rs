//! Tests with the test driver: timers, stores, errors and diagrams.

mod change_events;
mod errors;
mod patterns;
mod table_reads;
mod tables;

use levada_streams::{
    BoxError, Headers, Json, Materialized, Processor, ProcessorContext, PunctuationType, Record, StoreBuilder,
    StreamsBuilder, TestDriverError, TestRecord, TimeWindows, Timer, TopologyError, TopologyTestDriver,
};
use std::time::Duration;

fn ms(n: u64) -> Duration {
    Duration::from_millis(n)
}

/// Counts records by key, and emits the counts when a timer fires.
struct Tally {
    clock: PunctuationType,
}

impl Processor<String, String, String, i64> for Tally {
    fn init(&mut self, ctx: ProcessorContext<'_, String, i64>) -> Result<(), BoxError> {
        ctx.schedule(ms(100), self.clock);
        Ok(())
    }

    fn process(
        &mut self,
        ctx: ProcessorContext<'_, String, i64>,
        record: Record<'_, String, String>,
    ) -> Result<(), BoxError> {
        assert_eq!(ctx.record_metadata().map(|(topic, ..)| topic).as_deref(), Some("in"));
        let counts = ctx.key_value_store::<String, i64>("tally")?;
        let count = counts.get(record.key)?.unwrap_or(0) + 1;
        Ok(counts.put(record.key, &count, record.timestamp)?)
    }

    fn punctuate(&mut self, ctx: ProcessorContext<'_, String, i64>, _: Timer, time: i64) -> Result<(), BoxError> {
        let counts = ctx.key_value_store::<String, i64>("tally")?;
        for (key, count) in counts.all()? {
            ctx.forward(Record::new(&key, &count, time))?;
            counts.delete(&key)?;
        }
        Ok(())
    }
}

fn tally(clock: PunctuationType) -> TopologyTestDriver {
    let builder = StreamsBuilder::new();
    builder.add_state_store(StoreBuilder::key_value("tally"));
    builder.stream::<String, String>("in").process(move || Tally { clock }, &["tally"]).to("out");
    TopologyTestDriver::new(builder.build().unwrap()).unwrap()
}

#[test]
fn stream_time_timers_tick_with_records() {
    let driver = tally(PunctuationType::StreamTime);
    let input = driver.input_topic::<String, String>("in");
    let out = driver.output_topic::<String, i64>("out");
    for time in [10, 20, 30, 450] {
        input.pipe("a", "x", time).unwrap();
    }
    let times: Vec<_> = out.read_all().unwrap().into_iter().map(|record| (record.value, record.timestamp)).collect();
    assert_eq!(times, [(1, 10), (3, 450)]);
    driver.advance_wall_clock_time(ms(1_000)).unwrap();
    assert_eq!(out.read().unwrap(), None);
}

#[test]
fn wall_clock_timers_tick_when_the_test_moves_the_clock() {
    let driver = tally(PunctuationType::WallClockTime);
    let input = driver.input_topic::<String, String>("in");
    let out = driver.output_topic::<String, i64>("out");
    input.pipe("a", "x", 5_000).unwrap();
    driver.advance_wall_clock_time(ms(99)).unwrap();
    assert_eq!(out.read().unwrap(), None);
    driver.advance_wall_clock_time(ms(250)).unwrap();
    assert_eq!(out.read_key_values().unwrap(), [("a".to_owned(), 1)]);
    assert_eq!(driver.store_value::<String, i64>("tally", &"a".to_owned()).unwrap(), None);
}

#[test]
fn stores_and_changelogs_can_be_inspected() {
    let builder = StreamsBuilder::new();
    let grouped = builder.stream::<String, i64>("in").group_by_key();
    let kept = Materialized::named("per-window").with_retention(ms(1_000));
    grouped.windowed_by(TimeWindows::of_size_with_no_grace(ms(10))).count(kept);
    grouped.reduce(|sum, value| sum + value, "sums");
    let driver = TopologyTestDriver::new(builder.build().unwrap()).unwrap();
    let input = driver.input_topic::<String, i64>("in");
    for (value, time) in [(1, 0), (2, 5), (3, 12)] {
        input.pipe("a", value, time).unwrap();
    }
    let key = "a".to_owned();
    assert_eq!(driver.store_value::<_, i64>("sums", &key).unwrap(), Some(6));
    assert_eq!(driver.store_windows::<_, i64>("per-window", &key).unwrap(), [(0, 2), (10, 1)]);
    let changes = driver.output_topic::<String, i64>("sums-changelog").read_key_values().unwrap();
    assert_eq!(changes, [(key.clone(), 1), (key.clone(), 3), (key.clone(), 6)]);
    assert!(matches!(driver.store_value::<_, i64>("sum", &key), Err(TestDriverError::UnknownStore(_))));
}

#[test]
fn errors_name_the_position_of_the_record() {
    #[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
    struct Order {
        total: u32,
    }
    let builder = StreamsBuilder::new();
    builder.stream::<String, Json<Order>>("orders").map_values(|order| i64::from(order.total)).to("totals");
    let driver = TopologyTestDriver::new(builder.build().unwrap()).unwrap();
    let input = driver.input_topic::<Option<String>, Option<Vec<u8>>>("orders");
    let record = |key: Option<&str>, value: &str| TestRecord {
        key: key.map(str::to_owned),
        value: Some(value.as_bytes().to_vec()),
        timestamp: 0,
        headers: Headers::new(),
    };
    input.pipe_record(&record(Some("a"), r#"{"total":3}"#)).unwrap();
    let error = input.pipe_record(&record(Some("a"), r#"{"sum":3}"#)).unwrap_err().to_string();
    assert!(
        error.starts_with("the value of the record at orders-0@1 can't be read") && error.contains("`total`"),
        "{error}"
    );
    let error = input.pipe_record(&record(None, r#"{"total":3}"#)).unwrap_err().to_string();
    assert!(error.contains("the key") && error.contains("`Option`"), "{error}");
    assert!(matches!(driver.input_topic::<String, i64>("x").pipe("a", 1, 0), Err(TestDriverError::UnknownTopic(_))));
}

#[test]
fn build_reports_topology_errors() {
    let builder = StreamsBuilder::new();
    let grouped = builder.stream::<String, i64>("in").group_by_key();
    grouped.count("same");
    grouped.count("same");
    assert_eq!(builder.build().unwrap_err(), TopologyError::DuplicateName { name: "same".to_owned() });

    let builder = StreamsBuilder::new();
    builder.stream::<String, i64>("in").group_by_key().count("per customer");
    assert!(builder.build().unwrap_err().to_string().contains("`per customer`"));

    let builder = StreamsBuilder::new();
    builder.stream::<String, i64>("in").to("out");
    builder.table::<String, i64>("in", "rows");
    assert_eq!(builder.build().unwrap_err(), TopologyError::TopicReadTwice { topic: "in".to_owned() });
}

#[test]
fn lists_numbered_names_and_renders_diagrams() {
    let builder = StreamsBuilder::new();
    let words = builder.stream::<String, String>("in");
    words.named("words").group_by(|_, word| word.clone()).count("counts").to_stream().to("out");
    words.group_by_key().count(Materialized::default());
    let topology = builder.build().unwrap();
    assert_eq!(topology.numbered_names(), ["KSTREAM-AGGREGATE-STATE-STORE-0000000008"]);
    let picture = topology.mermaid();
    assert!(picture.starts_with("flowchart TD\n  subgraph s0 [\"sub-topology 0\"]\n"), "{picture}");
    assert!(picture.contains("topic_words_2d_repartition>\"words-repartition\"]"), "{picture}");
}

#[test]
fn a_pattern_of_topics_is_one_stream() {
    let builder = StreamsBuilder::new();
    builder.stream::<String, i64>(levada_streams::Consumed::pattern("shop-.*")).to("all");
    let driver = TopologyTestDriver::new(builder.build().unwrap()).unwrap();
    for (topic, value) in [("shop-a", 1), ("shop-b", 2)] {
        driver.input_topic::<String, i64>(topic).pipe("k", value, 0).unwrap();
    }
    assert_eq!(driver.output_topic::<String, i64>("all").read_all().unwrap().len(), 2);
}
