//! Stream time behind a repartition topic: results equal those of one partition in timestamp order.

use super::{World, wait_until};
use levada_client::{Producer, ProducerOptions, ProducerRecord};
use levada_streams::{
    BufferConfig, EmitStrategy, JoinWindows, KStream, KTable, KafkaStreams, Pattern, Serde, SessionWindows,
    SlidingWindows, StreamsBuilder, StreamsConfig, Suppressed, TimeWindows, Topology, TopologyTestDriver, Window,
    Windowed,
};
use std::time::Duration;

/// Partition, timestamp and value.
type Event = (i32, i64, String);

const START: i64 = 1_700_000_040_000;

fn seconds(n: u64) -> Duration {
    Duration::from_secs(n)
}

fn write(world: &World, events: impl IntoIterator<Item = Event>) {
    world.runtime.block_on(async {
        let mut producer = Producer::new(world.transport.clone(), ProducerOptions::default()).await.unwrap();
        for (partition, time, value) in events {
            let (partition, timestamp, value) = (Some(partition), Some(time), Some(value.as_bytes()));
            producer.send(ProducerRecord { topic: "events", partition, timestamp, value, key: None }).await.unwrap();
        }
        producer.finish().await.unwrap();
    });
}

fn world() -> World {
    let world = World::start();
    world.create("events", 4);
    world.create("results", 1);
    world.create("late", 1);
    world
}

fn config(world: &World, state: &str) -> StreamsConfig {
    let config = world.config(&world.states.path().join(state)).set("commit.interval.ms", 3_600_000);
    config.set("watermark.interval.ms", 50).set("watermark.idle.ms", 200).set("max.poll.records", 50)
}

fn values(world: &World, topic: &str) -> Vec<String> {
    let mut values: Vec<_> =
        world.records(topic).into_iter().map(|record| String::decode(&record.value.unwrap()).unwrap()).collect();
    values.sort();
    values
}

fn show<W: Window>(kind: &'static str, table: &KTable<Windowed<String, W>, i64>) {
    table.to_stream().map(move |key, count| (None::<String>, format!("{kind} {key} {count:?}"))).to("results");
}

fn keyed(builder: &StreamsBuilder) -> KStream<String, String> {
    let events = builder.stream::<Option<String>, String>("events").late_records_to("late");
    events.select_key(|_, value| value[..1].to_owned()).repartition("keyed")
}

/// Every operator that depends on stream time, downstream of one or two repartition topics.
fn everything() -> Topology {
    let (builder, on_close) = (StreamsBuilder::new(), EmitStrategy::OnWindowClose);
    let keyed = keyed(&builder);
    let (grouped, minute) = (keyed.group_by_key(), TimeWindows::of_size_with_no_grace(seconds(60)));
    let closed = || Suppressed::until_window_closes(BufferConfig::unbounded());
    show("tumbling", &grouped.windowed_by(minute).emit_strategy(on_close).count("tumbling"));
    let sliding = grouped.windowed_by_sliding(SlidingWindows::of_time_difference_with_no_grace(seconds(20)));
    show("sliding", &sliding.emit_strategy(on_close).count("sliding"));
    let sessions = grouped.windowed_by_session(SessionWindows::of_inactivity_gap_with_no_grace(seconds(9)));
    show("session", &sessions.emit_strategy(on_close).count("sessions"));
    let again = keyed.named("again").group_by(|_, value| value[value.len() - 1..].to_owned());
    show("twice", &again.windowed_by(minute).count("twice").named("twice-closed").suppress(closed()));
    let (left, right) = (keyed.filter(|_, value| value.ends_with('1')), keyed.filter(|_, value| value.ends_with('2')));
    let windows = JoinWindows::of_time_difference_and_grace(seconds(25), seconds(1));
    left.named("pairs").outer_join(&right, |left, right| format!("join {left:?} {right:?}"), windows).to("results");
    let ends_with = |digits: [char; 3]| move |value: &String, _: &_| value.ends_with(digits);
    let lonely =
        Pattern::begin("first", ends_with(['1', '4', '7'])).not_followed_by("second", ends_with(['2', '5', '8']));
    keyed
        .detect(lonely.within(seconds(10)), "patterns", |_, found| format!("pattern {:?}", found.first("first")))
        .to("results");
    builder.build().unwrap()
}

