//! Movable tasks against the real broker: overlapped calls keep order, and an idle task holds no thread.

use crate::{dead_letters::World, node::eventually, signals};
use levada_bus::{BusAdmin, NewTopic};
use levada_connector_api::{
    Checkpoint, Config, ConnectorError, Result, SinkRecord, SinkTask, SinkTaskContext, SourceBatch, SourceOffset,
    SourceRecord, SourceTask, SourceTaskContext, TopicPartition, Value,
};
use std::{
    collections::HashSet,
    ops::Range,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::Duration,
};

const BATCH: usize = 2000;
/// Longer than the runtime requires before it overlaps a call.
const CALL_TIME: Duration = Duration::from_millis(3);

/// What a task shares with its test.
#[derive(Default)]
struct Probe {
    /// The `/proc` directory of each thread that has called the task.
    threads: HashSet<PathBuf>,
    unread: Range<usize>,
    waker: Option<Arc<dyn Fn() + Send + Sync>>,
    written: Vec<Value>,
    puts: usize,
    largest_put: usize,
    /// The length to which values are padded, and what a put takes beyond [`CALL_TIME`].
    width: usize,
    put_time: Duration,
    panics: bool,
}

#[derive(Clone, Default)]
struct Task(Arc<Mutex<Probe>>);

impl Task {
    fn probe(&self) -> std::sync::MutexGuard<'_, Probe> {
        self.0.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }

    fn called(&self) -> std::sync::MutexGuard<'_, Probe> {
        levada_env::thread::block_for(CALL_TIME);
        let mut probe = self.probe();
        probe.threads.insert(Path::new("/proc").join(std::fs::read_link("/proc/thread-self").unwrap()));
        probe
    }

    fn has_no_thread(&self) -> bool {
        !self.probe().threads.iter().any(|thread| thread.exists())
    }
}

impl SourceTask for Task {
    fn start(&mut self, context: Arc<dyn SourceTaskContext>, _: Config) -> Result<()> {
        self.called().waker = context.waker();
        Ok(())
    }

    fn poll(&mut self, _: Duration) -> Result<SourceBatch> {
        let mut probe = self.called();
        let width = probe.width;
        let record = |number: usize| SourceRecord {
            topic: "numbers".into(),
            partition: None,
            key_schema: None,
            key: Value::Null,
            value_schema: None,
            value: Value::string(format!("{number:width$}")),
            timestamp: None,
            headers: Vec::new().into(),
        };
        let records: Vec<_> = probe.unread.by_ref().take(BATCH).map(record).collect();
        let checkpoint =
            (!records.is_empty()).then(|| Checkpoint::new(records.len(), Arc::default(), SourceOffset::new()));
        Ok(SourceBatch { records, checkpoints: checkpoint.into_iter().collect() })
    }

    fn is_movable(&self) -> bool {
        true
    }

    fn suspend(&mut self) -> Option<Duration> {
        Some(Duration::from_secs(3600))
    }
}

impl SinkTask for Task {
    fn start(&mut self, _: Arc<dyn SinkTaskContext>, _: Config) -> Result<()> {
        Ok(())
    }

    fn put(&mut self, records: &[SinkRecord]) -> Result<()> {
        let put_time = self.probe().put_time;
        levada_env::thread::block_for(put_time);
        let mut probe = self.called();
        (probe.puts, probe.largest_put) = (probe.puts + 1, probe.largest_put.max(records.len()));
        assert!(!probe.panics || !probe.puts.is_multiple_of(3), "a bug in the connector");
        if probe.puts.is_multiple_of(4) {
            return Err(ConnectorError::retriable("busy"));
        }
        probe.written.extend(records.iter().map(|record| record.value.clone()));
        Ok(())
    }

    fn pre_commit(&mut self, consumed: &[(TopicPartition, i64)]) -> Result<Vec<(TopicPartition, i64, String)>> {
        let written = self.probe().written.len();
        assert!(consumed.iter().all(|(_, offset)| *offset as usize == written), "{consumed:?} after {written} records");
        Ok(consumed.iter().map(|(partition, offset)| (partition.clone(), *offset, String::new())).collect())
    }

