//! Seeks, paused partitions, empty puts and raised errors of a sink task, against the real broker.

use crate::{dead_letters::World, node::eventually};
use levada_bus::{Bus, BusAdmin, NewTopic, WriteRecord};
use levada_connector_api::{
    Committed, Config, ConnectorError, Result, SinkRecord, SinkTask, SinkTaskContext, TopicPartition,
};
use parking_lot::Mutex;
use std::{sync::Arc, time::Duration};

type OnPut = Box<dyn FnMut(&dyn SinkTaskContext, &[SinkRecord]) -> Result<()> + Send>;

#[derive(Default)]
struct Probe {
    context: Option<Arc<dyn SinkTaskContext>>,
    seek_in_open: Option<i64>,
    pauses_in_open: Vec<TopicPartition>,
    pauses_in_pre_commit: Vec<TopicPartition>,
    on_put: Option<OnPut>,
    idle_put_interval: Option<Duration>,
    commit_interval: Option<Duration>,
    /// Added to each offset that `pre_commit` returns.
    shift: i64,
    written: Vec<(i32, i64)>,
    empty_puts: usize,
    pre_commits: usize,
    is_suspended: bool,
}

#[derive(Clone, Default)]
struct Task(Arc<Mutex<Probe>>);

impl Task {
    fn context(&self) -> Arc<dyn SinkTaskContext> {
        self.0.lock().context.clone().unwrap()
    }

    fn offsets(&self, partition: i32) -> Vec<i64> {
        self.0.lock().written.iter().filter(|(of, _)| *of == partition).map(|(_, offset)| *offset).collect()
    }
}

impl SinkTask for Task {
    fn start(&mut self, context: Arc<dyn SinkTaskContext>, _: Config) -> Result<()> {
        self.0.lock().context = Some(context);
        Ok(())
    }

    fn open(&mut self, _: &[Committed], _: &[TopicPartition]) -> Result<()> {
        let seek = self.0.lock().seek_in_open;
        if let Some(offset) = seek {
            self.context().seek(&partition("rows", 0), offset)?;
        }

        let partitions = self.0.lock().pauses_in_open.clone();
        self.context().pause(&partitions)
    }

    fn put(&mut self, records: &[SinkRecord]) -> Result<()> {
        let context = self.context();
        let mut probe = self.0.lock();
        if let Some(on_put) = &mut probe.on_put {
            on_put(&*context, records)?;
        }
        probe.empty_puts += usize::from(records.is_empty());
        probe.written.extend(records.iter().map(|record| (record.partition, record.offset)));
        Ok(())
    }

    fn pre_commit(&mut self, consumed: &[(TopicPartition, i64)]) -> Result<Vec<(TopicPartition, i64, String)>> {
        let context = self.context();
        let mut probe = self.0.lock();
        context.pause(&std::mem::take(&mut probe.pauses_in_pre_commit))?;
        probe.pre_commits += 1;
        Ok(consumed
            .iter()
            .map(|(partition, offset)| (partition.clone(), offset + probe.shift, String::new()))
            .collect())
    }

    fn idle_put_interval(&self) -> Option<Duration> {
        self.0.lock().idle_put_interval
    }

    fn commit_interval(&self) -> Option<Duration> {
        self.0.lock().commit_interval
    }

    fn is_movable(&self) -> bool {
        true
    }

    fn suspend(&mut self) {
        self.0.lock().is_suspended = true;
    }
}

