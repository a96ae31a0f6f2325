//! Splits a topic's records into runs with one row schema and one table, and prepares the table before each run is written.

use super::{
    change::{Change, Request},
    driver::Mirroring,
    state::{Side, State, Store},
};
use crate::{
    debezium::{
        is_about_capture,
        mirror::{Reload, announced_schema},
    },
    jdbc::sink::{
        Settings,
        batch::Writer,
        columns::Mismatch,
        database::DriverResult,
        event,
        route::{Route, Translation},
    },
};
use levada_connector_api::{
    Diagnostic, Result, Schema, SinkRecord, SinkTaskContext, TopicPartition, verify::REPAIR_HEADER,
};
use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

/// How the records of a run are written.
#[derive(Clone)]
enum Way {
    Routed(Arc<Route>),
    /// They have no description, so they are written as without the preset.
    Plain,
    Skipped,
}

/// The last run of a topic.
struct Prepared {
    side: Side,
    /// `None` if it had only tombstones.
    schema: Option<Arc<Schema>>,
    way: Way,
}

/// A task's tables under the preset.
pub(in crate::jdbc::sink) struct Follower {
    store: Store,
    has_store: bool,
    context: Arc<dyn SinkTaskContext>,
    prepared: HashMap<Arc<str>, Prepared>,
    /// The first offset of each topic that the current batch has not dealt with.
    next: HashMap<Arc<str>, i64>,
    /// The stored warning of each topic that has one.
    warnings: BTreeMap<String, Diagnostic>,
    /// The warning of each topic whose replay was incomplete.
    gaps: BTreeMap<String, Diagnostic>,
    /// The notice of each topic whose table has kept columns since the task started.
    pub(in crate::jdbc::sink) notices: BTreeMap<String, Diagnostic>,
}

impl Follower {
    pub(in crate::jdbc::sink) fn new(settings: &Settings, context: Arc<dyn SinkTaskContext>) -> Result<Self> {
        let (store, (prepared, next, warnings, gaps, notices)) =
            (Store::new(settings, context.connector())?, Default::default());
        Ok(Self { store, has_store: false, context, prepared, next, warnings, gaps, notices })
    }

    /// The warnings about tables that run, each with its topic.
    pub(in crate::jdbc::sink) fn warnings(&self) -> impl Iterator<Item = (&String, &Diagnostic)> {
        self.warnings.iter().chain(&self.gaps)
    }

    /// Forgets what is known about a topic's table, which a user or another task may have changed.
    pub(in crate::jdbc::sink) fn forget(&mut self, topic: &str) {
        self.prepared.remove(topic);
        self.has_store = false;
    }

    /// Called when the runtime will not deliver the current batch again.
    pub(in crate::jdbc::sink) fn end_batch(&mut self) {
        self.next.clear();
    }