    fn is_movable(&self) -> bool {
        true
    }
}

fn numbers(count: usize) -> Vec<Value> {
    (0..count).map(|number| Value::string(number.to_string())).collect()
}

async fn world() -> World {
    let world = World::new().await;
    let topic = NewTopic { name: "numbers".to_owned(), partitions: Some(1), ..NewTopic::default() };
    world.bus.create_topic(topic).await.unwrap();
    world
}

const SINK: [(&str, &str); 3] =
    [("topics", "numbers"), ("errors.retry.delay.max.ms", "10"), ("consumer.override.max.poll.records", "2000")];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_keep_their_order_through_overlapped_calls_retries_and_a_suspension() {
    let (world, source, sink) = (world().await, Task::default(), Task::default());
    source.probe().unread = 0..12 * BATCH;
    let reading = signals::spawn_task(&world.bus, Box::new(source.clone()));
    eventually("the source is read", || async { source.probe().unread.is_empty() }).await;
    let writing = world.spawn_sink(&SINK, Box::new(sink.clone()));
    eventually("all is committed", || async { world.committed().await == Some(12 * BATCH as i64) }).await;
    assert!(source.probe().threads.len() > 1, "polls ran ahead on a second thread");
    eventually("no task has a thread", || async { source.has_no_thread() && sink.has_no_thread() }).await;

    source.probe().unread = 12 * BATCH..13 * BATCH;
    let wake = source.probe().waker.clone().unwrap();
    wake();
    eventually("both tasks resume", || async { world.committed().await == Some(13 * BATCH as i64) }).await;
    assert_eq!(sink.probe().written, numbers(13 * BATCH));

    eventually("no task has a thread", || async { source.has_no_thread() && sink.has_no_thread() }).await;
    for task in [reading, writing] {
        task.stop(Duration::from_secs(30)).await;
        assert!(task.health().ended && !task.health().abandoned);
    }
    assert_eq!(world.trace(), None);
    world.broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_sink_gets_several_full_polls_in_one_batch_also_between_retries() {
    const WIDTH: usize = 4000;
    let (world, source, sink) = (world().await, Task::default(), Task::default());
    (source.probe().width, sink.probe().put_time) = (WIDTH, Duration::from_millis(100));
    source.probe().unread = 0..5 * BATCH;
    let reading = signals::spawn_task(&world.bus, Box::new(source.clone()));
    eventually("the source is done", || async { source.probe().unread.is_empty() && source.has_no_thread() }).await;
    let writing = world.spawn_sink(&SINK[..2], Box::new(sink.clone()));
    eventually("all is committed", || async { world.committed().await == Some(5 * BATCH as i64) }).await;
    let expected: Vec<_> = (0..5 * BATCH).map(|number| Value::string(format!("{number:WIDTH$}"))).collect();
    assert!(sink.probe().written == expected);
    // A poll has about 260 of these records.
    let largest_put = sink.probe().largest_put;
    assert!((500..=1200).contains(&largest_put), "{largest_put}");
    for task in [reading, writing] {
        task.stop(Duration::from_secs(30)).await;
    }
    assert_eq!(world.trace(), None);
    world.broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_panic_in_an_overlapped_put_fails_the_task() {
    let (world, source, sink) = (world().await, Task::default(), Task::default());
    (source.probe().unread, sink.probe().panics) = (0..6 * BATCH, true);
    let reading = signals::spawn_task(&world.bus, Box::new(source.clone()));
    eventually("the source is done", || async { source.probe().unread.is_empty() && source.has_no_thread() }).await;
    world.spawn_sink(&SINK, Box::new(sink));
    eventually("the task fails", || async { world.trace().is_some() }).await;
    assert!(world.trace().unwrap().contains("put"), "{:?}", world.trace());
    assert!(world.committed().await <= Some(2 * BATCH as i64));
    reading.stop(Duration::from_secs(30)).await;
    world.broker.shutdown().await;
}
