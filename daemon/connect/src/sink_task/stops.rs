//! The stopped tables of a sink task, whose other tables continue. Pure.
//!
//! [`levada_table_sync::target::stops`] has the rules. The runner withholds the records of a change log's table from its
//! stop on, and reopens it at its committed offset for an attempt (invariant 7).
//!
//! The reconciler stops the whole topic of a copy that a migration has left wrong. That stop gets no attempts, and the task
//! continues with its next record once the reconciler has withdrawn it.

use crate::task::{Stage, TaskFailure, TraceKinds};
use levada_bus::PartitionRecords;
use levada_connector_api::{ConnectorError, Diagnostic, ErrorKind, Fix, Remedy, Result, TopicPartition};
use levada_env::Instant;
use levada_status::repairs::StoppedCopy;
use levada_table_format::calls::{EndpointFault, FailureClass, ReportStops, Retry, TableFailure, TableId};
use levada_table_sync::{resync_remedy, target::stops::StopSchedule};
use std::collections::{BTreeMap, HashSet};

/// The stopped tables of one task.
pub(super) struct Stops {
    sink: String,
    /// The partitions whose records the runner withholds, and the topics of the reconciler's stopped copies.
    withheld: StopSchedule,
    /// The tables that the task attempts itself when they are due.
    of_task: StopSchedule,
    /// The version of the stopped copies that it has followed since the last rebalance.
    copies_version: Option<u64>,
}

impl Stops {
    pub(super) fn new(sink: &str) -> Self {
        Self {
            sink: sink.to_owned(),
            withheld: StopSchedule::default(),
            of_task: StopSchedule::default(),
            copies_version: None,
        }
    }

    /// Each new table causes a rebalance, which must not hide the stops of the others.
    pub(super) fn assigned(&mut self, owned: &[TopicPartition]) {
        let kept: HashSet<_> = if self.has_withheld() { owned.iter().collect() } else { HashSet::new() };
        self.withheld.retain(owned.len(), |table| partition_of(table).is_none_or(|own| kept.contains(own)));
        self.copies_version = None;
    }

    /// Whether it has yet to follow the stopped copies of this version.
    pub(super) fn lacks_copies(&self, version: u64) -> bool {
        self.copies_version != Some(version)
    }

    /// Follows the sink's stopped `copies`, each with its topic and its source. Returns the `owned` partitions that resume.
    pub(super) fn follow_copies(
        &mut self,
        version: u64,
        mut copies: BTreeMap<String, (String, StoppedCopy)>,
        owned: &[TopicPartition],
        now: Instant,
    ) -> Vec<TopicPartition> {
        self.copies_version = Some(version);
        copies.retain(|topic, _| owned.iter().any(|partition| *partition.topic == **topic));
        if copies.is_empty() && !self.has_stopped_copy() {
            return Vec::new();
        }

        let resumes =
            |partition: &&TopicPartition| self.is_copy_stopped(partition) && !copies.contains_key(&*partition.topic);
        let resumed = owned.iter().filter(resumes).cloned().collect();

        self.withheld
            .retain(owned.len(), |table| !matches!(table, TableId::Topic(topic) if !copies.contains_key(topic)));
        for (topic, (source, copy)) in copies {
            self.withheld.fail(TableId::Topic(topic), wrong_copy(&source, &copy), now.into_std());
        }
        resumed
    }

    /// Whether the reconciler has stopped the copy that a partition feeds.
    pub(super) fn is_copy_stopped(&self, partition: &TopicPartition) -> bool {
        self.has_stopped_copy() && self.withheld.waiting(&TableId::Topic(partition.topic.to_string())).is_some()
    }

    fn has_stopped_copy(&self) -> bool {
        self.withheld.tables().any(|table| matches!(table, TableId::Topic(_)))
    }

    /// Serves the task's list of the tables that it has set aside.
    pub(super) fn update(&mut self, request: ReportStops, now: Instant) -> Vec<Retry> {
        self.of_task.update(request, now.into_std())
    }

    /// Withholds a table's records from `offset` on, or returns the error if it concerns the whole task. Even the task's
    /// only table stops alone, because the topics of the others may not exist yet.
    pub(super) fn withhold(
        &mut self,
        stage: Stage,
        partition: &TopicPartition,
        offset: i64,
        error: ConnectorError,
        now: Instant,
    ) -> Result<()> {
        let Some(class) = classify(&error) else { return Err(error) };
        if self.withheld_from(partition).is_some_and(|known| known <= offset) {
            return Ok(());
        }

        let is_denied = stage == Stage::TaskPut && error.rejection().is_some();
        let failure = TableFailure {
            offset: Some(offset),
            fault: is_denied.then_some(EndpointFault::Denied),
            remedies: vec![self.remedy(class, stage, partition, offset)],
            ..TableFailure::new(class, error.message)
        };
        self.withheld.fail(TableId::Partition(partition.clone()), failure, now.into_std());
        Ok(())
    }

