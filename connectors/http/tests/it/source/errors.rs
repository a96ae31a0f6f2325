//! Busy, slow, unavailable and misbehaving servers, and the formats of values.

use super::world::*;
use crate::server::{Reply, Server};
use levada_connector_api::{ErrorKind, Value, testkit::Offsets};
use std::{
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};

#[test]
fn waits_as_long_as_a_busy_server_requests() {
    let server = Server::start(|_, before| match before {
        0 => Reply::new(429, "").header("retry-after", 1),
        1 => Reply::new(500, ""),
        2 => Reply::new(200, "1").header("x-ratelimit-remaining", 0).header("x-ratelimit-reset", 1),
        _ => Reply::new(200, "2"),
    });
    let mut run = run(OWN, &server.url, &[], &Offsets::default()).unwrap();
    let since = Instant::now();
    assert_eq!(run.take_texts(1), ["1"]);
    assert!(since.elapsed() >= Duration::from_millis(950), "{:?}", since.elapsed());
    assert_eq!(run.take_texts(1), ["2"]);
    assert!(since.elapsed() >= Duration::from_millis(1900), "{:?}", since.elapsed());
}

#[test]
fn failures_end_the_task_only_if_configured() {
    let server = Server::start(|_, _| Reply::new(503, "down"));
    let mut tries = run(OWN, &server.url, &[("max.retries", "2")], &Offsets::default()).unwrap();
    let error = tries.take_error();
    assert!(error.to_string().contains("responds with 503 Service Unavailable: down; tried 3 times"), "{error}");
    assert!(error.source.is_some(), "the restart policy starts it again");
    let server = Server::start(|_, before| Reply::new(if before < 3 { 404 } else { 200 }, "7"));
    let error = run(OWN, &server.url, &[], &Offsets::default()).unwrap().take_error();
    assert!(error.kind == ErrorKind::Config && error.to_string().contains("404 Not Found"), "{error}");
    let mut ignores = run(OWN, &server.url, &[("behavior.on.error", "ignore")], &Offsets::default()).unwrap();
    assert_eq!(ignores.take_texts(1), ["7"]);
}

#[test]
fn an_expired_page_is_reported_with_the_fix() {
    let server = Server::start(|received, _| match received.path.as_str() {
        "/" => Reply::new(200, r#"{"next":"old"}"#),
        _ => Reply::new(410, "expired"),
    });
    let more = [("pagination.mode", "cursor"), ("pagination.pointer", "/next")];
    let mut run = run(OWN, &server.url, &more, &Offsets::default()).unwrap();
    let error = run.take_error();
    assert!(
        error.to_string().contains("410 Gone: expired") && error.to_string().contains("DELETE its offsets"),
        "{error}"
    );
}

#[test]
fn a_slow_response_does_not_block_poll() {
    let released = Arc::new(OnceLock::new());
    let awaited = Arc::clone(&released);
    let server = Server::start(move |_, _| {
        awaited.wait();
        Reply::new(200, "1")
    });
    let mut run = run(OWN, &server.url, &[], &Offsets::default()).unwrap();

    // The server responds only after a poll has returned during the request.
    while server.received().is_empty() {
        assert!(run.poll().unwrap().is_empty());
    }
    assert!(run.poll().unwrap().is_empty());

    released.set(()).unwrap();
    assert_eq!(run.take_texts(1), ["1"]);
    assert_eq!(server.received().len(), 1, "the request was not begun anew");
}

#[test]
fn reports_responses_without_readable_records() {
    for (reply, more, text) in [
        (Reply::new(200, "<html>"), &[][..], "it is not valid JSON"),
        (Reply::new(200, "[1,2,3]"), &[("response.max.bytes", "5")], "more than 5 bytes; set response.max.bytes"),
        (Reply::new(200, vec![b'"', 0xff, b'"']), &[], "not valid text in UTF-8"),
        (Reply::new(200, r#"{"t":"soon"}"#), &[("record.timestamp.pointer", "/t")], "neither milliseconds"),
    ] {
        let server = Server::start(move |_, _| reply.clone());
        let error = run(OWN, &server.url, more, &Offsets::default()).unwrap().take_error();
        assert!(error.to_string().contains(text), "{error}");
    }
}

#[test]
fn the_converter_selects_string_or_structured_values() {
    let body = r#"{"id": 7, "big": 12345678901234567890123, "at": "2024-02-29T12:00:00Z", "in": {"x": [1.50, null]}}"#;
    let server = Server::start(move |_, _| Reply::new(200, body));
    let more = [("record.key.pointer", "/id"), ("record.timestamp.pointer", "/at")];
    let records = run(OWN, &server.url, &more, &Offsets::default()).unwrap().take(1).unwrap();
    assert_eq!(texts(&records), [("7".to_owned(), body.to_owned())], "no digit is lost");
    assert_eq!(records[0].timestamp, Some(1_709_208_000_000));
    let more = [("value.converter", "org.apache.kafka.connect.json.JsonConverter"), ("record.value.pointer", "/in")];
    let records = run(OWN, &server.url, &more, &Offsets::default()).unwrap().take(1).unwrap();
    let expected = Value::Map(vec![(Value::string("x"), Value::Array(vec![Value::Float64(1.5), Value::Null]))]);
    assert_eq!(records[0].value, expected);
    // In another encoding, by lines, and as text.
    let latin = Reply::new(200, vec![b'"', 0xe9, b'"']).header("content-type", "application/json; charset=ISO-8859-1");
    let server = Server::start(move |_, _| latin.clone());
    assert_eq!(run(OWN, &server.url, &[], &Offsets::default()).unwrap().take_texts(1), ["\"é\""]);
    let server = Server::start(|_, before| Reply::new(200, if before == 0 { "{\"a\":1}\n\n2\n" } else { "" }));
    let mut lines = run(OWN, &server.url, &[("response.format", "json-lines")], &Offsets::default()).unwrap();
    assert_eq!(lines.take_texts(2), ["{\"a\":1}", "2"]);
}

#[test]
fn requests_obey_the_rate_limit() {
    let server = Server::start(|_, before| Reply::new(200, if before < 5 { "[1]" } else { "[]" }));
    let more = [("pagination.mode", "offset"), ("requests.per.second", "20")];
    let mut run = run(OWN, &server.url, &more, &Offsets::default()).unwrap();
    let since = Instant::now();
    run.take(5).unwrap();
    assert!(since.elapsed() >= Duration::from_millis(190), "{:?}", since.elapsed());
}
