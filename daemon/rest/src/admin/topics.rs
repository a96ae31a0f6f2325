//! Topics: list, describe, create, change, delete.

use super::{AdminError, DEADLINE, LogAdmin, Result, error::check};
use levada_client::admin::{EARLIEST, LATEST};
use levada_env::{
    Instant,
    time::{Duration, sleep},
};
use levada_wire::{
    ErrorCode,
    messages::{
        create_partitions::{CreatePartitionsRequest, CreatePartitionsTopic},
        delete_topics::{DeleteTopicState, DeleteTopicsRequest},
        describe_configs::{DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResourceResult},
        incremental_alter_configs::{AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest},
        list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic},
        metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponse, MetadataResponseTopic},
    },
};
use serde::Serialize;
use std::collections::{BTreeMap, HashMap};

/// Kafka's number for topics among the resources with configs.
const TOPIC: i8 = 2;

/// Offsets of partitions by topic and number.
pub(super) type Offsets = HashMap<(String, i32), i64>;

/// A topic in the list.
#[derive(Clone, Debug, Serialize)]
pub struct TopicEntry {
    /// Name.
    pub name: String,
    /// Whether it is one of the broker's own.
    pub internal: bool,
    /// Partition count.
    pub partitions: usize,
    /// Replicas of each partition.
    pub replicas: usize,
    /// Offsets between start and end; compaction and transactions leave fewer records.
    pub records: Option<i64>,
    /// Bytes on the disks of the leaders.
    pub bytes: Option<i64>,
    /// Partitions with fewer in-sync replicas than replicas.
    pub under_replicated: usize,
    /// Partitions without a leader.
    pub offline: usize,
}

/// One topic.
#[derive(Clone, Debug, Serialize)]
pub struct TopicView {
    /// Name.
    pub name: String,
    /// Topic id.
    pub id: String,
    /// Whether it is one of the broker's own.
    pub internal: bool,
    /// Partitions in order.
    pub partitions: Vec<TopicPartition>,
    /// Configs, those set on the topic first.
    pub configs: Vec<TopicConfig>,
}

/// A partition of a topic.
#[derive(Clone, Debug, Serialize)]
pub struct TopicPartition {
    /// Number.
    pub partition: i32,
    /// Node that leads it; `None` while nobody does.
    pub leader: Option<i32>,
    /// Nodes with a replica.
    pub replicas: Vec<i32>,
    /// Those in sync.
    pub in_sync: Vec<i32>,
    /// First offset there is.
    pub start: Option<i64>,
    /// Offset after the last record.
    pub end: Option<i64>,
    /// Bytes on the leader's disk.
    pub bytes: Option<i64>,
}

/// A config of a topic.
#[derive(Clone, Debug, Serialize)]
pub struct TopicConfig {
    /// Key.
    pub name: String,
    /// Value.
    pub value: Option<String>,
    /// `topic` where it is set on the topic, else `broker` or `default`.
    pub source: &'static str,
    /// Whether it can't be changed.
    pub read_only: bool,
    /// What it does.
    pub documentation: Option<String>,
}

/// A topic to create; `None` leaves a count to the broker.
#[derive(Clone, Debug, Default)]
pub struct NewTopic {
    /// Name.
    pub name: String,
    /// Partition count.
    pub partitions: Option<i32>,
    /// Replicas of each partition.
    pub replication_factor: Option<i16>,
    /// Configs.
    pub configs: Vec<(String, String)>,
}

/// A change of a topic.
#[derive(Clone, Debug, Default)]
pub(crate) struct TopicChange {
    /// More partitions than before.
    pub partitions: Option<i32>,
    /// Configs to set, or with `None` to remove.
    pub configs: Vec<(String, Option<String>)>,
}

impl LogAdmin {
    /// All topics by name.
    pub async fn topics(&self) -> Result<Vec<TopicEntry>> {
        let found = self.metadata(None).await?;
        let led = led(&found.topics);
        let (starts, ends) = tokio::join!(self.offsets(&led, EARLIEST), self.offsets(&led, LATEST));
        let (starts, ends) = (starts.unwrap_or_default(), ends.unwrap_or_default());
        let mut bytes: HashMap<String, i64> = HashMap::new();
        let leaders: HashMap<_, _> =
            led.iter().map(|(topic, partition, leader)| ((topic, *partition), *leader)).collect();
        for (node, topic, partition, size) in self.sizes(&found.brokers).await {
            if leaders.get(&(&topic, partition)) == Some(&node) {
                *bytes.entry(topic).or_default() += size;
            }
        }
        let mut topics: Vec<TopicEntry> =
            found.topics.into_iter().map(|topic| entry(topic, &starts, &ends, &bytes)).collect();
        topics.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(topics)
    }