fn partition(topic: &str, partition: i32) -> TopicPartition {
    TopicPartition { topic: topic.into(), partition }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_paused_partition_waits_while_the_others_flow() {
    // The first `pre_commit` comes when records are fetched but not yet put.
    for is_fetched in [false, true] {
        let (world, task, paused) = (World::new().await, Task::default(), vec![partition("two", 0)]);
        let topic = NewTopic { name: "two".to_owned(), partitions: Some(2), ..NewTopic::default() };
        world.bus.create_topic(topic).await.unwrap();
        let record = |number: i32| WriteRecord { partition: Some(number % 2), key: "k".into(), value: None };
        world.bus.write("two", (0..6).map(record).collect()).await.unwrap();
        if is_fetched {
            task.0.lock().pauses_in_pre_commit.clone_from(&paused);
        } else {
            task.0.lock().pauses_in_open.clone_from(&paused);
        }
        let handle = world.spawn_sink(&[("topics", "two")], Box::new(task.clone()));
        eventually("the task is suspended", || async { task.0.lock().is_suspended }).await;
        assert_eq!((task.offsets(0), task.offsets(1)), (vec![], vec![0, 1, 2]));
        let committed = world.bus.group_offsets("connect-s").await.unwrap();
        assert!(committed.iter().all(|known| known.partition.partition == 1 || known.offset == Some(0)));
        assert!(task.context().pause(&[partition("two", 2)]).unwrap_err().message.contains("two-2"));
        assert!(!task.context().has_error_reporter());

        task.context().resume(&paused).unwrap();
        eventually("the partition resumes", || async { task.offsets(0) == [0, 1, 2] }).await;
        handle.stop(Duration::from_secs(30)).await;
        assert_eq!((task.0.lock().empty_puts, world.trace()), (0, None));
        world.broker.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_seek_works_in_a_put_in_a_failed_put_and_from_another_thread() {
    let (world, task, mut puts) = (World::new().await, Task::default(), 0);
    task.0.lock().on_put = Some(Box::new(move |context, _| {
        puts += 1;
        match puts {
            1 => context.seek(&partition("rows", 0), 1),
            2 => context.seek(&partition("rows", 0), 2).and(Err(ConnectorError::retriable("busy"))),
            _ => Ok(()),
        }
    }));
    let handle = world.spawn_sink(&[("errors.log.enable", "true")], Box::new(task.clone()));
    eventually("all is committed", || async { world.committed().await == Some(3) }).await;
    assert_eq!(task.offsets(0), [0, 1, 2, 2]);
    assert!(task.context().has_error_reporter());

    task.context().pause(&[partition("rows", 0)]).unwrap();
    task.context().seek(&partition("rows", 0), 1).unwrap();
    eventually("the commit follows the seek", || async { world.committed().await == Some(1) }).await;
    task.context().resume(&[partition("rows", 0)]).unwrap();
    eventually("the records come again", || async { world.committed().await == Some(3) }).await;
    assert_eq!(task.offsets(0), [0, 1, 2, 2, 1, 2]);
    handle.stop(Duration::from_secs(30)).await;
    world.broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_group_follows_a_task_that_begins_at_the_end_of_a_quiet_topic() {
    for committed in [None, Some(1)] {
        let (world, task) = (World::new().await, Task::default());
        if committed.is_some() {
            world.bus.alter_group_offsets("connect-s", vec![(partition("rows", 0), committed)]).await.unwrap();
        }

        task.0.lock().seek_in_open = Some(3);
        let handle = world.spawn_sink(&[], Box::new(task.clone()));
        eventually("the group is at the task's offset", || async { world.committed().await == Some(3) }).await;
        assert_eq!((task.offsets(0), world.trace()), (vec![], None));

        handle.stop(Duration::from_secs(30)).await;
        world.broker.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_group_keeps_its_offset_if_a_task_begins_past_the_end() {
    let (world, task) = (World::new().await, Task::default());
    world.bus.alter_group_offsets("connect-s", vec![(partition("rows", 0), Some(1))]).await.unwrap();

    task.0.lock().seek_in_open = Some(99);
    let handle = world.spawn_sink(&[], Box::new(task.clone()));
    eventually("the task fails", || async { world.trace().is_some() }).await;
    handle.stop(Duration::from_secs(30)).await;

    assert_eq!(world.committed().await, Some(1));
    world.broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_task_that_acts_on_time_gets_empty_puts_and_decides_what_is_committed() {
    let (world, task) = (World::new().await, Task::default());
    task.0.lock().idle_put_interval = Some(Duration::from_millis(20));
    task.0.lock().commit_interval = Some(Duration::from_millis(50));
    task.0.lock().shift = 1;
    let handle = world.spawn_sink(&[], Box::new(task.clone()));
    eventually("it is asked repeatedly", || async { task.0.lock().pre_commits > 2 }).await;
    assert_eq!(
        (task.offsets(0), world.committed().await),
        (vec![0, 1, 2], None),
        "offsets that are too high are ignored"
    );
    for (shift, offset) in [(-1, 2), (0, 3)] {
        task.0.lock().shift = shift;
        eventually("the task's offset is committed", || async { world.committed().await == Some(offset) }).await;
    }
    let (empty_puts, pre_commits) = {
        let probe = task.0.lock();
        (probe.empty_puts, probe.pre_commits)
    };
    eventually("empty puts continue", || async { task.0.lock().empty_puts > empty_puts + 5 }).await;
    task.context().request_commit();
    eventually("a request counts without new records", || async { task.0.lock().pre_commits > pre_commits }).await;
    handle.stop(Duration::from_secs(30)).await;
    assert!(!task.0.lock().is_suspended);
    world.broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_task_that_acts_on_time_is_not_flushed_when_its_input_pauses() {
    let (world, task) = (World::new().await, Task::default());
    task.0.lock().idle_put_interval = Some(Duration::from_millis(20));
    let handle = world.spawn_sink(&[], Box::new(task.clone()));
    eventually("the records are put", || async { task.offsets(0) == [0, 1, 2] }).await;
    let empty_puts = task.0.lock().empty_puts;
    eventually("the input has paused", || async { task.0.lock().empty_puts > empty_puts + 20 }).await;
    assert!(task.0.lock().pre_commits <= 1, "only the one before the first put");
    task.context().request_commit();
    eventually("a request is followed", || async { world.committed().await == Some(3) }).await;
    handle.stop(Duration::from_secs(30)).await;
    world.broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_committed_after_a_raised_error() {
    let (world, task) = (World::new().await, Task::default());
    task.0.lock().on_put = Some(Box::new(|context, _| {
        context.raise_error(ConnectorError::fatal("the background write failed"));
        Ok(())
    }));
    world.spawn_sink(&[], Box::new(task.clone()));
    eventually("the task fails", || async { world.trace().is_some() }).await;
    assert!(world.trace().unwrap().contains("the background write failed"));
    assert_eq!(world.committed().await, Some(0));
    world.broker.shutdown().await;
}
