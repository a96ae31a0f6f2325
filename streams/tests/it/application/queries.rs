//! Queries across instances, metrics, and the settings of producers and topics.

use super::{DEADLINE, World, wait_until, word_count};
use levada_client::Admin;
use levada_streams::{KafkaStreams, State};

#[test]
fn each_instance_knows_which_one_has_a_key() {
    let world = World::start();
    world.create("lines", 2);
    world.create("word-counts", 1);
    let servers = ["one:1", "two:2"];
    let run = |server: &str, state: &str, threads| {
        let config = world.config(&world.states.path().join(state)).set("heartbeat.interval.ms", 200);
        KafkaStreams::start(word_count(), config.set("application.server", server).set("num.stream.threads", threads))
            .unwrap()
    };
    // Four threads for four tasks.
    let instances = [run(servers[0], "one", 2), run(servers[1], "two", 2)];
    world.write("lines", &["a b c d e f g h"]);
    wait_until("the instance that each one names has the key, and no other", || {
        "abcdefgh".chars().map(String::from).all(|key| {
            let has =
                |at: usize| instances[at].store_value::<String, i64>("counts", &key).is_ok_and(|count| count.is_some());
            let owner = (has(0) != has(1)).then(|| servers[usize::from(has(1))].to_owned());
            let names = |one: &KafkaStreams| {
                one.key_server("counts", &key).unwrap() == owner
                    && one.store_servers("counts").unwrap().iter().any(|server| Some(server) == owner.as_ref())
            };
            instances.iter().all(names)
        })
    });
}

#[test]
fn an_instance_is_queried_while_another_thread_waits_for_a_signal() {
    let world = World::start();
    world.create("lines", 2);
    world.create("word-counts", 1);
    let file = "compression.type=lz4\ntopic.max.message.bytes=2000000";
    let streams = KafkaStreams::start(word_count(), world.config(world.states.path()).set_properties(file)).unwrap();
    let streams = std::sync::Arc::new(streams);
    let waiter = streams.clone();
    let waiter = levada_env::thread::spawn("waiter", move || waiter.wait_for_signal()).unwrap();
    world.write("lines", &["b ab a", "ba c aa"]);
    let keys = |rows: Vec<(String, i64)>| rows.into_iter().map(|(key, _)| key).collect::<Vec<_>>().join(" ");
    wait_until("scans find the words", || {
        keys(streams.store_rows("counts").unwrap()) == "a aa ab b ba c"
            && keys(streams.store_range("counts", &"aa".to_owned(), &"b".to_owned()).unwrap()) == "aa ab b"
            && keys(streams.store_prefix("counts", "b").unwrap()) == "b ba"
    });
    let no_lag = r#"levada_streams_lag_records{application="words",topic="lines",partition="1"} 0"#;
    wait_until("there is no lag", || streams.metrics().contains(no_lag));
    let admin = Admin::new(world.transport.clone(), DEADLINE);
    for topic in ["words-counts-changelog", "words-words-repartition"] {
        let configs =
            format!("{:?}", world.runtime.block_on(admin.topic_configs(topic, &["max.message.bytes"])).unwrap());
        assert!(configs.contains("2000000"), "{configs}");
    }
    streams.stop();
    waiter.join().unwrap().unwrap();
    assert_eq!(streams.state(), State::NotRunning);
}
