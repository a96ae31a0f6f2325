//! Offsets of connectors: shown in any state, changed only while the connector is stopped (KIP-875).
//!
//! A source's offsets are in the offsets topic, a sink's are the committed offsets of its consumer group.

use super::{connectors::Connectors, deleted};
use crate::monitor::late_rules;
use levada_bus::{BoxFuture, Bus};
use levada_connect::{
    config_provider::partial::of_consumer,
    gaps,
    herder::{Held, HerderError, Offsets},
    plugin::{Lifetime, Plugin},
    sink_task::SinkTaskOptions,
    store::{decode_position, encode_positions},
};
use levada_connector_api::{Config, ConnectorKind, OffsetMap, Preset, TopicPartition};
use levada_env::{Clock, RealClock};
use serde_json::{Value, json};
use std::sync::Arc;

const TOPIC: &str = "kafka_topic";
const PARTITION: &str = "kafka_partition";
const OFFSET: &str = "kafka_offset";

impl Connectors {
    /// A connector's committed offsets.
    pub async fn offsets(&self, name: &str) -> Result<Offsets, HerderError> {
        let config = self.view().config_of(name)?;
        match self.plugin_of(&config)?.info.kind {
            ConnectorKind::Source => {
                let offsets = self.herder().offset_store.all(name).await?;
                Ok(offsets.into_iter().map(|(partition, offset)| (partition, Some(offset))).collect())
            }
            ConnectorKind::Sink => {
                let bus = self.bus_of(&config).await;
                let mut committed = bus.group_offsets(&SinkTaskOptions::group(name, &config)).await?;
                committed.retain(|entry| entry.offset.is_some());
                committed.sort_by(|a, b| a.partition.cmp(&b.partition));
                Ok(committed
                    .iter()
                    .map(|entry| (sink_partition(&entry.partition), entry.offset.map(sink_offset)))
                    .collect())
            }
        }
    }

    /// Sets offsets of a stopped connector, or removes those that are `None`. The returned message says whether the
    /// plugin confirmed the change.
    pub async fn alter_offsets(&self, name: &str, mut offsets: Offsets) -> Result<String, HerderError> {
        if offsets.is_empty() {
            return Err(HerderError::BadRequest(
                "Partitions / offsets need to be provided for an offset alter request".into(),
            ));
        }
        let held = self.herder().hold(name).await?;
        self.remember_unconsumed(name);
        let plugin = self.plugin_of(&held.config)?;
        match plugin.info.kind {
            ConnectorKind::Source => {
                // A position that was copied from Kafka Connect or from the topic has its stored form.
                offsets.iter_mut().filter_map(|(_, offset)| offset.as_mut()).for_each(decode_position);

                let is_confirmed = self.notify_plugin(Arc::clone(&plugin), &held, &offsets).await?;
                if self.removes_all(name, &offsets).await? {
                    deleted::note_reset(self.view(), name, true).await?;
                }

                if plugin.may_return_to_debezium(&held.config) {
                    encode_positions(&mut offsets);
                }
                self.herder().offset_store.put(name, &offsets, None).await?;
                self.note_change(name).await;
                Ok(message("altered", is_confirmed))
            }
            ConnectorKind::Sink => {
                let changes = offsets
                    .iter()
                    .map(|(partition, offset)| Ok((parse_partition(partition)?, parse_offset(offset.as_ref())?)));
                let changes: Vec<(TopicPartition, Option<i64>)> = changes.collect::<Result<_, HerderError>>()?;
                late_rules::reject_rewinds(&self.monitor, name, &changes)?;

                // Check the group before calling the plugin, which may change offsets that it stores externally.
                let group = self.idle_group(name, &held).await?;
                let is_confirmed = self.notify_plugin(plugin, &held, &offsets).await?;
                self.bus_of(&held.config).await.alter_group_offsets(&group, changes).await?;
                self.note_change(name).await;
                Ok(message("altered", is_confirmed))
            }
        }
    }

    /// Has the audit compare the connector's tables first.
    async fn note_change(&self, name: &str) {
        let status_records = &self.view().status_records;
        status_records.share(&status_records.offset_changes, name, Some(RealClock.wall_ms())).await;
    }