    /// `errors.tolerance=all` is no remedy: every row may have this error, and would then be dropped.
    fn remedy(&self, class: FailureClass, stage: Stage, partition: &TopicPartition, offset: i64) -> Remedy {
        let sink = self.sink.as_str();
        let restart = |instruction| Remedy::fix(instruction, Fix::Restart { connector: sink.to_owned() });
        if class == FailureClass::Target {
            return restart("The table resumes by itself once this error has ended. To retry at once, run");
        }

        if let Some(record) = stage.unreadable_record(partition, offset) {
            return record.skip(sink);
        }

        if stage == Stage::Transformation {
            let instruction =
                "Change the transform, or give it a predicate that leaves out this table. To see its keys, run";
            return Remedy::levada(instruction, "connectors config", &[sink], &[]);
        }
        restart(
            "Change the sink's configuration so that it takes this record. If you correct the target instead, then run",
        )
    }

    /// The first offset that the task does not get. `None` during an attempt.
    fn withheld_from(&self, partition: &TopicPartition) -> Option<i64> {
        self.withheld.waiting(&TableId::Partition(partition.clone()))?.offset
    }

    /// Removes the records from their table's stop on. Returns whether the fetch has passed a stop.
    pub(super) fn cut(&self, fetched: &mut PartitionRecords) -> bool {
        let Some(offset) = self.withheld_from(&fetched.partition) else { return false };
        if fetched.next_offset <= offset {
            return false;
        }

        fetched.records.retain(|record| record.offset < offset);
        fetched.next_offset = offset;
        true
    }

    pub(super) fn has_withheld(&self) -> bool {
        self.withheld.tables().next().is_some()
    }

    pub(super) fn withheld(&self) -> impl Iterator<Item = &TopicPartition> {
        self.withheld.tables().filter_map(partition_of)
    }

    /// Whether the runner has attempts to make or waits for the reconciler, so that it must not sleep.
    pub(super) fn has_retries(&self) -> bool {
        self.withheld.has_retries() || self.has_stopped_copy()
    }

    /// Begins the attempts that are due for the partitions which `can_reopen`, and returns those.
    pub(super) fn begin_due(
        &mut self,
        now: Instant,
        can_reopen: impl Fn(&TopicPartition) -> bool,
    ) -> Vec<TopicPartition> {
        let begun = self.withheld.begin_due(now.into_std(), |table| partition_of(table).is_some_and(&can_reopen));
        begun.iter().filter_map(partition_of).cloned().collect()
    }

    /// The reopened partitions, each with the offset at which it had stopped.
    pub(super) fn attempts(&self) -> Vec<(TopicPartition, i64)> {
        let running = self.withheld.running();
        running.filter_map(|(table, failure)| Some((partition_of(table)?.clone(), failure.offset?))).collect()
    }

    /// Ends the stop of a reopened partition, unless it has stopped again meanwhile.
    pub(super) fn end_attempt(&mut self, partition: &TopicPartition) {
        if self.withheld_from(partition).is_none() {
            self.withheld.end(&TableId::Partition(partition.clone()));
        }
    }

    /// The reports of all stopped tables, if they have changed since the last call.
    pub(super) fn take_reports(&mut self) -> Option<Vec<Diagnostic>> {
        let changes = [self.withheld.take_has_new_reports(), self.of_task.take_has_new_reports()];
        changes.contains(&true).then(|| [self.withheld.reports(), self.of_task.reports()].concat())
    }
}

fn wrong_copy(source: &str, copy: &StoppedCopy) -> TableFailure {
    let table = copy.table.as_str();
    let message = format!(
        "a migration has renamed or converted a column of {table}, and new rows would not fit those of the copy; its \
         records wait in the topic"
    );

    let resync = "If the key or a type has changed, alter the target first. To correct the copy, run";
    let remedies = vec![
        resync_remedy(resync, Some(source), table, copy.max_deletes),
        Remedy::levada("To continue with the copy as it is, run", "resync", &[source, table], &["--dismiss"]),
    ];
    TableFailure { remedies, ..TableFailure::new(FailureClass::Record, message) }
}

/// `None` for an error of the whole task. The worker restarts a task after a transient error.
fn classify(error: &ConnectorError) -> Option<FailureClass> {
    let failure = TaskFailure::put(error);
    if failure.cancelled || TraceKinds::decode(&failure.trace).is_retriable {
        return None;
    }
    Some(if error.kind == ErrorKind::Data { FailureClass::Record } else { FailureClass::Target })
}

