//! Computes the watermarks of one task from snapshots. Pure.

use super::{
    plan::{Clock, WatermarkPlan},
    snapshot::{Ends, Snapshot, Upstream},
};
use crate::task::{ClockId, Input};
use levada_env::Instant;
use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};

/// The maximum number of watermarks that wait for a task to catch up. Beyond this limit, the watermark advances in
/// larger steps.
const MAX_PENDING: usize = 1024;

/// The watermarks of one task.
#[derive(Debug, Default)]
pub(crate) struct Watermarks {
    trackers: BTreeMap<ClockId, Tracker>,
    current: BTreeMap<ClockId, i64>,
}

impl Watermarks {
    /// Applies a snapshot. `inputs` are the task's partitions, and `idle` is `watermark.idle.ms`.
    pub(crate) fn observe(
        &mut self,
        plan: &WatermarkPlan,
        sub_topology: usize,
        snapshot: &Snapshot,
        inputs: &[Input],
        (now, idle): (Instant, Duration),
    ) {
        for (id, clock) in plan.clocks.iter().enumerate().filter(|(_, clock)| clock.sub_topology == sub_topology) {
            self.trackers.entry(id).or_default().observe(plan, clock, snapshot, inputs, (now, idle));
        }
    }

    /// Adopts the watermarks whose records the task has processed. Returns whether any has advanced.
    pub(crate) fn update(&mut self, inputs: &[Input]) -> bool {
        let is_reached =
            |(input, end): &(usize, i64)| inputs.get(*input).is_some_and(|input| input.position >= Some(*end));
        let mut has_advanced = false;
        for (id, tracker) in &mut self.trackers {
            while let Some(pending) = tracker.pending.front().filter(|pending| pending.ends.iter().all(is_reached)) {
                self.current.insert(*id, pending.watermark);
                tracker.pending.pop_front();
                has_advanced = true;
            }
        }
        has_advanced
    }

    /// The watermark of each clock that has one, in ms.
    pub(crate) fn current(&self) -> &BTreeMap<ClockId, i64> {
        &self.current
    }

    /// The smallest watermark in ms, -1 while one is unknown; `None` if the task needs none.
    pub(crate) fn earliest(&self) -> Option<i64> {
        self.trackers.keys().map(|id| self.current.get(id).copied().unwrap_or(-1)).min()
    }
}

/// A watermark that becomes valid once the task has processed the given inputs up to the given offsets.
#[derive(Debug)]
struct Pending {
    watermark: i64,
    ends: Vec<(usize, i64)>,
}

/// Detects idle upstream tasks. An idle task lets the watermark advance only up to a time that was seen before its
/// input was found empty. So a stale report is never mistaken for current idleness.
#[derive(Debug)]
struct IdleCheck {
    since: Instant,
    /// The largest time of any upstream task when the check started.
    latest: i64,
    /// The time of each upstream task when the check started; `None` once that task is known to be idle or active.
    times: Vec<Option<i64>>,
    /// The end offsets after the idle time had passed.
    ends: Option<Arc<Ends>>,
}

/// The watermark of one clock.
#[derive(Debug, Default)]
struct Tracker {
    /// How far each upstream task lets the watermark advance.
    bounds: Vec<i64>,
    check: Option<IdleCheck>,
    pending: VecDeque<Pending>,
}

impl Tracker {
    fn observe(
        &mut self,
        plan: &WatermarkPlan,
        clock: &Clock,
        snapshot: &Snapshot,
        inputs: &[Input],
        (now, idle): (Instant, Duration),
    ) {
        if let Some(check) = &mut self.check
            && snapshot.started >= check.since + idle
        {
            check.ends.get_or_insert_with(|| snapshot.ends.clone());
        }
        let ends = self.check.as_ref().and_then(|check| check.ends.as_ref()).unwrap_or(&snapshot.ends);
        let mut upstream: Vec<_> =
            clock.writers.iter().flat_map(|node| snapshot.upstream(plan, &plan.writers[node], ends)).collect();
        let (mut latest, mut own_ends) = (-1, Vec::new());
        for (index, input) in inputs.iter().enumerate() {
            let Some(topic) = clock.inputs.iter().find(|topic| topic.name == input.topic) else { continue };
            let end = |ends: &Ends| ends.get(&(input.topic.clone(), input.partition)).copied().unwrap_or(i64::MAX);
            // Include the processed records, because no commit reports the timestamps of records that an earlier
            // version wrote.
            latest = latest.max(input.processed_time);
            if topic.is_repartition {
                own_ends.push((index, end(&snapshot.ends)));
            } else {
                upstream.push(Upstream {
                    time: input.processed_time,
                    is_drained: input.position >= Some(end(ends)),
                    limit: i64::MAX,
                });
            }
        }
        let before = self.watermark();
        self.raise_bounds(&upstream);
        let watermark = self.watermark();
        let latest = upstream.iter().map(|one| one.time).fold(latest, i64::max);
        if self.check.is_none() && latest > watermark {
            self.check = Some(IdleCheck {
                since: now,
                latest,
                times: upstream.iter().map(|one| Some(one.time)).collect(),
                ends: None,
            });
        }
        if watermark > before {
            self.pending.truncate(MAX_PENDING - 1);
            self.pending.push_back(Pending { watermark, ends: own_ends });
        }
    }

