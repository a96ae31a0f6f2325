//! The webhook receiver: which requests it accepts and rejects, and when it responds.

use flate2::{Compression, write::GzEncoder};
use levada_connector_api::{
    ConnectorError, SourceRecord, Value,
    testkit::{Offsets, SourceRun, config},
};
use levada_connector_http::WebhookSource;
use std::{
    io::{Read as _, Write as _},
    net::TcpStream,
    thread::JoinHandle,
    time::{Duration, Instant},
};

/// A started receiver at a free port.
struct Hook {
    run: SourceRun,
    port: u16,
}

fn try_start(port: u16, more: &[(&str, &str)]) -> Result<Hook, ConnectorError> {
    let port_text = port.to_string();
    let keys = [
        ("webhook.listen", port_text.as_str()),
        ("webhook.path", "/in"),
        ("topic", "t"),
        ("value.converter", "org.apache.kafka.connect.storage.StringConverter"),
    ];
    let run =
        SourceRun::start(&mut WebhookSource::default(), config(keys.iter().chain(more).copied()), &Offsets::default())?;
    Ok(Hook { run, port })
}

fn start(more: &[(&str, &str)]) -> Hook {
    try_start(levada_test_ports::free_port(), more).unwrap_or_else(|error| panic!("{error}"))
}

/// Sends a request on a thread, which returns the status and the whole response.
fn send(
    port: u16,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: impl Into<Vec<u8>>,
) -> JoinHandle<(u16, String)> {
    let body = body.into();
    let mut request =
        format!("{method} {path} HTTP/1.1\r\nHost: h\r\nConnection: close\r\nContent-Length: {}\r\n", body.len());
    for (name, value) in headers {
        request.extend([name, ": ", value, "\r\n"]);
    }
    std::thread::spawn(move || {
        let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        stream.write_all(format!("{request}\r\n").as_bytes()).unwrap();
        // The rejection may arrive before the whole body is sent.
        let _ = stream.write_all(&body);
        let mut handler = Vec::new();
        let _ = stream.read_to_end(&mut handler);
        let text = String::from_utf8_lossy(&handler).into_owned();
        (text.split(' ').nth(1).and_then(|status| status.parse().ok()).unwrap_or(0), text)
    })
}

const JSON: (&str, &str) = ("Content-Type", "application/json");

impl Hook {
    fn post(&self, headers: &[(&str, &str)], body: impl Into<Vec<u8>>) -> JoinHandle<(u16, String)> {
        send(self.port, "POST", "/in", headers, body)
    }

    /// The status of a request that is rejected without a record.
    fn rejected(&mut self, headers: &[(&str, &str)], body: impl Into<Vec<u8>>) -> u16 {
        let (status, _) = self.post(headers, body).join().unwrap();
        self.run.expect_nothing();
        status
    }

    /// The record of a request, which is then acknowledged.
    fn taken(&mut self, headers: &[(&str, &str)], body: impl Into<Vec<u8>>) -> SourceRecord {
        let sent = self.post(headers, body);
        let record = self.run.take(1).unwrap().remove(0);
        self.run.commit().unwrap();
        assert_eq!(sent.join().unwrap().0, 200);
        record
    }
}

#[test]
fn responds_only_after_the_record_is_in_the_log() {
    let mut hook = start(&[]);
    let sent: Vec<_> = (0..20).map(|number| hook.post(&[JSON], format!("{{\"n\":{number}}}"))).collect();
    let mut values = hook.run.take_texts(20);
    std::thread::sleep(Duration::from_millis(100));
    assert!(sent.iter().all(|sent| !sent.is_finished()), "nothing is acknowledged yet");
    hook.run.commit().unwrap();
    assert!(sent.into_iter().all(|sent| sent.join().unwrap().0 == 200));
    values.sort();
    assert_eq!((values.len(), values[0].as_str()), (20, "{\"n\":0}"));
    hook.run.stop();
}

