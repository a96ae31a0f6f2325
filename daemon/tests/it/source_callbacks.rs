//! Record metadata, offset flushes and task-defined transactions of a source task, against the real broker.

use crate::{dead_letters::World, node::eventually, signals};
use levada_bus::{Bus, BusAdmin, NewTopic};
use levada_connect::task::TaskHandle;
use levada_connector_api::{
    Checkpoint, Config, ConnectorError, RecordMetadata, Result, SourceBatch, SourceOffset, SourcePartition,
    SourceRecord, SourceTask, SourceTaskContext, TransactionEnd, Value,
};
use parking_lot::Mutex;
use std::{collections::VecDeque, sync::Arc, time::Duration};

#[derive(Default)]
struct Probe {
    context: Option<Arc<dyn SourceTaskContext>>,
    defines_transactions: bool,
    script: VecDeque<(SourceBatch, Vec<TransactionEnd>)>,
    ends: Vec<TransactionEnd>,
    idle_polls: usize,
    reported: Vec<Option<RecordMetadata>>,
    /// Each committed position, and how many records were reported before it.
    committed: Vec<(i64, usize)>,
    flushes: usize,
}

#[derive(Clone, Default)]
struct Task(Arc<Mutex<Probe>>);

impl SourceTask for Task {
    fn start(&mut self, context: Arc<dyn SourceTaskContext>, _: Config) -> Result<()> {
        assert!(context.request_record_metadata());
        let mut probe = self.0.lock();
        probe.defines_transactions = context.define_transactions();
        probe.context = Some(context);
        Ok(())
    }

    fn poll(&mut self, max_wait: Duration) -> Result<SourceBatch> {
        let mut probe = self.0.lock();
        if let Some((batch, ends)) = probe.script.pop_front() {
            (probe.ends, probe.idle_polls) = (ends, 0);
            return Ok(batch);
        }
        probe.idle_polls += 1;
        drop(probe);
        levada_env::thread::block_for(max_wait.min(Duration::from_millis(5)));
        Ok(SourceBatch::default())
    }

    fn take_transaction_ends(&mut self) -> Vec<TransactionEnd> {
        std::mem::take(&mut self.0.lock().ends)
    }

    fn records_committed(&mut self, records: &[Option<RecordMetadata>]) {
        self.0.lock().reported.extend_from_slice(records);
    }

    fn committed(&mut self, offsets: &[(Arc<SourcePartition>, SourceOffset)]) -> Result<()> {
        let mut probe = self.0.lock();
        let reported = probe.reported.len();
        probe.committed.push((offsets[0].1["position"].as_i64().unwrap(), reported));
        Ok(())
    }

    fn offsets_flushed(&mut self) -> Result<()> {
        self.0.lock().flushes += 1;
        Ok(())
    }
}

impl Task {
    /// Queues a batch with a checkpoint after each record. A record's number is its value and its timestamp, and the position after it
    /// is one more.
    fn push(&self, numbers: std::ops::Range<i64>, partition: impl Fn(i64) -> i32, ends: &[TransactionEnd]) {
        let mut batch = SourceBatch::default();
        for number in numbers {
            let record = SourceRecord::new("out", Value::string(number.to_string()));
            batch.records.push(SourceRecord { partition: Some(partition(number)), timestamp: Some(number), ..record });
            let offset = [("position".to_owned(), (number + 1).into())].into_iter().collect();
            batch.checkpoints.push(Checkpoint::new(batch.records.len(), Arc::default(), offset));
        }
        self.0.lock().script.push_back((batch, ends.to_vec()));
    }

    fn position(&self) -> i64 {
        self.0.lock().committed.last().map_or(0, |(position, _)| *position)
    }

    fn spawn(&self, world: &World, keys: &[(&str, &str)], is_transactional: bool) -> TaskHandle {
        let config = keys.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        signals::spawn_with(&world.bus, Box::new(self.clone()), config, |spec, runtime| {
            spec.options.producer.transactional_id = is_transactional.then(|| "s-0".to_owned());
            spec.options.times.offset_flush_interval = Duration::from_millis(200);
            runtime.listener = world.statuses.clone();
        })
    }
}

async fn world() -> World {
    let world = World::new().await;
    for name in ["out", "offsets"] {
        let topic = NewTopic { name: name.to_owned(), partitions: Some(2), ..NewTopic::default() };
        world.bus.create_topic(topic).await.unwrap();
    }
    world
}

