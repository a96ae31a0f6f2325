//! What tests of the sink share.

use crate::server::Server;
use levada_connector_api::{
    Config, ConnectorError, ErrorKind, Result, SinkConnector, SinkRecord, TopicPartition, Value,
    testkit::{GroupOffsets, SinkRun, record},
};
use std::time::{Duration, Instant};

/// Confluent's class.
pub(crate) const CONFLUENT: &str = "io.confluent.connect.http.HttpSinkConnector";
/// Aiven's class.
pub(crate) const AIVEN: &str = "io.aiven.kafka.connect.http.HttpSinkConnector";

/// A new connector of a class.
pub(crate) fn connector(class: &str) -> Box<dyn SinkConnector> {
    let mut sinks = levada_connector_http::sinks().into_iter().map(|new| new());
    sinks.find(|sink| sink.info().class == class).unwrap()
}

/// The smallest configuration that sends to `url`, and more keys.
pub(crate) fn config(class: &str, url: &str, more: &[(&str, &str)]) -> Config {
    let mut config: Config = match class {
        AIVEN => [("http.url", url), ("http.authorization.type", "none"), ("retry.backoff.ms", "10")]
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .into(),
        _ => [("http.api.url", url), ("retry.backoff.ms", "10")]
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .into(),
    };
    config.extend(more.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())));
    config
}

/// A started task that owns partition 0 of topic `t`.
pub(crate) fn run(class: &str, url: &str, more: &[(&str, &str)]) -> Result<SinkRun> {
    let partition = TopicPartition { topic: "t".into(), partition: 0 };
    SinkRun::start(&mut *connector(class), config(class, url, more), &[partition], &GroupOffsets::new())
}

/// Like [`run`], with the URL of `server`.
pub(crate) fn run_to(class: &str, server: &Server, more: &[(&str, &str)]) -> SinkRun {
    run(class, &server.url, more).unwrap_or_else(|error| panic!("{error}"))
}

/// Records of topic `t` with these texts, from offset 0.
pub(crate) fn texts<'a>(values: impl IntoIterator<Item = &'a str>) -> Vec<SinkRecord> {
    values.into_iter().enumerate().map(|(offset, text)| record("t", 0, offset as i64, Value::string(text))).collect()
}

/// Puts as the runtime does: again while the error is retriable.
pub(crate) fn put(run: &mut SinkRun, records: &[SinkRecord]) -> Result<(), ConnectorError> {
    let since = Instant::now();
    loop {
        match run.put(records) {
            Err(error) if error.kind == ErrorKind::Retriable => {
                assert!(since.elapsed() < Duration::from_secs(60), "no end: {error}");
                std::thread::sleep(Duration::from_millis(5));
            }
            other => return other,
        }
    }
}