/// Twenty minutes of events in three of the four partitions, and a much later one that closes all windows.
fn events() -> Vec<Event> {
    let event =
        |n: i64| ((n % 3) as i32, START + n * 3_000, format!("{}{n}", ["a", "b", "c"][(n * n / 7 % 3) as usize]));
    (0..400).map(event).chain([(0, START + 9_000_000, "z2".to_owned())]).collect()
}

fn in_order(topology: Topology, events: &[Event]) -> Vec<String> {
    let driver = TopologyTestDriver::new(topology).unwrap();
    for (_, time, value) in events {
        driver.input_topic::<Option<String>, String>("events").pipe(None::<String>, value.clone(), *time).unwrap();
    }
    let results = driver.output_topic::<Option<String>, String>("results").read_key_values().unwrap();
    let mut results: Vec<_> = results.into_iter().map(|(_, value)| value).collect();
    results.sort();
    results
}

#[test]
fn a_replay_with_a_quiet_partition_and_a_restart_gives_the_results_of_ordered_input() {
    let (world, events) = (world(), events());
    let wanted = in_order(everything(), &events);
    // The second instance has only the changelogs.
    for (state, events) in [("one", &events[..200]), ("two", &events[200..])] {
        write(&world, events.to_vec());
        let streams = KafkaStreams::start(everything(), config(&world, state)).unwrap();
        let enough = if state == "one" { 1 } else { wanted.len() };
        wait_until("the windows have closed", || {
            values(&world, "results").len() >= enough || !values(&world, "late").is_empty()
        });
        streams.close().unwrap();
    }
    assert_eq!(values(&world, "late"), [""; 0]);
    assert_eq!(values(&world, "results"), wanted);
}

fn per_minute() -> Topology {
    let builder = StreamsBuilder::new();
    let windowed = keyed(&builder).group_by_key().windowed_by(TimeWindows::of_size_with_no_grace(seconds(60)));
    show("count", &windowed.emit_strategy(EmitStrategy::OnWindowClose).count("counts"));
    builder.build().unwrap()
}

/// Partition 1 is behind partition 0, which has one late record.
fn skewed() -> Vec<Event> {
    [(0, 1_000, "a1"), (0, 200_000, "a2"), (0, 2_000, "a-late"), (1, 3_000, "a3")]
        .map(|(partition, time, value)| (partition, time, value.to_owned()))
        .to_vec()
}

#[test]
fn a_record_is_late_by_its_own_partition_whatever_the_others_do() {
    let world = world();
    write(&world, skewed());
    let streams = KafkaStreams::start(per_minute(), config(&world, "one")).unwrap();
    wait_until("the window has closed", || !values(&world, "results").is_empty() && !values(&world, "late").is_empty());
    assert_eq!(values(&world, "results"), ["count [a@0/60000] Some(2)"]);
    assert_eq!(values(&world, "late"), ["a-late"]);
    assert!(world.records("late")[0].headers.is_empty());
    let has =
        |name: &str, value: &str| streams.metrics().lines().any(|line| line.starts_with(name) && line.ends_with(value));
    wait_until("the metrics show it", || {
        has("levada_streams_late_records_total{", " 1") && has("levada_streams_watermark_ms{", " 200000")
    });
    streams.close().unwrap();
}

#[test]
fn watermarks_can_be_turned_off_and_on_again_over_existing_state() {
    let (world, events) = (world(), skewed());
    write(&world, events[..2].to_vec());
    // With watermarks the window would stay open: the other partitions never count as idle.
    let off = config(&world, "one").set("watermark.enabled", false).set("watermark.idle.ms", 3_600_000);
    let streams = KafkaStreams::start(per_minute(), off).unwrap();
    wait_until("the first window has closed", || !values(&world, "results").is_empty());
    streams.close().unwrap();

    write(&world, [events[3].clone(), (2, 900_000, "b".to_owned()), (3, 201_000, "a4".to_owned())]);
    let streams = KafkaStreams::start(per_minute(), config(&world, "one")).unwrap();
    wait_until("the second window has closed", || values(&world, "results").len() >= 2);
    streams.close().unwrap();
    assert_eq!(values(&world, "results"), ["count [a@0/60000] Some(1)", "count [a@180000/240000] Some(2)"]);
    assert_eq!(values(&world, "late"), ["a3"]);
}