/// The committed records of the topic, in the order of their numbers.
async fn stored(world: &World) -> Vec<RecordMetadata> {
    let (mut reader, mut records) = (world.bus.reader("out").await.unwrap(), Vec::new());
    let mut each = |record: levada_bus::TopicRecord| {
        records.push(RecordMetadata::new("out".into(), record.partition, record.offset, record.timestamp));
    };
    reader.read_to_end(&mut each).await.unwrap();
    records.sort_by_key(|record| record.timestamp);
    records
}

/// The callbacks that a task must have received for `count` records, of which `stored` were stored.
fn expected(stored: &[RecordMetadata], count: i64) -> Vec<Option<RecordMetadata>> {
    let find = |number| stored.binary_search_by_key(&number, |record| record.timestamp).ok();
    (0..count).map(|number| find(number).map(|index| stored[index].clone())).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_record_is_reported_once_in_poll_order_before_its_offset_is_committed() {
    // The first batch is larger than the number of unreported records at which polling waits.
    for (is_transactional, count) in [(false, 70_000), (true, 3000)] {
        let (world, task) = (world().await, Task::default());
        // There is no partition 9, so those records are skipped.
        let partition = |number| if number % 1000 == 7 { 9 } else { (number % 2) as i32 };
        task.push(0..count - 1000, partition, &[]);
        task.push(count - 1000..count, partition, &[]);
        let handle = task.spawn(&world, &[("errors.tolerance", "all")], is_transactional);
        eventually("all is committed", || async { task.position() == count }).await;
        let flushes = task.0.lock().flushes;
        eventually("an idle task is notified of flushes", || async { task.0.lock().flushes > flushes + 1 }).await;
        handle.stop(Duration::from_secs(30)).await;

        let stored = stored(&world).await;
        assert_eq!(stored.len() as i64, count - count / 1000);
        let probe = std::mem::take(&mut *task.0.lock());
        assert!(probe.reported == expected(&stored, count));
        assert!(probe.committed.iter().all(|(position, reported)| *position <= *reported as i64));
        assert_eq!((probe.defines_transactions, world.trace()), (false, None));
        world.broker.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_task_commits_and_aborts_its_own_transactions() {
    let (world, task) = (world().await, Task::default());
    let (commit, abort) = (TransactionEnd::commit, TransactionEnd::abort);
    task.push(0..6, |_| 0, &[commit(2), abort(4)]);
    let handle = task.spawn(&world, &[("transaction.boundary", "connector")], true);
    eventually("the task is idle in an open transaction", || async { task.0.lock().idle_polls > 5 }).await;
    assert_eq!(task.0.lock().committed, [(2, 2), (4, 4)], "the offsets of aborted records are committed too");
    assert_eq!(task.0.lock().reported.len(), 4);

    task.push(6..6, |_| 0, &[commit(0), commit(0), abort(0)]);
    task.push(6..8, |_| 1, &[abort(2)]);
    task.push(8..11, |_| 1, &[commit(1)]);
    eventually("the last end is reached", || async { task.position() == 9 }).await;
    // The records after the last end have checkpoints, but their transaction is unfinished.
    handle.stop(Duration::from_secs(30)).await;

    let stored = stored(&world).await;
    assert_eq!(stored.iter().map(|record| record.timestamp).collect::<Vec<_>>(), [0, 1, 4, 5, 8]);
    assert_eq!(task.0.lock().reported, expected(&stored, 9));
    assert_eq!((task.position(), world.trace()), (9, None));
    world.broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_raised_error_fails_a_paused_task_with_its_stack_trace() {
    let (world, task) = (world().await, Task::default());
    let handle = task.spawn(&world, &[], false);
    eventually("the task runs", || async { task.0.lock().idle_polls > 0 }).await;
    handle.pause();
    let context = task.0.lock().context.clone().unwrap();
    context.raise_error(ConnectorError::fatal("reader died").with_stack_trace("a.B: x\n\tat a.B.run(B.java:1)"));
    eventually("the task fails", || async { world.trace().is_some() }).await;
    assert!(
        world.trace().unwrap().ends_with("reader died\n\tat raise_error\nCaused by: a.B: x\n\tat a.B.run(B.java:1)")
    );
    world.broker.shutdown().await;
}