    /// The records of one partition that an earlier attempt at the batch has not dealt with.
    pub(in crate::jdbc::sink) fn remaining<'r>(&self, records: &'r [SinkRecord]) -> &'r [SinkRecord] {
        let next =
            records.first().and_then(|first| self.next.get(first.original_topic()).filter(|_| first.partition == 0));
        &records[next.map_or(0, |next| records.partition_point(|record| record.offset < *next))..]
    }

    /// Reads the stored warnings.
    pub(in crate::jdbc::sink) async fn open<D: Mirroring>(
        &mut self,
        database: &D,
        connection: &mut D::Connection,
    ) -> DriverResult<(), D> {
        if self.store.exists(database, connection).await? {
            let states = self.store.read::<D>(connection, None).await?;
            self.warnings = states
                .into_iter()
                .filter_map(|(topic, state)| state.diagnostic(&topic).map(|warning| (topic, warning)))
                .collect();
        }
        Ok(())
    }

    /// Writes records of one partition.
    pub(in crate::jdbc::sink) async fn write<D: Mirroring>(
        &mut self,
        database: &D,
        connection: &mut D::Connection,
        writer: &mut Writer<D>,
        records: &[SinkRecord],
    ) -> DriverResult<(), D> {
        writer.store(connection, &[]).await?;
        let records = self.remaining(records);
        let mut rest = &records[records.partition_point(|record| writer.has_stored(record))..];
        while let Some(first) = rest.first() {
            let topic = first.original_topic();
            let run;
            (run, rest) = rest.split_at(run_length(rest));
            let way = Box::pin(self.way(database, connection, writer, run)).await?;
            if !matches!(way, Way::Skipped) {
                writer.plans.route = if let Way::Routed(route) = way { Some(route) } else { None };
                let written = writer.write(database, connection, run, &HashMap::new()).await;
                // A user may have altered or dropped the table, so a retry looks at it again.
                written.inspect_err(|_| drop(self.prepared.remove(topic)))?;
            }
            // Otherwise a restart would apply the announcements since the last row again.
            if event::is_announcement(first) {
                let partition = TopicPartition { topic: Arc::clone(topic), partition: first.partition };
                writer.store(connection, &[(partition, first.offset + 1)]).await?;
            }
            if let Some(last) = run.last().filter(|last| last.partition == 0) {
                self.next.insert(Arc::clone(topic), last.offset + 1);
            }
        }
        Ok(())
    }

    /// Prepares the table of a run.
    async fn way<D: Mirroring>(
        &mut self,
        database: &D,
        connection: &mut D::Connection,
        writer: &mut Writer<D>,
        run: &[SinkRecord],
    ) -> DriverResult<Way, D> {
        let Some(first) = run.first() else { return Ok(Way::Skipped) };
        let (topic, mark) = (first.original_topic(), Reload::of(&first.headers));
        let announced = announced_schema(&first.headers)
            .transpose()
            .map_err(|error| Mismatch(format!("the announcement at offset {} is invalid: {error}", first.offset)))?;
        let request = match (mark, announced.is_some()) {
            (Some(Reload::Skip), _) | (Some(Reload::Row), true) => return Ok(Way::Skipped),
            (Some(Reload::Begin), _) => Request::Begin,
            (Some(mark), _) => mark.delete_limit().map_or(Request::Write(Side::Staging), Request::End),
            (None, true) => Request::Announce,
            (None, false) => Request::Write(Side::Target),
        };
        let value_schema = run.iter().find_map(|record| record.value_schema.as_ref());
        if value_schema.is_some_and(|schema| is_about_capture(schema)) {
            return Ok(Way::Skipped);
        }
        let schema = announced.or_else(|| value_schema.map(|schema| Arc::clone(event::row_schema(schema))));
        let is_repair = |record: &SinkRecord| record.headers.iter().any(|header| *header.key == *REPAIR_HEADER);
        let ends_warning = self.warnings.contains_key(&**topic) && run.iter().any(is_repair);
        if let Some(last) = self.prepared.get(topic)
            && request == Request::Write(last.side)
            && (schema.is_none() || schema == last.schema)
            && (first.partition == 0 || matches!(last.way, Way::Plain))
            && !ends_warning
        {
            return Ok(last.way.clone());
        }

        self.prepared.remove(topic);
        writer.plans.forget(topic);
        let translation = match &schema {
            Some(schema) => Translation::of(database.settings(), &first.topic, schema).map_err(Mismatch)?,
            None => None,
        };
        if translation.is_some() && first.partition != 0 {
            let text = "the topic has several partitions, which cannot keep a table's changes in order; preset=mirror needs \
                        topics with one partition";
            return Err(Mismatch(text.to_owned()).into());
        }
        if !self.has_store && !self.store.exists(database, connection).await? {
            self.store.create::<D>(connection).await?;
        }
        self.has_store = true;

        let lock = self.store.staging(topic).name;
        let (store, offset) = (&self.store, first.offset);
        let source_table = translation.as_ref().map(|it| it.source_table.clone()).unwrap_or_default();
        let mut change = Change {
            database,
            connection,
            store,
            topic,
            source_table,
            offset,
            state: State::default(),
            gap: None,
            notice: None,
        };
        let mut way = Way::Skipped;
        D::begin_change(change.connection, &lock).await?;
        let result = Box::pin(async {
            let partition = TopicPartition { topic: Arc::clone(topic), partition: first.partition };
            writer.fence(change.connection, partition).await?;
            change.load(self.context.topic_id(topic)).await?;
            if change.state.is_held() && matches!(request, Request::Announce | Request::Write(Side::Target)) {
                return Ok(());
            }
            if ends_warning && !change.state.is_held() {
                change.state.forget_discarded_reload();
                change.save().await?;
            }
            let has_values = run.iter().any(|record| !record.value.is_null());
            way = match (translation, request) {
                (Some(translation), _) => {
                    change.run(request, translation).await?.map_or(Way::Skipped, |route| Way::Routed(Arc::new(route)))
                }
                (None, Request::Write(side)) => match change.state.side(side) {
                    None if side == Side::Target => Way::Plain,
                    None => Way::Skipped,
                    Some(tracked) if !has_values => Way::Routed(Arc::new(Route::for_tombstones(&tracked.description))),
                    Some(_) => return Err(undescribed(first).into()),
                },
                (None, _) => return Err(undescribed(first).into()),
            };
            Ok(())
        })
        .await;
        D::finish_change(change.connection, &lock, result).await?;
        D::reset(change.connection);

        let Change { state, source_table, notice, gap, .. } = change;
        self.keep_reports(topic, &source_table, &state, (notice, gap));
        let Request::Write(side) = request else { return Ok(Way::Skipped) };
        self.prepared.insert(Arc::clone(topic), Prepared { side, schema, way: way.clone() });
        Ok(way)
    }

    fn keep_reports(
        &mut self,
        topic: &str,
        table: &str,
        state: &State,
        (notice, gap): (Option<Diagnostic>, Option<Diagnostic>),
    ) {
        let entry = |report: Diagnostic| (topic.to_owned(), report.with_topic(topic).with_table(table));
        self.notices.extend(notice.inspect(|notice| self.context.warn(&notice.message)).map(entry));
        self.gaps.extend(gap.map(entry));
        self.warnings.remove(topic);
        self.warnings.extend(state.diagnostic(topic).map(|warning| (topic.to_owned(), warning)));
    }
}

fn undescribed(record: &SinkRecord) -> Mismatch {
    Mismatch(format!(
        "the record at offset {} does not describe its table; the source needs preset=mirror, and the converters must keep \
         schemas",
        record.offset
    ))
}

/// How many records at the start have the same mark and value schema. Tombstones fit any schema, and an announcement is alone.
fn run_length(records: &[SinkRecord]) -> usize {
    let Some(first) = records.first() else { return 0 };
    if event::is_announcement(first) {
        return 1;
    }
    let (mark, mut schema) = (Reload::of(&first.headers), None);
    let fits = |record: &&SinkRecord| {
        let has_schema =
            record.value_schema.as_ref().is_none_or(|own| *schema.get_or_insert_with(|| Arc::clone(own)) == *own);
        has_schema && Reload::of(&record.headers) == mark && !event::is_announcement(record)
    };
    records.iter().take_while(fits).count()
}