    fn watermark(&self) -> i64 {
        self.bounds.iter().copied().min().unwrap_or(-1)
    }

    fn raise_bounds(&mut self, upstream: &[Upstream]) {
        self.bounds.resize(upstream.len(), -1);
        for (bound, one) in self.bounds.iter_mut().zip(upstream) {
            *bound = one.time.max(*bound);
        }
        let Some(check) = &mut self.check else { return };
        for ((bound, time), one) in self.bounds.iter_mut().zip(&mut check.times).zip(upstream) {
            if *time != Some(one.time) {
                *time = None;
            } else if check.ends.is_some() && one.is_drained {
                *bound = check.latest.min(one.limit).max(*bound);
                *time = None;
            }
        }
        if check.times.iter().all(Option::is_none) {
            self.check = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{super::snapshot::Commit, *};
    use crate::{
        Consumed, KStream, StreamsBuilder, TimeWindows,
        runtime::plan::{Counts, plan},
        task::{watermark_name, written_name},
    };

    const SECOND: Duration = Duration::from_secs(1);

    /// Partition 0 of the last sub-topology, and the snapshot that it sees next.
    struct Downstream {
        plan: WatermarkPlan,
        sub_topology: usize,
        watermarks: Watermarks,
        inputs: Vec<Input>,
        snapshot: Snapshot,
    }

    impl Downstream {
        /// A windowed count of the stream that `build` returns. Input topics have `partitions` partitions.
        fn new(partitions: i32, build: impl Fn(&StreamsBuilder) -> KStream<String, String>) -> Self {
            let builder = StreamsBuilder::new();
            build(&builder).group_by_key().windowed_by(TimeWindows::of_size_with_no_grace(SECOND)).count("counts");
            let topology = builder.build().unwrap();
            let external: Counts =
                topology.source_topics().into_iter().map(|topic| (topic.to_owned(), partitions)).collect();
            let plan = WatermarkPlan::new(&topology, &plan(&topology, &external).unwrap(), &external, &str::to_owned);
            let topics = plan.clocks.last().map(|clock| clock.inputs.clone()).unwrap_or_default();
            let inputs = topics
                .iter()
                .map(|topic| Input { position: Some(0), ..Input::new(topic.name.clone(), 0, 0) })
                .collect();
            let ends = Arc::new(topics.into_iter().map(|topic| ((topic.name, 0), 0)).collect());
            let snapshot = Snapshot { started: Instant::now(), commits: std::collections::HashMap::new(), ends };
            Self {
                plan,
                sub_topology: topology.sub_topologies.len() - 1,
                watermarks: Watermarks::default(),
                inputs,
                snapshot,
            }
        }

        fn end(&mut self, topic: &str, partition: i32, end: i64) {
            Arc::make_mut(&mut self.snapshot.ends).insert((topic.into(), partition), end);
        }

        /// An upstream task commits the end of its input, having written up to `written` to `to` with its own `watermark`.
        fn commit(&mut self, (topic, partition): (&str, i32), offset: i64, to: &str, written: i64, watermark: i64) {
            let to = format!("{to}-repartition");
            let times = [(written_name(&to), written), (watermark_name(&to), watermark)].into();
            self.snapshot.commits.insert((topic.into(), partition), Commit { offset, time: written, times });
            self.end(topic, partition, offset);
        }

        /// The watermark after a snapshot in each of the next seconds.
        fn after(&mut self, seconds: usize) -> i64 {
            for _ in 0..seconds {
                self.snapshot.started += SECOND;
                let time = (self.snapshot.started, 2 * SECOND);
                self.watermarks.observe(&self.plan, self.sub_topology, &self.snapshot, &self.inputs, time);
                self.watermarks.update(&self.inputs);
            }
            self.watermarks.earliest().unwrap()
        }
    }

    fn once(builder: &StreamsBuilder) -> KStream<String, String> {
        builder.stream("in").repartition("a")
    }

    #[test]
    fn records_of_a_single_task_need_no_watermark() {
        assert!(Downstream::new(1, once).plan.clocks.is_empty());
        assert!(Downstream::new(4, |builder| builder.stream("in")).plan.clocks.is_empty());
    }

    #[test]
    fn the_watermark_is_the_minimum_once_the_reported_records_are_processed() {
        let mut task = Downstream::new(2, once);
        task.commit(("in", 0), 5, "a", 900, -1);
        assert_eq!(task.after(9), -1, "the other task has never committed");
        task.commit(("in", 1), 5, "a", 100, -1);
        task.end("in", 1, 6);
        task.end("a-repartition", 0, 7);
        assert_eq!(task.after(9), -1);
        task.inputs[0].position = Some(7);
        assert_eq!(task.after(1), 100);
    }

    #[test]
    fn an_idle_task_holds_the_watermark_again_when_it_is_killed_and_its_input_grows() {
        let mut task = Downstream::new(2, once);
        task.commit(("in", 0), 5, "a", 900, -1);
        task.commit(("in", 1), 0, "a", -1, -1);
        assert_eq!([task.after(2), task.after(1)], [-1, 900]);
        task.commit(("in", 0), 9, "a", 5_000, -1);
        assert_eq!(task.after(1), 900);
        task.end("in", 1, 3);
        assert_eq!(task.after(100), 900);
        task.commit(("in", 1), 3, "a", 1_000, -1);
        assert_eq!([task.after(1), task.after(3)], [1_000, 5_000]);
    }

    #[test]
    fn a_task_that_keeps_up_with_older_records_is_not_idle() {
        let mut task = Downstream::new(2, once);
        task.commit(("in", 0), 5, "a", 900, -1);
        for time in 1..20 {
            task.commit(("in", 1), time, "a", time, -1);
            assert_eq!(task.after(1), time);
        }
    }

    #[test]
    fn a_busy_task_that_writes_nothing_is_idle() {
        let mut task = Downstream::new(2, once);
        task.commit(("in", 0), 5, "a", 900, -1);
        for offset in 1..6 {
            task.commit(("in", 1), offset, "a", -1, -1);
            task.end("in", 1, offset + 1);
            task.after(1);
        }
        assert_eq!(task.after(0), 900);
    }

    #[test]
    fn a_task_whose_join_waits_for_a_table_is_not_idle() {
        let mut task = Downstream::new(2, |builder| {
            let rows = builder.table::<String, String>(Consumed::cdc("rows"), "rows");
            builder.stream::<String, String>("in").join_table(&rows, |value, _| value.clone()).repartition("a")
        });
        let join = |task: &mut Downstream, partition: i32, written: i64, watermark: i64| {
            task.commit(("rows", partition), 5, "rows", 50, -1);
            task.commit(("rows-repartition", partition), 5, "a", written, watermark);
            task.commit(("in", partition), 5, "a", written, watermark);
        };
        join(&mut task, 0, 900, 900);
        join(&mut task, 1, -1, -1);
        assert_eq!(task.after(20), -1, "the records of the second task are still in its buffer");
        join(&mut task, 1, 100, 900);
        assert_eq!(task.after(20), 900);
    }

    #[test]
    fn a_task_that_waits_for_its_own_upstream_is_not_idle() {
        let mut task = Downstream::new(2, |builder| builder.stream("other").merge(&once(builder).repartition("b")));
        task.sub_topology = task.plan.clocks.last().unwrap().sub_topology;
        task.inputs.iter_mut().find(|input| &*input.topic == "other").unwrap().processed_time = 9_000;
        task.commit(("in", 0), 5, "a", 900, -1);
        task.commit(("in", 1), 5, "a", 100, -1);
        task.end("in", 1, 6);
        let middle = |task: &mut Downstream, watermark| {
            for partition in 0..2 {
                task.commit(("a-repartition", partition), 5, "b", 900, watermark);
            }
            task.after(20)
        };
        assert_eq!(middle(&mut task, 100), 100);
        task.commit(("in", 1), 6, "a", 200, -1);
        assert_eq!(middle(&mut task, 200), 200, "the tasks between may still release records");
        assert_eq!(middle(&mut task, 900), 9_000);
    }
}
