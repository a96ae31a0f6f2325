//! Children that crash, hang, leak or violate the protocol, and the shutdown of those that behave.

use crate::{
    calls::{sink_task, source_task},
    children::{builtin, compile, eventually, exists, info, signal, spec},
    recorder::Recorder,
};
use levada_connector_api::{
    Config, ConnectorError, ErrorKind, ExactlyOnceSupport, Value,
    testkit::{config, record},
};
use levada_plugin_host::{Host, HostSpec, Limits, Load, Program, is_host_failure};
use std::{
    fs,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

/// Triggers the fault of a class, and checks that it fails both the task and its connector, restartably.
fn failure_of(class: &str, is_cancelled: bool, limit: impl FnOnce(&mut Limits)) -> String {
    let directory = tempfile::tempdir().unwrap();
    let mut spec = spec(Load::Library { path: compile("tests/data/faulty.c", directory.path(), &[]) });
    limit(&mut spec.limits);
    let (host, log) = (Host::spawn(&spec).unwrap(), Arc::new(Recorder::default()));
    let (mut connector, keys) = (host.source(&info(&host, class)).unwrap(), config([("trigger", "/")]));
    connector.start(log.connector_context(), keys.clone()).unwrap();
    let mut task = connector.task();
    task.start(Arc::clone(&log) as _, keys).unwrap();
    log.is_cancelled.store(is_cancelled, Ordering::SeqCst);

    let error = task.poll(Duration::ZERO).unwrap_err();
    let cause = error.source.as_ref().unwrap().downcast_ref::<ConnectorError>().unwrap();
    assert_eq!((error.kind, cause.kind, is_host_failure(&error)), (ErrorKind::Fatal, ErrorKind::Retriable, true));
    assert!(!host.is_alive() && !host.is_reusable() && !exists(host.pid()));
    eventually(|| log.raised.lock().len() == 2);
    assert!(log.raised.lock().iter().all(|raised| raised.message == error.message));
    assert_eq!(connector.task_configs(1).unwrap_err().message, error.message);
    // A dead child must not look like a configuration that rules out exactly-once.
    assert_eq!(connector.exactly_once_support(&config([("trigger", "/")])), ExactlyOnceSupport::Supported);
    let unborn = connector.task().start(log as _, config([("trigger", "/")]));
    assert_eq!(unborn.unwrap_err().message, error.message);
    error.message
}

#[test]
fn a_segfault_names_the_signal_and_the_last_output() {
    assert_eq!(
        failure_of("c.Segfault", false, |_| {}),
        "the plugin process was ended by SIGSEGV\nLast lines of stderr:\n\tabout to write through a null pointer"
    );
}

#[test]
fn a_hanging_call_names_its_deadline() {
    assert_eq!(
        failure_of("c.Hang", false, |limits| limits.task_call.time = Duration::from_secs(3)),
        "the plugin process was killed because poll did not return within task.call.timeout.ms=3000\n\
         Last lines of stderr:\n\twaiting for a lock"
    );
}

#[test]
fn a_hanging_check_misses_its_deadline_and_then_reaches_no_barrier() {
    let directory = tempfile::tempdir().unwrap();
    let mut spec = spec(Load::Library { path: compile("tests/data/faulty.c", directory.path(), &[]) });
    spec.limits.task_call.time = Duration::from_secs(3);
    let host = Host::spawn(&spec).unwrap();
    let mut check = host.source(&info(&host, "c.Hang")).unwrap().verifier(&Config::new()).unwrap().unwrap();

    let error = check.tables().unwrap_err();

    assert!(error.message.contains("extension did not return within task.call.timeout.ms=3000"), "{error}");
    assert!(!check.has_reached(&serde_json::Value::Null, &[]));
    assert!(check.has_pending_cascades(&[]));
    assert!(is_host_failure(&check.take_error().unwrap_err()));
}

#[test]
fn a_task_that_does_not_stop_is_killed() {
    let message = failure_of("c.Hang", true, |limits| limits.stop.time = Duration::from_millis(200));
    assert!(
        message.contains("a task did not stop within task.shutdown.graceful.timeout.ms=200; it was in poll"),
        "{message}"
    );
}

#[test]
fn a_leak_names_the_memory_limit() {
    let message = failure_of("c.Leak", false, |limits| limits.memory_bytes = Some(64 << 20));
    assert!(message.contains("more than plugin.process.memory.bytes=67108864"), "{message}");
    assert!(message.ends_with("\tfilling a cache"), "{message}");
}

#[test]
fn a_stopped_child_cannot_block_a_write_forever() {
    let mut spec = spec(Load::Builtin);
    spec.limits.stop.time = Duration::from_millis(200);
    let host = Host::spawn(&spec).unwrap();
    let (mut task, log) = sink_task(&host);
    signal(host.pid(), "STOP");
    log.is_cancelled.store(true, Ordering::SeqCst);
    let error = task.put(&[record("t", 0, 0, Value::Bytes(vec![0; 20 << 20].into()))]).unwrap_err();
    assert!(error.message.ends_with("it was in put") && !exists(host.pid()), "{error}");
}

#[test]
fn the_death_of_a_child_fails_its_idle_tasks_but_not_the_stopped_ones() {
    let host = builtin();
    let ((mut stopped, stopped_log), (_idle, log)) = (source_task(&host, "1"), sink_task(&host));
    stopped.stop();
    signal(host.pid(), "KILL");
    eventually(|| !log.raised.lock().is_empty());
    assert!(log.raised.lock()[0].message.starts_with("the plugin process was ended by SIGKILL"));
    assert!(stopped_log.raised.lock().is_empty());
}

#[test]
fn a_child_outlives_the_thread_that_asked_for_it_and_ends_with_its_last_proxy() {
    let host = std::thread::spawn(builtin).join().unwrap();
    let (pid, (mut first, _), (mut second, _)) = (host.pid(), source_task(&host, "1"), source_task(&host, "1"));
    first.stop();
    assert!(host.is_reusable());
    let weak = Arc::downgrade(&host);
    drop((host, first));
    assert_eq!(second.poll(Duration::ZERO).unwrap().records.len(), 2);
    second.stop();
    assert!(!weak.upgrade().unwrap().is_reusable(), "a restart gets a new child");
    drop(second);
    eventually(|| !exists(pid));
}

#[test]
fn a_released_child_that_does_not_exit_is_killed() {
    let host = builtin();
    let pid = host.pid();
    signal(pid, "STOP");
    drop(host);
    eventually(|| !exists(pid));
}

fn shell(script: &str) -> HostSpec {
    HostSpec { program: Program::new("sh", ["-c", script]), ..spec(Load::Builtin) }
}

#[test]
fn rejects_a_program_that_is_not_a_host_with_the_reason() {
    let version_2 =
        r#"head -c 16 >/dev/null; printf '\3\0\0\0\1\0\0\0\16\0\0\0\0\0\0\0{"protocol":2}' >&0; cat >/dev/null"#;
    for (script, expected) in [
        (
            "echo no JVM >&2; echo bye; exit 3",
            "exited with code 3\nLast lines of stderr:\n\tno JVM\nLast lines of stdout:\n\tbye",
        ),
        (
            "echo this is not a frame at all >&0; sleep 600",
            "violated the plugin protocol: a frame starts with the bytes [74, 68, 69, 73]",
        ),
        (r"printf '\3\0\0\0\7\0\0\0\0\0\0\0\0\0\0\0' >&0; sleep 600", "response 7 belongs to no request"),
        ("exec <&-; sleep 600", "closed its connection to the node"),
        (version_2, "uses version 2 of the plugin protocol, and this node version 1"),
    ] {
        let error = Host::spawn(&shell(script)).unwrap_err();
        assert!(error.message.contains(expected), "{script}: {error}");
    }
    let missing = HostSpec { program: Program::new("/no/java", [""; 0]), ..spec(Load::Builtin) };
    assert!(Host::spawn(&missing).unwrap_err().message.starts_with("could not start the plugin process /no/java: "));
}

#[test]
fn a_flood_of_output_neither_delays_the_deadline_nor_leaves_a_grandchild() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("pid");
    let mut spec = shell(&format!("sleep 600 & echo $! >{}; yes", file.display()));
    spec.limits.start.time = Duration::from_secs(2);
    let error = Host::spawn(&spec).unwrap_err();
    assert!(error.message.contains("hello did not return within") && error.message.len() < 500, "{error}");
    let status = format!("/proc/{}/status", fs::read_to_string(file).unwrap().trim());
    // Its new parent may never reap it.
    eventually(|| fs::read_to_string(&status).map_or(true, |status| status.contains("(zombie)")));
}
