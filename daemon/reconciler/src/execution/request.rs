//! Accepts or rejects a user's request for a resynchronization, and plans its repairs.

use super::{
    comparison::Scope,
    rejection::{InvalidRequest, KEYLESS},
    run_report::{ResyncSink, ResyncTable, StoppedRepair},
    schedule::Batch,
    survey::Survey,
};
use crate::{
    pipeline::Pipeline,
    planning::{self, Consumers, NeedsUser, TableFacts, Trigger},
};
use levada_connector_api::{Diagnostic, Fix, TableCondition};
use levada_table_format::records::DeleteLimit;
use levada_table_sync::{TableRecord, target::Confirmation};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The tables that the rejection of an unknown one names.
const NAMED_TABLES: usize = 20;

/// The body of `POST /v1/connectors/{connector}/resync`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ResyncRequest {
    /// The source's tables, or their topics. An empty list selects those that it reports as changed.
    pub tables: Vec<String>,
    /// Whether all captured tables are selected.
    pub all: bool,
    /// The most rows that may be deleted from one copy.
    pub max_deletes: Option<u64>,
    /// Whether only the plan is returned.
    pub dry_run: bool,
    /// Whether it accepts no [hazard](ResyncTable::hazard), and no truncation beyond its limit on deletes. A dry run only names these.
    pub cautious: bool,
    /// Whether renamed tables move to the topics of their present names. Older workers reject the member.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub rename_topic: bool,
}

impl ResyncRequest {
    /// The most tables of one run.
    pub const MAX_TABLES: usize = Batch::MAX_TABLES;
}

/// The tables that one verification repairs.
pub(crate) struct Repair {
    pub scope: Scope,
    /// Whether the sink reads the tables' own topics, and so certainly has them.
    pub is_direct: bool,
}

/// What a resynchronization will do.
#[derive(Default)]
pub(crate) struct Plan {
    /// The tables as they are when it is planned.
    pub records: Vec<TableRecord>,
    pub tables: Vec<ResyncTable>,
    pub topics: BTreeSet<String>,
    pub repairs: Vec<Repair>,
    /// The tables without a key whose rows would only be added to those of their copies, so that they are not read.
    pub irreplaceable: Vec<String>,
    /// The limits of a user's request. `None` for an automatic run.
    pub confirmation: Option<Confirmation>,
    /// See [`ResyncRequest::cautious`].
    pub is_cautious: bool,
    /// The request, if it is for all tables. It also means those that the source finds after a gap.
    pub request_for_all: Option<ResyncRequest>,
}

impl Plan {
    /// Only sends the rows. The repairs of a mirror's copies are separate steps, so that a sink that lags delays no
    /// other table.
    pub(crate) fn automatic(records: Vec<TableRecord>) -> Self {
        let table = |record: &TableRecord| ResyncTable { table: record.table.clone(), ..ResyncTable::default() };
        Self { tables: records.iter().map(table).collect(), records, ..Self::default() }
    }

    pub(crate) fn requested(pipeline: &Pipeline, request: &ResyncRequest) -> Result<Self, InvalidRequest> {
        let consumers = Consumers::of(pipeline);

        let request_for_all = request.all.then(|| request.clone());
        let mut plan = Self { is_cautious: request.cautious, request_for_all, ..Self::default() };
        for record in select_tables(&consumers, request)? {
            plan.add(&consumers, record, request)?;
        }

        if let Some(table) = plan.irreplaceable.first().filter(|_| plan.irreplaceable.len() == plan.records.len()) {
            return Err(InvalidRequest::Keyless(pipeline.name().to_owned(), table.clone()));
        }
        if request.cautious && !request.dry_run {
            plan.tables.iter().try_for_each(|table| check_cautious(table, request.max_deletes))?;
        }
        Ok(plan)
    }

