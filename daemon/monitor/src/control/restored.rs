//! Compares the offsets of a restored connector with its source or target, which was not restored with it.

use crate::monitor::Monitor;
use levada_bus::BoxFuture;
use levada_connect::{herder::HerderError, kinds::REPEATED_CHANGES, plugin::Factory, sink_task::SinkTaskOptions};
use levada_connector_api::{
    Config, ConnectorKind, Diagnostic, TopicPartition,
    verify::{LostPosition, Written},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// How an external system compares with the restored moment.
#[derive(Clone, Debug)]
pub enum Divergence {
    /// The connector continues where its offsets say.
    None,
    /// The connector cannot read its position from there.
    Unknown,
    /// A source's database no longer has its position.
    PositionGone(LostPosition),
    /// A sink's target has later records.
    TargetAhead {
        /// Their topics.
        topics: BTreeSet<Arc<str>>,
        /// Whether records replace the target's rows by key.
        is_keyed: bool,
    },
}

/// The check of the connectors of one restored worker.
pub struct RestoreCheck {
    /// The worker.
    pub monitor: Arc<Monitor>,
    /// Where the partitions of sinks ended at the restored moment, by topic and index.
    pub end_offsets: BTreeMap<(String, i32), i64>,
}

impl RestoreCheck {
    /// Contacts the source or the target of a stopped connector.
    pub fn run<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Divergence, HerderError>> {
        Box::pin(async move {
            let Some(profile) = self.monitor.profiles.current(name).await else { return Ok(Divergence::Unknown) };
            if profile.kind == ConnectorKind::Source {
                return self.of_source(name).await;
            }
            let read = |factory: &Factory, config: &Config, _: &_| match factory {
                Factory::Sink(create) => create()?.written_offsets(config),
                Factory::Source(_) => Ok(None),
            };
            let Some(mut written) = self.monitor.herder.call_connector(name, read).await? else {
                return Ok(Divergence::Unknown);
            };
            // Other connectors may share the directory.
            written.retain(|(TopicPartition { topic, .. }, _)| {
                profile.topics.iter().any(|own| **own == **topic)
                    || profile.pattern.as_ref().is_some_and(|pattern| pattern.matches(topic).unwrap_or(true))
            });
            let committed =
                self.monitor.herder.bus.group_offsets(&SinkTaskOptions::group(name, &profile.stored)).await?;
            let committed: BTreeMap<_, _> =
                committed.into_iter().filter_map(|it| Some((it.partition, it.offset?))).collect();
            if written.is_empty() && committed.values().any(|offset| *offset > 0) {
                // Transforms have renamed the topics, or the files were moved away.
                return Ok(Divergence::Unknown);
            }
            written.retain(|(partition, written)| match *written {
                Written::Below(next) => {
                    next > *self.end_offsets.get(&(partition.topic.to_string(), partition.partition)).unwrap_or(&0)
                }
                // The name of a file does not show where it ends.
                Written::LastFileAt(start) => start >= *committed.get(partition).unwrap_or(&0),
            });
            let topics: BTreeSet<_> = written.into_iter().map(|(partition, _)| partition.topic).collect();
            let is_keyed = profile.declaration.rows.upserts_records || profile.declaration.rows.upserts_events;
            Ok(if topics.is_empty() { Divergence::None } else { Divergence::TargetAhead { topics, is_keyed } })
        })
    }

    /// Stores a report for each sink that may append changes a second time once its CDC source resumes (invariant 17).
    pub async fn report_repeats(monitor: &Monitor, found: &BTreeMap<String, Divergence>) {
        let view = monitor.view();
        let resends = |source: &String| {
            let has_position = !matches!(found.get(source), Some(Divergence::PositionGone(_)));
            has_position && monitor.profiles.cdc_prefix(source).is_some()
        };

        for (sink, divergence) in found {
            if view.is_mirror(sink) || !may_append_twice(monitor, sink, divergence) {
                continue;
            }
            let Some(source) = monitor.profiles.known_sources(sink).into_iter().find(resends) else { continue };

            let note = Diagnostic::note(format!(
                "since the cluster was restored, source {source} sends changes again, so the target may have them twice; \
                 before you count or sum changes, remove the rows that differ only in their offset"
            ));
            let occurrence = view.events.clock.wall_ms().to_string();
            view.store_report(sink, &note.with_kind(REPEATED_CHANGES).with_occurrence(occurrence)).await;
        }
    }

    async fn of_source(&self, name: &str) -> Result<Divergence, HerderError> {
        let offsets = self.monitor.herder.offset_store.all(name).await?;
        let read = move |factory: &Factory, config: &Config, _: &_| {
            let Factory::Source(create) = factory else { return Ok(None) };
            let Some(mut check) = create()?.verifier(config)? else { return Ok(None) };
            Ok(Some(check.lost_position(&offsets)?.map_or(Divergence::None, Divergence::PositionGone)))
        };
        Ok(self.monitor.herder.call_connector(name, read).await?.unwrap_or(Divergence::Unknown))
    }
}

fn may_append_twice(monitor: &Monitor, sink: &str, divergence: &Divergence) -> bool {
    if monitor.profiles.row_handling(sink).keeps_current_rows {
        return false;
    }

    let is_history = monitor.profiles.is_change_log(sink);
    match divergence {
        Divergence::TargetAhead { is_keyed, .. } => is_history || !is_keyed,
        Divergence::Unknown => is_history,
        Divergence::None | Divergence::PositionGone(_) => false,
    }
}
