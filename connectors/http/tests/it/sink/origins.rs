//! `preset=table`: an index takes the records of one source.

use super::world::*;
use crate::server::{Reply, Server};
use levada_connector_api::{
    Schema, SchemaType, SinkRecord, TopicPartition, Value,
    testkit::{GroupOffsets, SinkRun, record},
};
use levada_connector_support::table::owner_headers;
use std::sync::Arc;

fn start(url: &str, more: &[(&str, &str)], group: &GroupOffsets) -> SinkRun {
    let keys = [&[("preset", "table"), ("name", "index")], more].concat();
    let partition = TopicPartition { topic: "t".into(), partition: 0 };
    SinkRun::start(&mut *connector(CONFLUENT), config(CONFLUENT, url, &keys), &[partition], group).unwrap()
}

fn of_connector(name: &str) -> SinkRecord {
    SinkRecord { headers: owner_headers(name), ..record("t", 0, 0, Value::string(name)) }
}

fn of_table(name: &str) -> SinkRecord {
    let schema = Schema::new(SchemaType::String).named(format!("{name}.Key"));
    SinkRecord { key_schema: Some(Arc::new(schema)), key: Value::string("1"), ..record("t", 0, 0, Value::string(name)) }
}

/// A transform has renamed its topic.
fn of_topic(name: &str) -> SinkRecord {
    SinkRecord { original_topic: Some(name.into()), ..record("t", 0, 0, Value::string(name)) }
}

#[test]
fn a_second_source_of_an_index_stops_the_sink_until_it_is_skipped_or_merged() {
    for of in [of_connector, of_table, of_topic] {
        let server = Server::start(|_, _| Reply::new(200, "ok"));
        let url = format!("{}/${{topic}}", server.url);
        let records = [of("a"), of("b"), of("a")];
        let group = GroupOffsets::new();

        let error = put(&mut start(&url, &[], &group), &records).unwrap_err().to_string();
        assert!(error.contains("sources.skipped=b"), "{error}");
        assert_eq!(server.bodies(), ["a"]);

        put(&mut start(&url, &[("sources.skipped", "b")], &group), &records).unwrap();
        assert_eq!(server.bodies()[1..], ["a", "a"]);

        put(&mut start(&url, &[("sources.merged", "b")], &group), &records).unwrap();
        assert_eq!(server.bodies()[3..], ["a", "b", "a"]);
    }
}

#[test]
fn the_source_of_an_index_is_known_after_a_restart() {
    let server = Server::start(|_, _| Reply::new(200, "ok"));
    let mut group = GroupOffsets::new();
    let mut run = start(&server.url, &[], &group);
    put(&mut run, &[of_connector("a")]).unwrap();
    run.commit(&mut group).unwrap();

    let error = put(&mut start(&server.url, &[], &group), &[of_connector("b")]).unwrap_err().to_string();
    assert!(error.contains("has the documents of a"), "{error}");

    put(&mut start(&server.url, &[("sources.skipped", "a")], &group), &[of_connector("b")]).unwrap();
    assert_eq!(server.bodies(), ["a", "b"]);
}

#[test]
fn each_topic_in_the_url_has_its_own_source() {
    let server = Server::start(|_, _| Reply::new(200, "ok"));
    let mut run = start(&format!("{}/${{topic}}", server.url), &[], &GroupOffsets::new());

    put(&mut run, &[of_connector("a"), SinkRecord { topic: "other".into(), ..of_connector("b") }]).unwrap();
    assert_eq!(server.bodies(), ["a", "b"]);
}