    /// One topic with its partitions and configs.
    pub async fn topic(&self, name: &str) -> Result<TopicView> {
        let found = self.metadata(Some(name)).await?;
        let brokers = found.brokers;
        let topic = found.topics.into_iter().next().ok_or_else(|| AdminError::no_topic(name))?;
        check(&format!("topic {name}"), topic.error_code, None)?;
        let led = led(std::slice::from_ref(&topic));
        let (starts, ends, sizes, configs) = tokio::join!(
            self.offsets(&led, EARLIEST),
            self.offsets(&led, LATEST),
            self.sizes(&brokers),
            self.topic_configs(name)
        );
        let (starts, ends) = (starts.unwrap_or_default(), ends.unwrap_or_default());
        let mut partitions: Vec<TopicPartition> = topic
            .partitions
            .into_iter()
            .map(|partition| {
                let number = partition.partition_index;
                let key = (name.to_owned(), number);
                let on_leader = |(node, topic, index, _): &&(i32, String, i32, i64)| {
                    *node == partition.leader_id && topic == name && *index == number
                };
                TopicPartition {
                    partition: number,
                    leader: Some(partition.leader_id).filter(|leader| *leader >= 0),
                    start: starts.get(&key).copied(),
                    end: ends.get(&key).copied(),
                    bytes: sizes.iter().find(on_leader).map(|(.., bytes)| *bytes),
                    replicas: partition.replica_nodes,
                    in_sync: partition.isr_nodes,
                }
            })
            .collect();
        partitions.sort_by_key(|partition| partition.partition);
        let (id, internal) = (topic.topic_id.to_string(), topic.is_internal);
        Ok(TopicView { name: name.to_owned(), id, internal, partitions, configs: configs? })
    }

    pub(super) async fn topic_configs(&self, name: &str) -> Result<Vec<TopicConfig>> {
        let resource =
            DescribeConfigsResource { resource_type: TOPIC, resource_name: name.to_owned(), configuration_keys: None };
        let request =
            DescribeConfigsRequest { resources: vec![resource], include_documentation: true, ..Default::default() };
        let answer = self.call(request).await?;
        let mut configs = Vec::new();
        for result in answer.results {
            check(&format!("topic {name}"), result.error_code, result.error_message)?;
            configs.extend(result.configs.into_iter().map(config));
        }
        configs.sort_by(|a, b| (a.source != "topic", &a.name).cmp(&(b.source != "topic", &b.name)));
        Ok(configs)
    }

    /// Creates a topic.
    pub async fn create_topic(&self, new: NewTopic) -> Result<()> {
        let NewTopic { name, partitions, replication_factor, configs } = new;
        if self.shared.admin.create_topic(&name, partitions, replication_factor, &configs).await? {
            return Ok(());
        }
        Err(AdminError::Conflict(format!("Topic {name} already exists")))
    }

    /// Changes a topic: its configs first, since those are refused where they are wrong, then its partitions.
    pub(crate) async fn change_topic(&self, name: &str, change: TopicChange) -> Result<()> {
        if self.shared.admin.topic(name).await?.is_none() {
            return Err(AdminError::no_topic(name));
        }
        if !change.configs.is_empty() {
            let config = |(name, value): (String, Option<String>)| {
                // Kafka's operations: 0 sets, 1 deletes.
                AlterableConfig { name, config_operation: i8::from(value.is_none()), value }
            };
            let configs = change.configs.into_iter().map(config).collect();
            let resource = AlterConfigsResource { resource_type: TOPIC, resource_name: name.to_owned(), configs };
            let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
            for result in self.call(request).await?.responses {
                check(&format!("topic {name}"), result.error_code, result.error_message)?;
            }
        }
        if let Some(count) = change.partitions {
            let topic = CreatePartitionsTopic { name: name.to_owned(), count, assignments: None };
            let timeout_ms = DEADLINE.as_millis() as i32;
            let request = CreatePartitionsRequest { topics: vec![topic], timeout_ms, validate_only: false };
            for result in self.call(request).await?.results {
                check(&format!("topic {name}"), result.error_code, result.error_message)?;
            }
        }
        Ok(())
    }

    /// Deletes a topic with all its records.
    pub(crate) async fn delete_topic(&self, name: &str) -> Result<()> {
        let topic = DeleteTopicState { name: Some(name.to_owned()), ..Default::default() };
        // Older brokers read the names, newer ones the states.
        let request = DeleteTopicsRequest {
            topics: vec![topic],
            topic_names: vec![name.to_owned()],
            timeout_ms: DEADLINE.as_millis() as i32,
        };
        for result in self.call(request).await?.responses {
            check(&format!("topic {name}"), result.error_code, result.error_message)?;
        }
        Ok(())
    }

