//! A connector in a child behaves as the same connector in this process.

use crate::{
    children::{builtin, eventually, info, spec},
    probe::{Probe, object},
    recorder::Recorder,
};
use levada_connector_api::{
    testkit::{config, record},
    *,
};
use levada_plugin_host::{Host, Load, MAX_DATA_BYTES, is_host_failure};
use parking_lot::Mutex;
use std::{
    io,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

fn limits() -> PreviewLimits {
    PreviewLimits::new(1, 2, Duration::from_secs(3))
}

fn drive_source(mut connector: Box<dyn SourceConnector>) -> Vec<String> {
    let (log, keys, none) = (Arc::new(Recorder::default()), config([("z", "\"ü\n"), ("raise", "")]), Config::new());
    log.note("start", connector.start(log.connector_context(), keys.clone()));
    log.note("task_configs", connector.task_configs(2));
    for keys in [&keys, &none] {
        log.note("supports", (connector.exactly_once_support(keys), connector.can_define_transaction_boundaries(keys)));
        log.note("preview", connector.preview(keys, &limits()));
    }
    let changes = [(object("p", 1), Some(object("o", 2))), (object("p", 2), None)];
    log.note("alter_offsets", (connector.alter_offsets(&keys, &changes), connector.alter_offsets(&keys, &[])));
    let mut task = connector.task();
    connector.stop();
    drop(connector);

    log.note("start", task.start(Arc::clone(&log) as _, keys));
    let check = log.check.lock().clone().unwrap();
    log.note("check", check(&TaskSignal { id: "i".to_owned(), text: "t".to_owned(), next: None }));
    log.note("poll", (task.poll(Duration::from_millis(12)), task.take_transaction_ends()));
    let offsets = [(Arc::new(object("p", 1)), object("o", 2))];
    task.acknowledged(&offsets);
    let written = |topic: &str, offset| Some(RecordMetadata::new(topic.into(), 2, offset, 1234));
    task.records_committed(&[written("t", 1), None, written("u", -1), written("t", 2)]);
    log.note("commits", (task.committed(&offsets), task.offsets_flushed()));
    log.note("rest", (task.is_movable(), task.suspend(), task.version()));
    log.is_cancelled.store(true, Ordering::SeqCst);
    task.stop();
    log.lines()
}

fn drive_sink(mut connector: Box<dyn SinkConnector>) -> Vec<String> {
    let (log, keys) = (Arc::new(Recorder::default()), config([("raise", "")]));
    let records = [SinkRecord { original_topic: Some("first".into()), ..record("t", 1, 2, Value::string("v")) }];
    log.note("start", connector.start(log.connector_context(), keys.clone()));
    log.note("task_configs", connector.task_configs(1));
    log.note("alter_offsets", connector.alter_offsets(&keys, &[]));
    log.note("preview", (connector.preview(&keys, &records, &limits()), connector.preview(&keys, &[], &limits())));
    let mut task = connector.task();
    connector.stop();

    log.note("start", task.start(Arc::clone(&log) as _, keys));
    log.note("facts", (task.commit_interval(), task.idle_put_interval(), task.is_movable(), task.version()));
    let owned = [0, 1].map(|partition| TopicPartition { topic: "t".into(), partition });
    let added = [(0, None), (1, Some(7))].map(|(index, offset)| Committed {
        partition: owned[index].clone(),
        offset,
        metadata: "m".to_owned(),
    });
    log.note("open", task.open(&added, &owned));
    log.note("put", (task.put(&[]), task.put(&records)));
    log.note("commit", (task.pre_commit(&[(owned[1].clone(), 3)]), task.committed()));
    task.suspend();
    log.note("close", (task.close(&owned, true), task.close(&owned[..1], false)));
    log.is_cancelled.store(true, Ordering::SeqCst);
    task.stop();
    log.lines()
}

fn assert_same(hosted: &[String], direct: &[String]) {
    for (hosted, direct) in hosted.iter().zip(direct) {
        assert_eq!(hosted, direct);
    }
    assert_eq!((hosted.len(), hosted.last().unwrap().as_str()), (direct.len(), "stop: true"));
}

#[test]
fn every_method_of_a_source_and_its_contexts_crosses() {
    let host = builtin();
    let hosted = drive_source(host.source(&info(&host, "probe.Source")).unwrap());
    assert_same(&hosted, &drive_source(Box::new(Probe::default())));
}

#[test]
fn every_method_of_a_sink_and_its_contexts_crosses() {
    let host = builtin();
    let hosted = drive_sink(host.sink(&info(&host, "probe.Sink")).unwrap());
    assert_same(&hosted, &drive_sink(Box::new(Probe::default())));
}

pub(crate) fn source_task(host: &Arc<Host>, mode: &str) -> (Box<dyn SourceTask>, Arc<Recorder>) {
    let (mut task, log) = (host.source(&info(host, "probe.Source")).unwrap().task(), Arc::new(Recorder::default()));
    task.start(Arc::clone(&log) as _, config([("mode", mode)])).unwrap();
    (task, log)
}

pub(crate) fn sink_task(host: &Arc<Host>) -> (Box<dyn SinkTask>, Arc<Recorder>) {
    let (mut task, log) = (host.sink(&info(host, "probe.Sink")).unwrap().task(), Arc::new(Recorder::default()));
    task.start(Arc::clone(&log) as _, config([("mode", "brief")])).unwrap();
    (task, log)
}

#[test]
fn validation_runs_the_rules_in_the_child() {
    let host = builtin();
    let validate = |mode| host.validate("probe.Source", &config([("mode", mode)]));
    let message = |mode| format!("Invalid value {mode} for configuration mode: found by a rule");
    assert_eq!(validate("bad").unwrap().errors[0].message, message("bad"));
    let odd = validate("odd").unwrap();
    assert_eq!((odd.errors.len(), &odd.advice[0].message), (0, &message("odd")));
    assert!(validate("panic").unwrap_err().message.starts_with("validate panicked: "));
    let unknown = host.validate("x.Y", &Config::new()).unwrap_err();
    assert!(unknown.message.contains("no class x.Y") && !is_host_failure(&unknown) && host.is_alive());
}

#[test]
fn tasks_share_a_child_without_waiting_for_each_other() {
    let host = builtin();
    let (mut waiting, log) = source_task(&host, "until cancelled");
    let waiting = std::thread::spawn(move || waiting.poll(Duration::MAX).unwrap_err().kind);
    eventually(|| log.lines() == ["polling"]);
    // These tasks are not movable, and check that the child keeps each on one thread.
    let pollers = [1_000_000, 1_000_001, 10].map(|bytes: usize| {
        let (mut task, _) = source_task(&host, &bytes.to_string());
        std::thread::spawn(move || {
            for _ in 0..20 {
                assert!(task.poll(Duration::ZERO).unwrap().records[0].value == Value::Bytes(vec![7; bytes].into()));
            }
            task.suspend()
        })
    });
    assert_eq!(pollers.map(|poller| poller.join().unwrap()), [None; 3]);
    log.is_cancelled.store(true, Ordering::SeqCst);
    assert_eq!(waiting.join().unwrap(), ErrorKind::Cancelled);
}

#[test]
fn a_panic_fails_its_task_and_not_the_child() {
    let host = builtin();
    let error = source_task(&host, "panic").0.poll(Duration::ZERO).unwrap_err();
    assert_eq!((error.kind, error.message.as_str()), (ErrorKind::Fatal, "poll panicked: boom"));
    let (mut task, _) = source_task(&host, "late panic");
    task.acknowledged(&[]);
    assert!(task.poll(Duration::ZERO).unwrap_err().message.starts_with("acknowledged panicked"));
    assert_eq!(source_task(&host, "1").0.poll(Duration::ZERO).unwrap().records.len(), 2);
}

#[test]
fn logs_and_output_reach_the_log_with_the_connectors_name() {
    static LOG: Mutex<Vec<u8>> = Mutex::new(Vec::new());
    struct Log;
    impl io::Write for Log {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            LOG.lock().write(bytes)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }
    let subscriber = tracing_subscriber::fmt().with_writer(|| Log).with_ansi(false).without_time().finish();
    tracing::subscriber::set_global_default(subscriber).unwrap();
    let host = Host::spawn(&spec(Load::Builtin)).unwrap();
    let (mut task, _) = source_task(&host, "log");
    task.poll(Duration::ZERO).unwrap();
    let log = || String::from_utf8(LOG.lock().clone()).unwrap();
    eventually(|| log().contains("INFO plugin: printed in the child connector=\"test\" stream=\"stderr\""));
    let logged = "WARN plugin: logged in the child table=a\"b connector=\"test\" task=4 logger=\"test_host::probe\"";
    assert!(log().contains(logged) && !log().contains("too verbose"), "{}", log());
}

#[test]
#[ignore = "needs about 1 GB of memory"]
fn batches_above_the_frame_limit_are_split_or_rejected() {
    let host = builtin();
    let error = source_task(&host, &MAX_DATA_BYTES.to_string()).0.poll(Duration::ZERO).unwrap_err();
    assert!(error.message.starts_with("the result of poll is too large") && host.is_alive(), "{error}");

    let (mut task, log) = sink_task(&host);
    let half = Value::Bytes(vec![0; MAX_DATA_BYTES / 2].into());
    let records: Vec<_> = (0..4).map(|offset| record("t", 0, offset, half.clone())).collect();
    let consumed = [(TopicPartition { topic: "t".into(), partition: 0 }, 2)];
    task.put(&records[..2]).unwrap();
    assert_eq!(task.pre_commit(&consumed).unwrap().len(), 1);
    assert_eq!(task.put(&records[2..]).unwrap_err().kind, ErrorKind::Fatal, "a retry would repeat offset 2");
    assert_eq!(task.pre_commit(&consumed).unwrap(), []);
    assert_eq!(log.lines(), ["put: [0]", "put: [1]", "put: [2]", "put: [3]"]);
}