    fn add(
        &mut self,
        consumers: &Consumers<'_>,
        record: &TableRecord,
        request: &ResyncRequest,
    ) -> Result<(), InvalidRequest> {
        let max_deletes = request.max_deletes;
        let pipeline = consumers.pipeline;
        let facts = consumers.facts(record);
        let has_lost_rows = planning::request_deletes_any(&facts);
        let hazard = planning::plan(&facts, Trigger::Request).err();
        let limits_logs = planning::limits_logs(&facts);
        let stopped_repair = stopped_repair(&facts);

        let truncates = facts.source.replaces_copies || facts.source.truncates_first;
        if record.is_keyless && !truncates && !facts.has_log() {
            let table = record.table.clone();
            self.irreplaceable.push(table.clone());
            self.records.push(record.clone());
            self.tables.push(ResyncTable { table, reason: Some(KEYLESS.to_owned()), ..ResyncTable::default() });
            return Ok(());
        }

        // One limit holds for the plan, the resynchronization and the repairs (invariant 15).
        let limit = DeleteLimit::new(max_deletes, has_lost_rows);
        self.confirmation.get_or_insert_default().0.insert(record.table.clone(), limit);
        for sink in facts.keyed() {
            check_enforceable(pipeline, record, &sink.name, limit)?;
            self.add_repair(&record.table, &sink.name, sink.is_direct, limit);
        }

        let unrepairable = consumers.unrepairable_logs(record);
        let mut resynced_sinks: Vec<_> =
            facts.logs().filter(|log| log.application.is_none()).map(|log| log.name.clone()).collect();
        resynced_sinks.retain(|log| !pipeline.is_mirror() && unrepairable.iter().all(|(sink, _)| sink != log));

        // Beside a keyed copy, the limit is that copy's, and its report has printed it.
        let is_ignored = !facts.has_keyed_copy() && limit != DeleteLimit::UNLIMITED;
        if let Some((rows, log)) = max_deletes.zip(resynced_sinks.first()).filter(|_| is_ignored) {
            let source = pipeline.name().to_owned();
            return Err(InvalidRequest::TruncatesLog(source, record.table.clone(), log.clone(), rows));
        }

        let keyed = facts.keyed().map(|sink| sink.name.clone());
        let mut emptied_sinks: Vec<_> = keyed.filter(|sink| is_truncated(pipeline, record, sink)).collect();
        let empties_copy = !emptied_sinks.is_empty() && !has_lost_rows;
        emptied_sinks.extend(resynced_sinks.iter().cloned());

        self.records.push(record.clone());
        self.topics.extend(pipeline.topics(record));
        self.tables.push(ResyncTable {
            table: record.table.clone(),
            has_lost_rows,
            sinks: facts.keyed().map(|sink| ResyncSink { sink: sink.name.clone(), ..ResyncSink::default() }).collect(),
            other_sinks: consumers.unkeyed(record).map(|sink| sink.name().to_owned()).collect(),
            hides_archive: record.has_archive && pipeline.source.connector.rows.truncates_before_snapshot,
            resynced_sinks,
            needs_no_limit: empties_copy || (limits_logs && !emptied_sinks.is_empty()),
            emptied_sinks,
            stopped_repair,
            hazard,
            topics: pipeline.topics(record),
            new_topic: record.named_topic.clone().filter(|_| request.rename_topic),
            ..ResyncTable::default()
        });
        Ok(())
    }

    /// A table that the sink may lack is repaired alone, because it would fail a shared verification.
    fn add_repair(&mut self, table: &str, sink: &str, is_direct: bool, limit: DeleteLimit) {
        let is_alike = |repair: &&mut Repair| {
            is_direct && repair.is_direct && repair.scope.sink == sink && repair.scope.limit == limit
        };
        if let Some(repair) = self.repairs.iter_mut().find(is_alike) {
            repair.scope.tables.push(table.to_owned());
            return;
        }

        let tables = vec![table.to_owned()];
        let scope = Scope { sink: sink.to_owned(), tables, repairs: true, limit, is_requested: true };
        self.repairs.push(Repair { scope, is_direct });
    }
}

/// The repair of a change log by key that only the limit on deletes has stopped.
fn stopped_repair(facts: &TableFacts) -> Option<StoppedRepair> {
    match planning::plan(facts, Trigger::Change) {
        Err(NeedsUser::TooManyDeletes { sink, rows }) => Some(StoppedRepair { sink, extra_rows: rows }),
        _ => None,
    }
}

/// Whether a resynchronization empties the copy in this keyed sink.
fn is_truncated(pipeline: &Pipeline, record: &TableRecord, sink: &str) -> bool {
    let source = pipeline.source.connector.rows;
    pipeline.sink(sink).is_some_and(|sink| sink.connector.rows.is_emptied_by(source, record.keeps_rows_in_refill()))
}

/// The state may have changed since the client's dry run.
fn check_cautious(table: &ResyncTable, max_deletes: Option<u64>) -> Result<(), InvalidRequest> {
    if let Some(hazard) = table.hazard.clone() {
        return Err(InvalidRequest::Hazardous(table.table.clone(), hazard));
    }
    if table.needs_no_limit && max_deletes != Some(u64::MAX) {
        return Err(InvalidRequest::ExceedsLimit(table.table.clone()));
    }
    Ok(())
}

/// No sink can limit what a truncation deletes at once (invariant 15).
fn check_enforceable(
    pipeline: &Pipeline,
    record: &TableRecord,
    sink: &str,
    limit: DeleteLimit,
) -> Result<(), InvalidRequest> {
    if is_truncated(pipeline, record, sink) && limit != DeleteLimit::UNLIMITED {
        return Err(InvalidRequest::EmptiesCopy(pipeline.name().to_owned(), record.table.clone(), sink.to_owned()));
    }
    Ok(())
}