    /// Metadata of one topic or of all.
    pub(super) async fn metadata(&self, topic: Option<&str>) -> Result<MetadataResponse> {
        let topics = topic.map(|name| vec![MetadataRequestTopic { name: Some(name.to_owned()), ..Default::default() }]);
        Ok(self.call(MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() }).await?)
    }

    /// Offsets of partitions at a timestamp; those that no node can tell are left out.
    pub(super) async fn offsets(&self, partitions: &[(String, i32, i32)], timestamp: i64) -> Result<Offsets> {
        self.offsets_isolated(partitions, timestamp, false).await
    }

    /// As [`Self::offsets`]. With `read_committed`, `LATEST` is the last stable offset.
    pub(super) async fn offsets_isolated(
        &self,
        partitions: &[(String, i32, i32)],
        timestamp: i64,
        read_committed: bool,
    ) -> Result<Offsets> {
        if partitions.is_empty() {
            return Ok(Offsets::new());
        }
        let mut topics: BTreeMap<&str, Vec<ListOffsetsPartition>> = BTreeMap::new();
        for (topic, partition, _) in partitions {
            let entry = ListOffsetsPartition { partition_index: *partition, current_leader_epoch: -1, timestamp };
            topics.entry(topic).or_default().push(entry);
        }
        let topics =
            topics.into_iter().map(|(name, partitions)| ListOffsetsTopic { name: name.to_owned(), partitions });
        let timeout_ms = DEADLINE.as_millis() as i32;
        let request = ListOffsetsRequest {
            replica_id: -1,
            isolation_level: read_committed.into(),
            topics: topics.collect(),
            timeout_ms,
        };
        let mut offsets = Offsets::new();
        for topic in self.call(request).await?.topics {
            for partition in topic.partitions.into_iter().filter(|partition| partition.error_code == 0) {
                offsets.insert((topic.name.clone(), partition.partition_index), partition.offset);
            }
        }
        Ok(offsets)
    }

    /// [`Self::offsets`] for callers that need all of them. Retries for a moment, because metadata names the leader of a new
    /// partition before that leader serves it.
    pub(super) async fn all_offsets(&self, partitions: &[(String, i32, i32)], timestamp: i64) -> Result<Offsets> {
        const PATIENCE: Duration = Duration::from_secs(2);
        const PAUSE: Duration = Duration::from_millis(20);
        let start = Instant::now();
        loop {
            let offsets = self.offsets(partitions, timestamp).await?;
            if offsets.len() == partitions.len() || start.elapsed() >= PATIENCE {
                return Ok(offsets);
            }
            sleep(PAUSE).await;
        }
    }
}

/// The partitions that have a leader, with that.
pub(super) fn led(topics: &[MetadataResponseTopic]) -> Vec<(String, i32, i32)> {
    let of_topic = |topic: &MetadataResponseTopic| {
        let name = topic.name.clone().unwrap_or_default();
        let led = topic.partitions.iter().filter(|partition| partition.leader_id >= 0);
        led.map(|partition| (name.clone(), partition.partition_index, partition.leader_id)).collect::<Vec<_>>()
    };
    topics.iter().filter(|topic| topic.error_code == ErrorCode::None.code()).flat_map(of_topic).collect()
}

fn entry(topic: MetadataResponseTopic, starts: &Offsets, ends: &Offsets, bytes: &HashMap<String, i64>) -> TopicEntry {
    let name = topic.name.unwrap_or_default();
    let records = topic.partitions.iter().map(|partition| {
        let key = (name.clone(), partition.partition_index);
        Some(ends.get(&key)? - starts.get(&key)?)
    });
    TopicEntry {
        internal: topic.is_internal,
        partitions: topic.partitions.len(),
        replicas: topic.partitions.first().map_or(0, |partition| partition.replica_nodes.len()),
        records: records.sum(),
        bytes: bytes.get(&name).copied(),
        under_replicated: topic.partitions.iter().filter(|p| p.isr_nodes.len() < p.replica_nodes.len()).count(),
        offline: topic.partitions.iter().filter(|partition| partition.leader_id < 0).count(),
        name,
    }
}

fn config(found: DescribeConfigsResourceResult) -> TopicConfig {
    TopicConfig {
        // Kafka's numbers: 1 is the topic's own, 5 the default; the others are settings of brokers.
        source: match found.config_source {
            1 => "topic",
            5 => "default",
            _ => "broker",
        },
        name: found.name,
        value: found.value.filter(|_| !found.is_sensitive),
        read_only: found.read_only,
        documentation: found.documentation,
    }
}
