//! The connection to the cluster that all admin components share, with the lookups that several of them need.

use super::{AdminError, DEADLINE, Result, error::check};
use levada_client::{
    Admin, ClientError, Producer, ProducerOptions, Transport,
    admin::{EARLIEST, LATEST},
    call,
};
use levada_env::{
    Instant,
    time::{Duration, sleep},
};
use levada_kafka_wire::{
    ErrorCode,
    kinds::TypedRequest,
    messages::{
        describe_configs::{DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResourceResult},
        list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic},
        metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponse, MetadataResponseTopic},
    },
};
use serde::Serialize;
use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

/// Kafka's config resource type for topics.
pub(super) const TOPIC: i8 = 2;

/// Offsets of partitions by topic and number.
pub(super) type Offsets = HashMap<(String, i32), i64>;

/// Each partition of a topic with its start and end offset.
pub(super) type Bounds = Vec<(i32, i64, i64)>;

/// A config of a topic.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct TopicConfig {
    /// Key.
    pub name: String,
    /// Value.
    pub value: Option<String>,
    /// `topic` where it is set on the topic, else `broker` or `default`.
    pub source: &'static str,
    /// Whether the config is read-only.
    pub read_only: bool,
    /// The config's documentation.
    pub documentation: Option<String>,
}

/// Sends Kafka requests to the cluster.
pub(super) struct ClusterAdmin {
    pub(super) transport: Arc<dyn Transport>,
    pub(super) client: Admin,
}

impl ClusterAdmin {
    pub(super) fn new(transport: Arc<dyn Transport>) -> Self {
        Self { client: Admin::new(Arc::clone(&transport), DEADLINE), transport }
    }

    pub(super) async fn call<R: TypedRequest>(&self, request: R) -> Result<R::Response, ClientError> {
        call(&*self.transport, request, DEADLINE).await
    }

    /// Metadata of one topic or of all.
    pub(super) async fn metadata(&self, topic: Option<&str>) -> Result<MetadataResponse> {
        let topics = topic.map(|name| vec![MetadataRequestTopic { name: Some(name.to_owned()), ..Default::default() }]);
        Ok(self.call(MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() }).await?)
    }

    /// The offsets of partitions at a timestamp. Partitions that return an error are omitted.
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
        const RETRY_TIMEOUT: Duration = Duration::from_secs(2);
        const PAUSE: Duration = Duration::from_millis(20);
        let start = Instant::now();
        loop {
            let offsets = self.offsets(partitions, timestamp).await?;
            if offsets.len() == partitions.len() || start.elapsed() >= RETRY_TIMEOUT {
                return Ok(offsets);
            }
            sleep(PAUSE).await;
        }
    }

    /// The id of the topic that has this name now.
    pub(super) async fn topic_id(&self, name: &str) -> Result<String> {
        let metadata = self.metadata(Some(name)).await?;
        let topic = metadata.topics.first().filter(|topic| !topic.topic_id.is_nil());
        topic.map(|topic| topic.topic_id.to_string()).ok_or_else(|| AdminError::no_topic(name))
    }

    /// Every partition of a topic with its start and end offset. Fails if one is unavailable, because callers need the
    /// whole topic.
    pub(super) async fn partition_bounds(&self, name: &str) -> Result<Bounds> {
        self.bounds_by_topic(&[name.to_owned()]).await?.remove(name).ok_or_else(|| AdminError::no_topic(name))
    }

    /// [`Self::partition_bounds`] of those of these topics that exist, in three requests.
    pub(super) async fn bounds_by_topic(&self, names: &[String]) -> Result<BTreeMap<String, Bounds>> {
        let wanted = |name: &String| MetadataRequestTopic { name: Some(name.clone()), ..Default::default() };
        let topics = Some(names.iter().map(wanted).collect());
        let metadata =
            self.call(MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() }).await?;

        let partitions = led(&metadata.topics);
        let starts = self.all_offsets(&partitions, EARLIEST).await?;
        let ends = self.all_offsets(&partitions, LATEST).await?;

        let unknown = ErrorCode::UnknownTopicOrPartition.code();
        let mut all = BTreeMap::new();
        for topic in metadata.topics.iter().filter(|topic| topic.error_code != unknown) {
            let name = topic.name.clone().unwrap_or_default();
            let bounds = |partition: i32| {
                let key = (name.clone(), partition);
                Some((partition, *starts.get(&key)?, *ends.get(&key)?))
            };

            let mut found: Bounds = topic.partitions.iter().filter_map(|one| bounds(one.partition_index)).collect();
            if found.is_empty() || found.len() < topic.partitions.len() {
                return Err(AdminError::Log(format!("a partition of topic {name} is unavailable; try again later")));
            }
            found.sort_unstable();
            all.insert(name, found);
        }
        Ok(all)
    }

    pub(super) async fn topic_configs(&self, name: &str) -> Result<Vec<TopicConfig>> {
        let resource =
            DescribeConfigsResource { resource_type: TOPIC, resource_name: name.to_owned(), configuration_keys: None };
        let request =
            DescribeConfigsRequest { resources: vec![resource], include_documentation: true, ..Default::default() };
        let response = self.call(request).await?;
        let mut configs = Vec::new();
        for result in response.results {
            check(&format!("topic {name}"), result.error_code, result.error_message)?;
            configs.extend(result.configs.into_iter().map(config));
        }
        configs.sort_by(|a, b| (a.source != "topic", &a.name).cmp(&(b.source != "topic", &b.name)));
        Ok(configs)
    }

    pub(super) async fn producer(&self, deliveries: bool) -> Result<Producer> {
        let options = ProducerOptions {
            delivery_timeout: Some(DEADLINE * 3),
            create_topics: false,
            deliveries,
            ..ProducerOptions::default()
        };
        Ok(Producer::new(Arc::clone(&self.transport), options).await?)
    }
}

/// Topic, partition and leader of each partition that has a leader.
pub(super) fn led(topics: &[MetadataResponseTopic]) -> Vec<(String, i32, i32)> {
    let of_topic = |topic: &MetadataResponseTopic| {
        let name = topic.name.clone().unwrap_or_default();
        let led = topic.partitions.iter().filter(|partition| partition.leader_id >= 0);
        led.map(|partition| (name.clone(), partition.partition_index, partition.leader_id)).collect::<Vec<_>>()
    };
    topics.iter().filter(|topic| topic.error_code == ErrorCode::None.code()).flat_map(of_topic).collect()
}

fn config(found: DescribeConfigsResourceResult) -> TopicConfig {
    TopicConfig {
        // Kafka's config sources: 1 is the topic, 5 is the default, and the others are broker settings.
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