    /// Whether these changes amount to a reset of a source.
    async fn removes_all(&self, name: &str, changes: &Offsets) -> Result<bool, HerderError> {
        let stored = self.herder().offset_store.all(name).await?;
        let is_removed =
            |partition: &OffsetMap| changes.iter().any(|(changed, offset)| changed == partition && offset.is_none());

        Ok(!stored.is_empty() && stored.iter().all(|(partition, _)| is_removed(partition)))
    }

    /// Stores the gaps of which a sink's offsets are the only evidence (invariant 17).
    fn remember_unconsumed(&self, name: &str) {
        let positions = self.monitor.positions(name).unwrap_or_default();
        for lost in gaps::unconsumed(&positions.partitions).filter(|lost| positions.may_have_rows(&lost.partition)) {
            self.view().reports.put_lost(name, &lost);
        }
    }

    /// Removes the offsets of a stopped connector, except those that keep masks through renames (invariant 16).
    /// `before_source_reset` runs only if a source has offsets to remove, while they still exist.
    pub async fn reset_offsets(
        &self,
        name: &str,
        before_source_reset: BoxFuture<'_, Result<(), HerderError>>,
    ) -> Result<String, HerderError> {
        let held = self.herder().hold(name).await?;
        self.remember_unconsumed(name);
        let plugin = self.plugin_of(&held.config)?;
        // A task that is still stopping may commit more offsets.
        let group = match plugin.info.kind {
            ConnectorKind::Source => None,
            ConnectorKind::Sink => Some(self.idle_group(name, &held).await?),
        };
        let mut known = self.offsets(name).await?;
        known.retain(|(_, offset)| offset.as_ref().is_none_or(deleted::is_resettable));
        let changes: Offsets = known.into_iter().map(|(partition, _)| (partition, None)).collect();
        let is_confirmed = self.notify_plugin(Arc::clone(&plugin), &held, &changes).await?;
        match group {
            Some(group) => {
                if !changes.is_empty() {
                    // A sink may store offsets for partitions in which its group no longer has any.
                    self.notify_plugin(plugin, &held, &Offsets::new()).await?;
                }
                self.bus_of(&held.config).await.delete_group(&group).await?;
            }
            None if changes.is_empty() => deleted::note_reset(self.view(), name, false).await?,
            None => {
                before_source_reset.await?;
                deleted::note_reset(self.view(), name, true).await?;
                if Preset::Changes.is_selected(&held.config) {
                    deleted::note_former_tables(self.herder(), name).await?;
                }
                self.herder().offset_store.put(name, &changes, None).await?;
            }
        }
        deleted::forget_inheritance(self.view(), name).await;
        Ok(message("reset", is_confirmed))
    }

    /// The bus with a sink's `admin.override.*`. If a placeholder cannot be resolved, only the worker's `admin.*`
    /// apply.
    async fn bus_of(&self, config: &Config) -> Arc<dyn Bus> {
        let config = of_consumer(config.clone(), &self.herder().options.providers).await.unwrap_or_default();
        self.herder().bus.for_connector(&config).unwrap_or_else(|| Arc::clone(&self.herder().bus))
    }

    fn plugin_of(&self, config: &Config) -> Result<Arc<Plugin>, HerderError> {
        let plugin = self.view().registry().placed(config, Lifetime::Request);
        plugin.map_err(|error| HerderError::Plugin(error.to_string()))
    }

    async fn notify_plugin(&self, plugin: Arc<Plugin>, held: &Held, changes: &Offsets) -> Result<bool, HerderError> {
        let asked = self.herder().worker.alter_offsets(plugin, held.config.clone(), changes.clone()).await;
        asked.map_err(|failure| HerderError::Plugin(failure.text().to_owned()))
    }

    /// A sink's group, which must be empty: a task that is still stopping would overwrite the change with its commit.
    async fn idle_group(&self, name: &str, held: &Held) -> Result<String, HerderError> {
        let group = SinkTaskOptions::group(name, &held.config);
        let members = self.bus_of(&held.config).await.describe_group(&group).await?.map_or(0, |group| group.members);
        if members > 0 {
            return Err(HerderError::Plugin(format!(
                "Failed to modify consumer group offsets for connector {name} either because its tasks haven't stopped \
                 completely yet or the connector was resumed before the request could be completed; consumer group {group} \
                 has {members} member(s)"
            )));
        }
        Ok(group)
    }
}

