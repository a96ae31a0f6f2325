//! Patterns: event-time order, timeouts, bursts.

use super::errors::{dead_letters, with_dead_letters};
use super::ms;
use levada_streams::{Match, Pattern, StreamsBuilder, Topology, TopologyTestDriver};

fn is(wanted: &'static str) -> impl Fn(&String, &Match<String>) -> bool + Send + Sync + 'static {
    move |value, _| value.starts_with(wanted)
}

fn topology(pattern: Pattern<String>) -> Topology {
    let builder = StreamsBuilder::new();
    let show = |key: &String, found: &Match<String>| {
        format!("{key}:{}", found.values().map(|value| &value[..1]).collect::<String>())
    };
    let input = builder.stream::<String, String>("in").late_records_to("late");
    let (matches, timeouts) = input.detect_with_timeouts(pattern, "partial", show, show);
    matches.to("out");
    timeouts.to("timeouts");
    builder.build().unwrap()
}

fn pipe(driver: &TopologyTestDriver, records: &[(&str, &str, i64)]) {
    for (key, value, time) in records {
        driver.input_topic::<String, String>("in").pipe(*key, *value, *time).unwrap();
    }
}

fn read(driver: &TopologyTestDriver, topic: &str) -> Vec<String> {
    driver.output_topic::<String, String>(topic).read_all().unwrap().into_iter().map(|record| record.value).collect()
}

fn unpaid() -> Pattern<String> {
    Pattern::begin("order", is("order")).not_followed_by("payment", is("payment")).within(ms(100))
}

#[test]
fn records_within_the_grace_period_are_matched_in_timestamp_order() {
    let driver = TopologyTestDriver::new(topology(unpaid().with_grace(ms(50)))).unwrap();
    pipe(&driver, &[("paid", "payment", 20), ("paid", "order", 10), ("unpaid", "order", 15), ("slow", "order", 30)]);
    pipe(&driver, &[("other", "x", 160), ("slow", "payment", 125), ("late", "order", 109), ("other", "x", 1_000)]);
    assert_eq!(read(&driver, "out"), ["unpaid:o"]);
    assert_eq!(read(&driver, "late"), ["order"]);
}

#[test]
fn without_a_grace_period_an_order_after_its_payment_raises_no_alert() {
    let driver = TopologyTestDriver::new(topology(unpaid())).unwrap();
    pipe(&driver, &[("paid", "payment", 20), ("paid", "order", 10), ("unpaid", "order", 15), ("other", "x", 1_000)]);
    assert_eq!(read(&driver, "out"), ["unpaid:o"]);
    assert_eq!(read(&driver, "late"), ["order"]);
}

#[test]
fn partial_matches_time_out_and_leave_no_state() {
    let pattern = Pattern::begin("order", is("order")).followed_by("payment", is("payment")).within(ms(100));
    let driver = TopologyTestDriver::new(topology(pattern)).unwrap();
    pipe(&driver, &[("a", "order", 0), ("b", "order", 5), ("a", "payment", 100), ("c", "x", 105)]);
    assert_eq!([read(&driver, "out"), read(&driver, "timeouts")], [vec!["a:op"], vec![]]);
    pipe(&driver, &[("c", "x", 106)]);
    let timeout = driver.output_topic::<String, String>("timeouts").read().unwrap().unwrap();
    assert_eq!((&*timeout.value, timeout.timestamp), ("b:o", 105));
    let changes = driver.output_topic::<Vec<u8>, Option<Vec<u8>>>("partial-changelog").read_key_values().unwrap();
    let rows: std::collections::BTreeMap<_, _> = changes.into_iter().collect();
    assert!(rows.values().all(Option::is_none), "{rows:?}");
}

#[test]
fn a_burst_on_one_key_stores_each_record_once() {
    let pattern = Pattern::begin("a", is("a")).one_or_more().followed_by("b", is("b"));
    let driver = TopologyTestDriver::new(topology(pattern)).unwrap();
    let value = "a".repeat(200);
    pipe(&driver, &vec![("k", &*value, 1); 300]);
    pipe(&driver, &[("k", "b", 2)]);
    assert_eq!(read(&driver, "out"), [format!("k:{}b", "a".repeat(300))]);
    let changes = driver.output_topic::<Vec<u8>, Option<Vec<u8>>>("partial-changelog").read_key_values().unwrap();
    let sizes = || changes.iter().filter_map(|(_, value)| value.as_ref());
    assert!(sizes().all(|row| row.len() < 20_000));
    assert_eq!(sizes().filter(|row| row.ends_with(value.as_bytes())).count(), 300);
}

#[test]
fn a_waiting_record_that_fails_is_the_dead_letter_record() {
    let second =
        |value: &String, _: &Match<String>| if value == "bad" { panic!("in the condition") } else { value == "b" };
    let driver = with_dead_letters(topology(Pattern::begin("a", is("a")).followed_by("b", second).with_grace(ms(10))));
    pipe(&driver, &[("k", "a", 1), ("k", "bad", 2), ("k", "b", 3), ("k", "x", 100)]);
    assert_eq!(read(&driver, "out"), ["k:ab"]);
    assert_eq!(dead_letters(&driver).into_iter().map(|(value, _)| value).collect::<Vec<_>>(), [Some("bad".to_owned())]);
}

#[test]
fn skip_to_next_finds_a_match_for_each_record_of_a_long_run() {
    let pattern = Pattern::begin("a", is("a")).one_or_more().followed_by("b", is("b"));
    let driver =
        TopologyTestDriver::new(topology(pattern.after_match(levada_streams::AfterMatch::SkipToNext))).unwrap();
    let run: Vec<_> = (0..100).map(|time| ("k", "a", time)).chain([("k", "b", 100)]).collect();
    pipe(&driver, &run);
    assert_eq!(read(&driver, "out").len(), 100);
}
