//! Whatever blocks the sink appears in the task's problems while it waits, and disappears once it is resolved.

use super::world::{Class, row};
use crate::server::Server;
use levada_connector_api::testkit::SinkRun;
use std::time::{Duration, Instant};

/// Puts a record, and waits concurrently until a problem contains `words`. `fix` then unblocks the write.
fn reported(sink: &mut SinkRun, id: i32, words: &str, fix: impl FnOnce()) {
    let context = std::sync::Arc::clone(&sink.context);
    std::thread::scope(|scope| {
        let put = scope.spawn(|| {
            let since = Instant::now();
            while let Err(error) = sink.put(&[row(i64::from(id), id, "a")]) {
                assert!(since.elapsed() < Duration::from_secs(90), "{error}");
                std::thread::sleep(Duration::from_millis(50));
            }
        });
        let since = Instant::now();
        while !context.problems().iter().any(|problem| problem.text.contains(words)) {
            assert!(since.elapsed() < Duration::from_secs(60), "{words}: {:?}", context.problems());
            std::thread::sleep(Duration::from_millis(20));
        }
        fix();
        put.join().unwrap();
    });
    assert!(context.problems().is_empty(), "{:?}", context.problems());
}

#[levada_server_test::needs_server]
#[test]
fn a_locked_table_and_a_server_that_is_frozen_or_down_are_reported() {
    let mut server = Server::start();
    server.sql("CREATE TABLE t (id int PRIMARY KEY, name text)");
    let keys = [("max.retries", "10000"), ("retry.backoff.ms", "50"), ("connection.backoff.ms", "50")];
    let mut sink = server.sink(Class::Confluent, &keys);
    sink.put(&[row(0, 0, "a")]).unwrap();
    let lock = server.transaction("LOCK TABLE t");
    reported(&mut sink, 1, "table t is locked by another session (process", || lock.commit());
    server.freeze(true);
    reported(&mut sink, 2, "it is frozen or overloaded", || server.freeze(false));
    server.kill();
    reported(&mut sink, 3, "does not respond", || server.launch());
    assert_eq!(server.sql("SELECT count(*) FROM t"), "4");
    sink.stop();
}