fn partition_of(table: &TableId) -> Option<&TopicPartition> {
    match table {
        TableId::Partition(partition) => Some(partition),
        TableId::Topic(_) | TableId::Name(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_connector_api::Severity;
    use levada_table_format::calls::StoppedTable;
    use std::time::Duration;

    fn table(topic: &str) -> TopicPartition {
        TopicPartition { topic: topic.into(), partition: 0 }
    }

    fn two_tables() -> Stops {
        let mut stops = Stops::new("lake");
        stops.assigned(&[table("a"), table("b")]);
        stops
    }

    #[test]
    fn only_a_transient_error_fails_the_task_and_a_target_that_takes_no_table_stalls_it() {
        let mut stops = two_tables();
        let now = Instant::now();
        let outage = ConnectorError::retries_used_up("gave up", ConnectorError::retriable("timeout"));
        assert!(stops.withhold(Stage::TaskPut, &table("a"), 0, outage, now).is_err());

        for (topic, severity) in [("a", Severity::Degraded), ("b", Severity::Stalled)] {
            stops.withhold(Stage::TaskPut, &table(topic), 0, ConnectorError::fatal("denied"), now).unwrap();
            assert_eq!(stops.take_reports().unwrap()[0].severity, severity);
        }
    }

    #[test]
    fn an_attempt_ends_a_stop_unless_the_target_has_rejected_it() {
        let mut stops = two_tables();
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        stops.withhold(Stage::TaskPut, &table("a"), 7, ConnectorError::fatal("denied"), at(0)).unwrap();
        stops.withhold(Stage::TaskPut, &table("b"), 7, ConnectorError::data("too wide"), at(0)).unwrap();

        assert_eq!(stops.begin_due(at(1), |_| true), [table("a")]);
        stops.withhold(Stage::TaskPut, &table("a"), 7, ConnectorError::fatal("denied"), at(1)).unwrap();
        stops.end_attempt(&table("a"));
        assert_eq!(stops.begin_due(at(2), |_| true), []);
        assert_eq!(stops.begin_due(at(3), |_| true), [table("a")]);
        assert_eq!(stops.attempts(), [(table("a"), 7)]);

        stops.end_attempt(&table("a"));
        assert_eq!(stops.take_reports().unwrap().len(), 1);
        assert!(!stops.has_retries());
    }

    #[test]
    fn a_table_that_its_task_retries_is_reported_and_keeps_its_records() {
        let mut stops = two_tables();
        let failure = TableFailure { offset: Some(7), ..TableFailure::new(FailureClass::Target, "locked") };
        let tables = vec![StoppedTable { table: TableId::Partition(table("a")), failure: Some(failure) }];

        stops.update(ReportStops { tables, table_count: 2 }, Instant::now());

        assert_eq!(stops.take_reports().unwrap()[0].message, "the table of topic a has stopped at offset 7: locked");
        assert_eq!(stops.withheld_from(&table("a")), None);
    }

    #[test]
    fn a_wrong_copy_stays_stopped_through_a_rebalance_until_the_reconciler_withdraws_it() {
        let copy = StoppedCopy { table: "public.a".to_owned(), max_deletes: None };
        let copies = ["a", "of-another-task"].map(|topic| (topic.to_owned(), ("shop".to_owned(), copy.clone())));
        let owned = [table("a"), table("b")];

        let mut stops = two_tables();
        assert_eq!(stops.follow_copies(1, copies.into(), &owned, Instant::now()), []);
        assert_eq!(owned.each_ref().map(|partition| stops.is_copy_stopped(partition)), [true, false]);
        assert!(!stops.lacks_copies(1));

        let reports = stops.take_reports().unwrap();
        assert_eq!(reports.len(), 1);
        assert_eq!(reports[0].severity, Severity::Degraded);
        assert_eq!(reports[0].remedies[0].action.to_string(), "levada resync shop public.a");

        stops.assigned(&owned);
        assert!(stops.is_copy_stopped(&table("a")));
        assert!(stops.lacks_copies(1));

        assert_eq!(stops.follow_copies(2, BTreeMap::new(), &owned, Instant::now()), [table("a")]);
        assert_eq!(stops.take_reports(), Some(Vec::new()));
        assert!(!stops.has_retries());
    }

    #[test]
    fn only_a_record_that_cannot_be_read_is_skipped() {
        for (stage, error, command) in [
            (Stage::ValueConverter, ConnectorError::data("no JSON"), "levada offsets set lake a/0=8 --stop"),
            (Stage::ValueConverter, ConnectorError::fatal("denied"), "levada connectors restart lake"),
            (Stage::Transformation, ConnectorError::data("no field"), "levada connectors config lake"),
            (Stage::TaskPut, ConnectorError::data("too wide"), "levada connectors restart lake"),
        ] {
            let mut stops = two_tables();
            stops.withhold(stage, &table("a"), 7, error, Instant::now()).unwrap();

            assert_eq!(stops.take_reports().unwrap()[0].remedies[0].action.to_string(), command);
        }
    }

    #[test]
    fn the_earliest_stop_lasts_while_its_partition_is_assigned() {
        let mut stops = two_tables();
        for offset in [7, 3, 9] {
            let error = ConnectorError::data("too wide");
            stops.withhold(Stage::TaskPut, &table("a"), offset, error, Instant::now()).unwrap();
        }

        stops.assigned(&[table("a"), table("c")]);
        assert_eq!(stops.take_reports().unwrap()[0].message, "the table of topic a has stopped at offset 3: too wide");

        stops.assigned(&[table("c")]);
        assert!(!stops.has_withheld());
    }
}