#[test]
fn a_slow_log_is_503_and_a_full_queue_429() {
    let mut hook =
        start(&[("webhook.timeout.ms", "300"), ("webhook.queue.bytes", "1000"), ("webhook.max.bytes", "800")]);
    let late = hook.post(&[], "late");
    assert_eq!(hook.run.take_texts(1), ["late"]);
    let (status, text) = late.join().unwrap();
    assert!(status == 503 && text.to_lowercase().contains("retry-after: 2"), "{text}");
    // A request whose client has disconnected is dropped, because its sender will retry it.
    let gone = hook.post(&[], "gone");
    assert_eq!(gone.join().unwrap().0, 503);
    hook.run.expect_nothing();
    let held = hook.post(&[], "x".repeat(400));
    hook.run.take(1).unwrap();
    assert_eq!(hook.rejected(&[], "y".repeat(400)), 429);
    hook.run.commit().unwrap();
    assert_eq!(held.join().unwrap().0, 200);
    assert_eq!(hook.taken(&[], "z".repeat(400)).value, Value::string("z".repeat(400)), "there is room again");
}

#[test]
fn records_carry_the_body_and_headers_of_the_request() {
    let mut hook = start(&[("record.key.pointer", "/user/id"), ("webhook.headers", "X-GitHub-Event,X-Other")]);
    let record =
        hook.taken(&[JSON, ("X-GitHub-Event", "push"), ("Authorization", "Bearer x")], r#"{"user": {"id": 7}}"#);
    assert_eq!((record.key, record.value), (Value::string("7"), Value::string(r#"{"user": {"id": 7}}"#)));
    let headers: Vec<_> = record.headers.iter().map(|header| (header.key.to_string(), header.value.clone())).collect();
    assert_eq!(headers, [("X-GitHub-Event".to_owned(), Value::string("push"))]);
    assert_eq!(hook.taken(&[], "plain text").value, Value::string("plain text"));
    assert_eq!(hook.taken(&[], "").value, Value::string(""), "no tombstone");
    assert_eq!(hook.taken(&[], vec![0xff, 0]).value, Value::Bytes(vec![0xff, 0].into()));
    let compressed = |text: &str| {
        let mut packer = GzEncoder::new(Vec::new(), Compression::best());
        packer.write_all(text.as_bytes()).unwrap();
        packer.finish().unwrap()
    };
    let gzip = ("Content-Encoding", "gzip");
    assert_eq!(hook.taken(&[gzip], compressed("small")).value, Value::string("small"));
    assert_eq!(
        hook.rejected(&[gzip], compressed(&" ".repeat(10_000_000))),
        413,
        "a small body that unpacks to a large one"
    );
    assert_eq!(hook.rejected(&[gzip], "text"), 400);
    let mut data = start(&[("value.format", "json")]);
    let expected = Value::Map(vec![(Value::string("a"), Value::Array(vec![Value::Int64(1), Value::Null]))]);
    assert_eq!(data.taken(&[JSON], r#"{"a":[1,null]}"#).value, expected);
}

#[test]
fn bad_requests_are_rejected_without_failing_the_task() {
    let mut hook = start(&[("webhook.max.bytes", "100"), ("value.format", "json")]);
    assert_eq!(send(hook.port, "POST", "/other", &[], "x").join().unwrap().0, 404);
    let (status, text) = send(hook.port, "GET", "/in?x=1", &[], "").join().unwrap();
    assert!(status == 405 && text.to_lowercase().contains("allow: post, put"), "{text}");
    assert_eq!(hook.rejected(&[JSON], "{\"a\":"), 400);
    assert_eq!(hook.rejected(&[JSON], ""), 400);
    assert_eq!(hook.rejected(&[JSON], "[".repeat(90) + &"]".repeat(10)), 400);
    assert_eq!(hook.rejected(&[], "x".repeat(101)), 413);
    assert_eq!(hook.rejected(&[("Content-Encoding", "br")], "x"), 415);
    // As a record, the text would exceed the size limit.
    assert_eq!(hook.rejected(&[], "\"".repeat(60)), 413);
    assert_eq!(hook.taken(&[JSON], "[1]").value, Value::Array(vec![Value::Int64(1)]));
}

#[test]
fn requests_need_the_secret() {
    let mut hook = start(&[("webhook.signature", "github"), ("webhook.secret", "It's a Secret to Everybody")]);
    let right = "sha256=757107ea0eb2509fc211221cce984b8a37570b6d7586c22c46f4379c8b043e17";
    assert_eq!(hook.rejected(&[], "Hello, World!"), 401);
    assert_eq!(hook.rejected(&[("X-Hub-Signature-256", right)], "Hello, World"), 401);
    assert_eq!(hook.taken(&[("X-Hub-Signature-256", right)], "Hello, World!").value, Value::string("Hello, World!"));
}

#[test]
fn stopping_fails_pending_requests_and_frees_the_address() {
    // The requests cannot time out during the test, so their responses come from the stop.
    let mut hook = start(&[("webhook.timeout.ms", "600000")]);
    let (acknowledged, waiting) = (hook.post(&[], "a"), hook.post(&[], "b"));
    hook.run.take(2).unwrap();
    let port = hook.port;
    let error = try_start(port, &[]).err().unwrap();
    assert!(error.to_string().contains(&format!("webhook.listen: cannot listen on 127.0.0.1:{port}")), "{error}");
    let since = Instant::now();
    hook.run.stop();
    assert!(since.elapsed() < Duration::from_secs(60));
    assert_eq!((acknowledged.join().unwrap().0, waiting.join().unwrap().0), (503, 503));
    try_start(port, &[]).unwrap_or_else(|error| panic!("{error}")).run.stop();
}

#[test]
fn validation_and_advice() {
    use levada_connector_api::SourceConnector as _;
    let def = WebhookSource::default().info().config_def;
    let errors = |pairs: &[(&str, &str)]| {
        let errors = def.check(&config(pairs.iter().copied().chain([("topic", "t")]))).unwrap_err();
        errors.0.into_iter().map(|error| error.key).collect::<Vec<_>>()
    };
    assert_eq!(
        errors(&[("webhook.listen", "example.com:1"), ("webhook.path", "in")]),
        ["webhook.listen", "webhook.path"]
    );
    assert_eq!(errors(&[("webhook.signature", "github")]), ["webhook.secret"]);
    assert_eq!(errors(&[("webhook.secret", "s")]), ["webhook.secret"]);
    let advice = |listen| def.advice(&config([("webhook.listen", listen), ("topic", "t")])).len();
    assert_eq!((advice("0.0.0.0:80"), advice("9000"), advice("[::1]:9000")), (1, 0, 0));
}

#[test]
fn a_long_number_is_kept_as_text_or_reported() {
    const BODY: &str = r#"{"n":12345678901234567890123}"#;
    assert_eq!(start(&[]).taken(&[JSON], BODY).value, Value::string(BODY));

    let mut hook = start(&[("value.format", "json")]);
    hook.taken(&[JSON], "[19.99]");
    assert!(hook.run.context.diagnostics().is_empty());

    hook.taken(&[JSON], BODY);
    assert_eq!(hook.run.context.diagnostics()[0].kind.name(), "rounded_numbers");
}

#[test]
fn with_json_only_every_accepted_body_is_json_that_tables_store() {
    let mut hook = start(&[("webhook.json.only", "true")]);
    let form = ("Content-Type", "application/x-www-form-urlencoded");
    assert_eq!(hook.taken(&[form], r#"{"a":1}"#).value, Value::string(r#"{"a":1}"#));

    let deep = format!("{}{}", "[".repeat(200), "]".repeat(200));
    for body in ["a=1&b=2", "", "{}{}", "null", "[1e999999]", r#"{"a":"\ud800"}"#, &deep] {
        let quoted = serde_json::to_string(body).unwrap();
        assert_eq!(hook.taken(&[form], body).value, Value::string(quoted));
    }

    assert_eq!(hook.rejected(&[JSON], "{"), 400);
    assert_eq!(hook.rejected(&[], [0xff]), 415);
}

#[test]
fn rejected_signatures_are_counted_and_only_signed_ones_affect_the_health() {
    let mut hook = start(&[("webhook.signature", "bearer"), ("webhook.secret", "right")]);
    let severity = |hook: &Hook| format!("{:?}", hook.run.context.diagnostics()[0].severity);

    for (headers, expected) in [(&[][..], "Note"), (&[("Authorization", "Bearer wrong")], "Degraded")] {
        for _ in 0..3 {
            assert_eq!(hook.rejected(headers, "{}"), 401);
        }
        assert_eq!(severity(&hook), expected);
    }

    hook.taken(&[("Authorization", "Bearer right")], "{}");
    hook.run.expect_nothing();
    assert_eq!(severity(&hook), "Note");
    assert_eq!(hook.run.context.progress().unwrap().gauges[0].value, 6);
}