fn message(what: &str, is_confirmed: bool) -> String {
    if is_confirmed {
        return format!("The offsets for this connector have been {what} successfully");
    }
    format!(
        "The Connect framework-managed offsets for this connector have been {what} successfully. However, if this \
         connector manages offsets externally, they will need to be manually {what} in the system that the connector uses."
    )
}

fn sink_partition(partition: &TopicPartition) -> OffsetMap {
    let mut map = OffsetMap::new();
    map.insert(TOPIC.to_owned(), json!(&*partition.topic));
    map.insert(PARTITION.to_owned(), json!(partition.partition));
    map
}

fn sink_offset(offset: i64) -> OffsetMap {
    let mut map = OffsetMap::new();
    map.insert(OFFSET.to_owned(), json!(offset));
    map
}

fn bad(text: impl Into<String>) -> HerderError {
    HerderError::BadRequest(text.into())
}

/// Accepts JSON numbers and numeric strings, as Kafka Connect does.
fn whole(value: &Value) -> Option<i64> {
    value.as_i64().or_else(|| value.as_str()?.trim().parse().ok())
}

fn parse_partition(partition: &OffsetMap) -> Result<TopicPartition, HerderError> {
    let (Some(topic), Some(number)) = (partition.get(TOPIC), partition.get(PARTITION)) else {
        return Err(bad(format!(
            "The partition for a sink connector offset must contain the keys '{TOPIC}' and '{PARTITION}'"
        )));
    };
    let topic = topic.as_str().ok_or_else(|| bad("Kafka topic names must be valid strings and may not be null"))?;
    if number.is_null() {
        return Err(bad("Kafka partitions must be valid numbers and may not be null"));
    }
    let number = whole(number).and_then(|number| i32::try_from(number).ok()).filter(|number| *number >= 0);
    let number = number.ok_or_else(|| {
        bad(format!(
            "Failed to parse the following Kafka partition value in the provided offsets: '{}'. Partition values for \
             sink connectors need to be integers.",
            partition.get(PARTITION).map(Value::to_string).unwrap_or_default()
        ))
    })?;
    Ok(TopicPartition { topic: topic.into(), partition: number })
}

fn parse_offset(offset: Option<&OffsetMap>) -> Result<Option<i64>, HerderError> {
    let Some(offset) = offset else { return Ok(None) };
    let value = offset.get(OFFSET).ok_or_else(|| {
        bad(format!("The offset for a sink connector should either be null or contain the key '{OFFSET}'"))
    })?;
    whole(value).filter(|offset| *offset >= 0).map(Some).ok_or_else(|| {
        bad(format!(
            "Failed to parse the following Kafka offset value in the provided offsets: '{value}'. Offset values for \
             sink connectors need to be integers."
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(text: &str) -> OffsetMap {
        serde_json::from_str(text).unwrap()
    }

    #[test]
    fn parses_sink_partitions_and_offsets_from_numbers_or_strings() {
        let parsed = parse_partition(&map(r#"{"kafka_topic":"t","kafka_partition":"3"}"#)).unwrap();
        assert_eq!((&*parsed.topic, parsed.partition), ("t", 3));
        assert_eq!(parse_offset(Some(&map(r#"{"kafka_offset":"1000"}"#))), Ok(Some(1000)));
        assert_eq!(parse_offset(None), Ok(None));
        for wrong in [
            r#"{"kafka_topic":"t"}"#,
            r#"{"kafka_topic":null,"kafka_partition":0}"#,
            r#"{"kafka_topic":"t","kafka_partition":"x"}"#,
            r#"{"kafka_topic":"t","kafka_partition":-1}"#,
        ] {
            assert!(matches!(parse_partition(&map(wrong)), Err(HerderError::BadRequest(_))), "{wrong}");
        }
        for wrong in ["{}", r#"{"kafka_offset":null}"#, r#"{"kafka_offset":-5}"#] {
            assert!(matches!(parse_offset(Some(&map(wrong))), Err(HerderError::BadRequest(_))), "{wrong}");
        }
    }
}
