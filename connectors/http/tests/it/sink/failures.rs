//! Rejected records, and unavailable servers.

use super::world::*;
use crate::server::{Reply, Server};
use levada_connector_api::{ErrorKind, Value, testkit::record};
use std::time::{Duration, Instant};

#[test]
fn retries_a_busy_server_without_duplicates() {
    let server = Server::start(|_, before| match before {
        1 => Reply::new(503, "busy"),
        2 => Reply::new(429, "").header("retry-after", 0),
        _ => Reply::new(201, ""),
    });
    let mut run = run_to(CONFLUENT, &server, &[]);
    let error = run.put(&texts(["a", "b", "c"])).unwrap_err();
    assert_eq!(error.kind, ErrorKind::Retriable);
    assert!(error.to_string().contains("responds with 503 Service Unavailable: busy"), "{error}");
    assert!(run.pre_commit().unwrap().is_empty(), "nothing is committed before the server has it");
    put(&mut run, &texts(["a", "b", "c"])).unwrap();
    assert_eq!(server.bodies(), ["a", "b", "b", "b", "c"]);
    let keys: Vec<_> = server.received().iter().map(|received| received.header("idempotency-key").to_owned()).collect();
    assert_eq!(keys, ["t-0-0", "t-0-1", "t-0-1", "t-0-1", "t-0-2"]);
}

#[test]
fn a_bad_record_is_reported_and_the_others_are_sent() {
    let reject =
        |bad: &'static str| {
            Server::start(move |received, _| {
                if received.body.contains(bad) { Reply::new(422, "no such thing") } else { Reply::new(200, "") }
            })
        };
    let server = reject("x");
    let mut run = run_to(CONFLUENT, &server, &[]);
    run.context.tolerate_errors();
    put(&mut run, &texts(["a", "x", "b"])).unwrap();
    assert_eq!(server.bodies(), ["a", "x", "b"]);
    let reported = run.context.reported();
    assert_eq!((reported.len(), reported[0].0.offset), (1, 1));
    assert!(reported[0].1.contains("responds with 422 Unprocessable Entity: no such thing"), "{}", reported[0].1);
    // In a batch, the bad record is found by bisection.
    let server = reject("x");
    let mut run = run_to(CONFLUENT, &server, &[("batch.max.size", "8")]);
    run.context.tolerate_errors();
    put(&mut run, &texts(["a", "b", "c", "d", "e", "x", "f", "g"])).unwrap();
    assert_eq!(run.context.reported().iter().map(|(record, _)| record.offset).collect::<Vec<_>>(), [5]);
    let bodies = server.bodies();
    let taken: Vec<_> = bodies.iter().filter(|body| !body.contains('x')).flat_map(|body| body.split(',')).collect();
    assert_eq!(taken, ["a", "b", "c", "d", "e", "f", "g"]);
}

#[test]
fn without_tolerance_the_bad_record_fails_the_task() {
    let server = Server::start(|received, _| Reply::new(if received.body == "x" { 400 } else { 200 }, ""));
    let mut run = run_to(CONFLUENT, &server, &[]);
    let error = put(&mut run, &texts(["a", "x", "b"])).unwrap_err();
    assert!(error.kind == ErrorKind::Data && error.to_string().contains("responds with 400 Bad Request"), "{error}");
    assert_eq!(server.bodies(), ["a", "x"], "nothing behind it is sent");
    for on_error in ["ignore", "log"] {
        put(&mut run_to(CONFLUENT, &server, &[("behavior.on.error", on_error)]), &texts(["a", "x", "b"])).unwrap();
    }
}

#[test]
fn aivens_sink_retries_every_rejection_first() {
    let server = Server::start(|received, _| Reply::new(if received.body == "x" { 400 } else { 200 }, ""));
    let mut run = run_to(AIVEN, &server, &[("max.retries", "2")]);
    run.context.tolerate_errors();
    put(&mut run, &texts(["x", "b"])).unwrap();
    assert_eq!(server.bodies(), ["x", "x", "x", "b"]);
    assert_eq!(run.context.reported().len(), 1);
    let mut run = run_to(AIVEN, &server, &[("retry.on.status.codes", "500-")]);
    run.context.tolerate_errors();
    put(&mut run, &texts(["x", "b"])).unwrap();
    assert_eq!(server.bodies()[4..], ["x", "b"]);
}