type Captured<'a> = BTreeMap<&'a str, &'a TableRecord>;

/// The captured tables that a request means.
fn select_tables<'a>(
    consumers: &Consumers<'a>,
    request: &ResyncRequest,
) -> Result<Vec<&'a TableRecord>, InvalidRequest> {
    let source = consumers.pipeline.name().to_owned();
    let mut captured: Captured<'a> =
        consumers.pipeline.captured().map(|record| (record.table.as_str(), record)).collect();

    // A request by name confirms the new column of a table that its row filter has stopped.
    if !request.tables.is_empty() {
        let stopped = consumers.pipeline.current().filter(|record| awaits_request(consumers.pipeline, record));
        captured.extend(stopped.map(|record| (record.table.as_str(), record)));
    }
    if captured.is_empty() {
        return Err(InvalidRequest::NoTables(source));
    }
    if request.all && !request.tables.is_empty() {
        return Err(InvalidRequest::AllAndNamed(source));
    }

    // A plan lists all tables, so that a client can request them in parts.
    let count = if request.all && !request.dry_run { captured.len() } else { request.tables.len() };
    if count > Batch::MAX_TABLES {
        return Err(InvalidRequest::TooManyTables(source));
    }
    if request.all {
        return Ok(captured.into_values().collect());
    }

    let mut names = BTreeSet::new();
    for wanted in &request.tables {
        names.extend(named_tables(consumers, &captured, wanted)?);
    }
    if request.tables.is_empty() {
        names.extend(reported_tables(consumers, &captured));
    }

    let selected: Vec<_> = names.iter().filter_map(|name| captured.get(name.as_str()).copied()).collect();
    if selected.is_empty() {
        return Err(InvalidRequest::NothingReported(source));
    }
    Ok(selected)
}

/// Whether the source has stopped a table, and names its resynchronization as the remedy.
fn awaits_request(pipeline: &Pipeline, record: &TableRecord) -> bool {
    pipeline.source.connector.faults.iter().any(|report| {
        let Diagnostic { table, remedies, .. } = &report.diagnostic;
        let asks = remedies.iter().any(|remedy| matches!(remedy.fix, Some(Fix::Resync { .. })));
        asks && report.condition == Some(TableCondition::Stopped) && table.as_ref() == Some(&record.table)
    })
}

/// The table with this name, or else the tables of this topic, or else the table that has had the name. A sink's reports
/// know only the topic.
fn named_tables(
    consumers: &Consumers<'_>,
    captured: &Captured<'_>,
    wanted: &str,
) -> Result<Vec<String>, InvalidRequest> {
    if let Some(table) = find_table(wanted, captured.keys().copied())? {
        return Ok(vec![table]);
    }

    let pipeline = consumers.pipeline;
    let is_routed = consumers.routed_topics().iter().any(|topic| topic == wanted);
    let feeds = |record: &&TableRecord| record.topic == wanted || (is_routed && pipeline.is_routed(record));
    let mut found: Vec<_> = captured.values().copied().filter(feeds).map(|record| record.table.clone()).collect();

    // A stored report keeps the name that its table had then.
    if found.is_empty() {
        let mut renamed = captured.values().filter(|record| record.has_had_name(wanted));
        if let (Some(only), None) = (renamed.next(), renamed.next()) {
            found.push(only.table.clone());
        }
    }

    if found.is_empty() {
        let some: Vec<_> = captured.keys().take(NAMED_TABLES).copied().collect();
        return Err(InvalidRequest::UnknownTable(pipeline.name().to_owned(), wanted.to_owned(), some.join(", ")));
    }
    Ok(found)
}

/// The tables that have an open change, or a gap in a change log.
fn reported_tables(consumers: &Consumers<'_>, captured: &Captured<'_>) -> Vec<String> {
    let changed = Survey::of(consumers).tables.into_iter().filter(|report| !report.causes.is_empty());
    let with_gap = captured.values().filter(|record| consumers.facts(record).logs().any(|log| log.has_gap));

    let names = changed.map(|report| report.table).chain(with_gap.map(|record| record.table.clone()));
    names.take(Batch::MAX_TABLES).collect()
}

/// The table with this qualified name, or the only one that has this name in any schema.
pub(crate) fn find_table<'a>(
    wanted: &str,
    known: impl Iterator<Item = &'a str> + Clone,
) -> Result<Option<String>, InvalidRequest> {
    if known.clone().any(|name| name == wanted) {
        return Ok(Some(wanted.to_owned()));
    }

    let mut found = known.filter(|name| name.split_once('.').is_some_and(|(_, short)| short == wanted));
    match (found.next(), found.next()) {
        (Some(one), Some(other)) => {
            Err(InvalidRequest::AmbiguousTable(wanted.to_owned(), one.to_owned(), other.to_owned()))
        }
        (one, _) => Ok(one.map(str::to_owned)),
    }
}
