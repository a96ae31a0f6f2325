//! Error handlers and the dead letter queue.

use super::ms;
use levada_streams::{
    BoxError, Consumed, JoinWindows, OnError, Processor, ProcessorContext, PunctuationType, Record, Serde, SerdeError,
    StreamsBuilder, StreamsConfig, Timer, Topology, TopologyTestDriver,
};

pub(super) fn with_dead_letters(topology: Topology) -> TopologyTestDriver {
    let config = StreamsConfig::new("app", "unused:1").set("errors.dead.letter.queue.topic.name", "dead");
    TopologyTestDriver::with_config(topology, &config).unwrap()
}

/// Value and reason of each dead letter record.
pub(super) fn dead_letters(driver: &TopologyTestDriver) -> Vec<(Option<String>, String)> {
    let records = driver.output_topic::<Option<String>, Option<String>>("dead").read_all().unwrap();
    assert!(records.iter().all(|record| record.timestamp >= 0));
    let reason = |bytes: Option<&[u8]>| String::decode(bytes.unwrap()).unwrap();
    records
        .into_iter()
        .map(|record| (record.value, reason(record.headers.last("__streams.errors.exception"))))
        .collect()
}

/// A string whose decoder panics on `decoder`.
#[derive(Clone)]
struct Fragile(String);

impl Serde for Fragile {
    fn encode(&self, out: &mut Vec<u8>) -> Result<(), SerdeError> {
        self.0.encode(out)
    }

    fn decode(bytes: &[u8]) -> Result<Self, SerdeError> {
        assert!(bytes != b"decoder", "in the decoder");
        String::decode(bytes).map(Self)
    }
}

fn fragile() -> Topology {
    let builder = StreamsBuilder::new();
    let input = Consumed::topic("in").with_timestamps(|record| match record.value::<String>().as_deref() {
        Some("extractor") => panic!("in the extractor"),
        _ => record.timestamp(),
    });
    builder.stream::<String, Fragile>(input).peek(|_, value| assert!(value.0 != "closure", "in the closure")).to("out");
    builder.build().unwrap()
}

const BAD: [(&str, i64, &str); 4] = [
    ("negative", -5, "the timestamp -5"),
    ("extractor", 1, "in the extractor"),
    ("decoder", 1, "in the decoder"),
    ("closure", 1, "in the closure"),
];

#[test]
fn panics_and_negative_timestamps_go_to_the_dead_letter_queue() {
    let driver = with_dead_letters(fragile());
    let input = driver.input_topic::<String, String>("in");
    for (value, time, reason) in BAD {
        input.pipe("k", value, time).unwrap();
        let dead = dead_letters(&driver);
        assert!(matches!(&dead[..], [(Some(found), why)] if found == value && why.contains(reason)), "{dead:?}");
    }
    input.pipe("k", "good", 2).unwrap();
    assert_eq!(driver.output_topic::<String, String>("out").read_key_values().unwrap(), [("k".into(), "good".into())]);
    assert_eq!(driver.dropped_records(), 4);
}

#[test]
fn by_default_they_fail_with_the_position_of_the_record() {
    for (value, time, reason) in BAD {
        let driver = TopologyTestDriver::new(fragile()).unwrap();
        let error = driver.input_topic::<String, String>("in").pipe("k", value, time).unwrap_err().to_string();
        assert!(error.contains(reason) && error.contains("in-0@0"), "{error}");
    }
}

#[test]
fn a_custom_handler_decides_once_for_each_failure() {
    let (called, calls) = std::sync::mpsc::channel();
    let config = StreamsConfig::new("app", "unused:1").with_error_handler(move |error| {
        called.send(()).unwrap();
        if error.to_string().contains("in the closure") { OnError::Fail } else { OnError::Continue }
    });
    let driver = TopologyTestDriver::with_config(fragile(), &config).unwrap();
    let results = BAD.map(|(value, time, _)| driver.input_topic::<String, String>("in").pipe("k", value, time).is_ok());
    assert_eq!((results, calls.try_iter().count()), ([true, true, true, false], 4));
}

#[test]
fn a_panic_for_one_buffered_record_does_not_lose_the_others() {
    let builder = StreamsBuilder::new();
    let joiner = |left: &String, _: Option<&String>| if left == "bad" { panic!("in the joiner") } else { left.clone() };
    let windows = JoinWindows::of_time_difference_with_no_grace(ms(10));
    builder
        .stream::<String, String>("in")
        .left_join(&builder.stream::<String, String>("other"), joiner, windows)
        .to("out");
    let driver = with_dead_letters(builder.build().unwrap());
    for (value, time) in [("bad", 1), ("good", 2), ("later", 100)] {
        driver.input_topic::<String, String>("in").pipe("k", value, time).unwrap();
    }
    assert_eq!(driver.output_topic::<String, String>("out").read_key_values().unwrap(), [("k".into(), "good".into())]);
    assert_eq!(dead_letters(&driver).len(), 1);
}

#[test]
fn a_panic_in_a_session_aggregator_keeps_the_session() {
    let builder = StreamsBuilder::new();
    let windows = levada_streams::SessionWindows::of_inactivity_gap_with_no_grace(ms(10));
    let append = |_: &String, value: &String, all: String| {
        if value == "bad" { panic!("in the aggregator") } else { all + value }
    };
    let sessions = builder.stream::<String, String>("in").group_by_key().windowed_by_session(windows);
    let joined = sessions.aggregate(String::new, append, |_, left, right| left + &right, "sessions");
    joined.to_stream().map(|key, all| (key.key.clone(), all.clone())).to("out");
    let driver = with_dead_letters(builder.build().unwrap());
    for (value, time) in [("a", 1), ("bad", 2), ("b", 3)] {
        driver.input_topic::<String, String>("in").pipe("k", value, time).unwrap();
    }
    let last = driver.output_topic::<String, Option<String>>("out").read_key_values().unwrap().pop();
    assert_eq!(last, Some(("k".into(), Some("ab".into()))));
}

struct FailingTimer;

impl Processor<String, String, String, String> for FailingTimer {
    fn init(&mut self, ctx: ProcessorContext<'_, String, String>) -> Result<(), BoxError> {
        ctx.schedule(ms(10), PunctuationType::WallClockTime);
        Ok(())
    }

    fn process(
        &mut self,
        _: ProcessorContext<'_, String, String>,
        _: Record<'_, String, String>,
    ) -> Result<(), BoxError> {
        Ok(())
    }

    fn punctuate(&mut self, _: ProcessorContext<'_, String, String>, _: Timer, _: i64) -> Result<(), BoxError> {
        panic!("in the timer")
    }
}

#[test]
fn a_failing_timer_gives_a_dead_letter_record_without_a_value() {
    let builder = StreamsBuilder::new();
    builder.stream::<String, String>("in").process(|| FailingTimer, &[]);
    let driver = with_dead_letters(builder.build().unwrap());
    driver.advance_wall_clock_time(ms(10)).unwrap();
    driver.input_topic::<String, String>("in").pipe("k", "good", 0).unwrap();
    let dead = dead_letters(&driver);
    assert!(matches!(&dead[..], [(None, why)] if why.contains("in the timer")), "{dead:?}");
}