#[test]
fn an_outage_produces_no_dead_letter_records() {
    let mut run = {
        let server = Server::start(|_, _| Reply::new(200, ""));
        run_to(CONFLUENT, &server, &[("max.retries", "2")])
    };
    run.context.tolerate_errors();
    let error = put(&mut run, &texts(["a"])).unwrap_err();
    assert_eq!(error.kind, ErrorKind::Fatal);
    assert!(error.to_string().contains("can't be reached") && error.to_string().contains("tried 3 times"), "{error}");
    let cause = error.source.unwrap();
    let cause = cause.downcast_ref::<levada_connector_api::ConnectorError>().unwrap();
    assert_eq!(cause.kind, ErrorKind::Retriable, "the restart policy starts the task again");
    assert!(run.context.reported().is_empty());
}

#[test]
fn slow_requests_end_on_timeout_and_on_stop() {
    let server = Server::start(|_, _| Reply::new(200, "").after(Duration::from_secs(100)));
    let mut run = run_to(CONFLUENT, &server, &[("http.request.timeout.ms", "100"), ("max.retries", "0")]);
    let error = put(&mut run, &texts(["a"])).unwrap_err();
    assert!(error.to_string().contains("does not respond in time"), "{error}");
    let mut run = run_to(CONFLUENT, &server, &[]);
    run.context.cancel();
    let since = Instant::now();
    assert_eq!(run.put(&texts(["a"])).unwrap_err().kind, ErrorKind::Cancelled);
    assert!(since.elapsed() < Duration::from_secs(20));
}

#[test]
fn a_long_put_reports_the_records_that_a_slow_server_has_accepted() {
    let server = Server::start(|_, _| Reply::new(200, "").after(Duration::from_millis(300)));
    let mut run = run_to(CONFLUENT, &server, &[("max.in.flight", "1")]);

    put(&mut run, &texts(["a", "b"])).unwrap();

    let rows = run.context.progress().and_then(|progress| progress.rows).unwrap();
    assert_eq!((rows.done, rows.total), (1, None));
}

#[test]
fn what_a_stopping_task_leaves_unsent_does_not_count_as_put() {
    for in_flight in ["1", "4"] {
        let server = Server::start(|_, _| Reply::new(200, "").after(Duration::from_millis(300)));
        let mut run = run_to(CONFLUENT, &server, &[("max.in.flight", in_flight)]);
        let context = std::sync::Arc::clone(&run.context);
        let stopping = std::thread::spawn(move || {
            std::thread::sleep(Duration::from_millis(50));
            context.cancel();
        });
        let records: Vec<_> = texts(["a"; 50]);
        assert_eq!(run.put(&records).unwrap_err().kind, ErrorKind::Cancelled);
        assert!(server.received().len() < 50 && run.pre_commit().unwrap().is_empty());
        stopping.join().unwrap();
    }
}

#[test]
fn a_body_too_large_is_halved() {
    let server = Server::start(|received, _| Reply::new(if received.body.len() > 3 { 413 } else { 200 }, ""));
    put(&mut run_to(CONFLUENT, &server, &[("batch.max.size", "4")]), &texts(["a", "b", "c", "d"])).unwrap();
    assert_eq!(server.bodies(), ["a,b,c,d", "a,b", "c,d"]);
}

#[test]
fn a_redirect_never_loses_a_record() {
    let server = Server::start(|received, _| match received.path.as_str() {
        "/old" => Reply::new(301, "").header("location", "/new"),
        "/moved" => Reply::new(308, "").header("location", "/new"),
        _ => Reply::new(200, ""),
    });
    for more in [&[][..], &[("redirect.follow", "true")]] {
        let mut run = run(CONFLUENT, &format!("{}/old", server.url), more).unwrap();
        let error = put(&mut run, &texts(["a"])).unwrap_err();
        assert!(error.to_string().contains("301") && error.to_string().contains("set the new URL"), "{error}");
    }
    put(&mut run(CONFLUENT, &format!("{}/moved", server.url), &[("redirect.follow", "true")]).unwrap(), &texts(["b"]))
        .unwrap();
    let last = server.received().pop().unwrap();
    assert_eq!((last.method.as_str(), last.path.as_str(), last.body.as_str()), ("POST", "/new", "b"));
}

#[test]
fn an_unserializable_value_fails_only_its_record() {
    let server = Server::start(|_, _| Reply::new(200, ""));
    let mut run = run_to(AIVEN, &server, &[("batching.enabled", "true")]);
    run.context.tolerate_errors();
    let records = [
        record("t", 0, 0, Value::string("a")),
        record("t", 0, 1, Value::Int8(1)),
        record("t", 0, 2, Value::string("b")),
    ];
    put(&mut run, &records).unwrap();
    assert_eq!(server.bodies(), ["a\nb\n"]);
    assert_eq!(run.context.reported()[0].0.offset, 1);
}
