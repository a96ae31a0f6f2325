//! The read model: the state that results from replaying the metadata log.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use levada_client::scram::{ScramCredential, ScramMechanism};
use uuid::Uuid;

use super::METADATA_TOPIC;
use super::acl::AclSet;
use super::client_quota::ClientQuotas;
use super::entities::{BrokerState, ConfigResource, PartitionImage};
use super::image_index::{BrokerLoad, Delta, PartitionCounts};
use super::record::MetadataRecord;
use super::shared_map::SharedMap;
use super::topic_name::metric_name;
use levada_broker_config::listeners::Endpoint;

/// The feature whose level determines which records a metadata log may contain.
pub const METADATA_FEATURE: &str = "levada.metadata";

/// From this level of [`METADATA_FEATURE`] on the log may have records of several nodes.
pub const CLUSTER_LEVEL: i16 = 2;

/// A registered broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BrokerImage {
    /// Its id.
    pub id: i32,
    /// Offset of its registration.
    pub epoch: i64,
    /// A UUID that is generated at each start of the broker.
    pub incarnation: Uuid,
    /// Rack.
    pub rack: Option<String>,
    /// Its advertised listeners.
    pub endpoints: Vec<Endpoint>,
    /// Whether it may lead partitions and be in sync.
    pub state: BrokerState,
    /// Its partitions are being moved to other brokers, and it gets no new ones.
    pub draining: bool,
}

impl BrokerImage {
    /// The endpoint of a listener; the first one if the broker has no listener of that name.
    #[inline]
    pub fn endpoint(&self, listener: &str) -> Option<&Endpoint> {
        self.endpoints.iter().find(|endpoint| &*endpoint.name == listener).or_else(|| self.endpoints.first())
    }
}

/// A topic with its partitions, index = partition number.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicImage {
    /// Its name.
    pub name: Arc<str>,
    /// Its id.
    pub id: Uuid,
    /// Partitions in order.
    pub partitions: Vec<PartitionImage>,
}

impl TopicImage {
    /// One partition.
    #[inline]
    pub fn partition(&self, index: i32) -> Option<&PartitionImage> {
        usize::try_from(index).ok().and_then(|index| self.partitions.get(index))
    }

    /// Whether this is an internal topic, in which the broker stores its own state.
    #[inline]
    pub fn is_internal(&self) -> bool {
        is_internal_topic(&self.name)
    }
}

/// Whether `name` is an internal topic, in which the broker stores its own state.
#[inline]
pub fn is_internal_topic(name: &str) -> bool {
    matches!(name, "__consumer_offsets" | "__transaction_state" | METADATA_TOPIC)
}

/// The metadata at one offset of its log. It is immutable: a change creates a new image that shares the unchanged
/// parts.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct MetadataImage {
    /// The offset after the last applied record.
    pub offset: i64,
    /// The cluster's id; empty before the first start.
    pub cluster_id: Arc<str>,
    /// Finalized feature levels.
    pub features: BTreeMap<String, i16>,
    /// Registered brokers.
    pub brokers: BTreeMap<i32, BrokerImage>,
    /// The first producer id that has not been allocated.
    pub next_producer_id: i64,
    /// Quotas of users and client ids.
    pub client_quotas: Arc<ClientQuotas>,
    topics: SharedMap<Arc<str>, Arc<TopicImage>>,
    names: SharedMap<Uuid, Arc<str>>,
    /// Topics that have a `.` or `_` in their name, by their name in metrics.
    metric_names: SharedMap<Arc<str>, Arc<str>>,
    counts: PartitionCounts,
    delta: Delta,
    configs: SharedMap<ConfigResource, Arc<BTreeMap<String, String>>>,
    /// Topics with an explicit replication factor. It does not grow automatically, except back to its value before a
    /// drain.
    chosen_replication: SharedMap<Uuid, Option<i16>>,
    /// The topics that may have objects in the store of tiered storage, including deleted ones.
    remote_prefixes: SharedMap<Uuid, ()>,
    scram: Arc<BTreeMap<String, BTreeMap<ScramMechanism, ScramCredential>>>,
    acls: Arc<AclSet>,
}

impl MetadataImage {
    /// A topic by name.
    #[inline]
    pub fn topic(&self, name: &str) -> Option<&Arc<TopicImage>> {
        self.topics.get(name)
    }

    /// A topic by id.
    #[inline]
    pub fn topic_by_id(&self, id: Uuid) -> Option<&Arc<TopicImage>> {
        self.names.get(&id).and_then(|name| self.topics.get(name))
    }

    /// A topic whose name differs from `name` only in `.` and `_`, so that their metric names would collide.
    pub(crate) fn colliding_topic(&self, name: &str) -> Option<&Arc<str>> {
        self.metric_names.get(metric_name(name)?.as_str()).filter(|existing| &***existing != name)
    }

    /// Whether the log may have records of several nodes. The first join raises the feature level to allow that.
    #[inline]
    pub fn is_cluster(&self) -> bool {
        self.features.get(METADATA_FEATURE).is_some_and(|level| *level >= CLUSTER_LEVEL)
    }

    /// Whether the broker may lead partitions and be in sync.
    #[inline]
    pub fn is_active(&self, broker: i32) -> bool {
        self.brokers.get(&broker).is_some_and(|broker| broker.state == BrokerState::Active)
    }

    /// Whether the topic's replication factor was set explicitly. Otherwise it grows with the number of nodes.
    pub fn has_chosen_replication(&self, topic: Uuid) -> bool {
        self.chosen_replication.get(&topic).is_some()
    }

    /// Whether the topic is tiered, or ever was.
    pub fn has_remote_prefix(&self, topic: Uuid) -> bool {
        self.remote_prefixes.get(&topic).is_some()
    }

    /// The topics that may have objects in the store of tiered storage, including deleted ones.
    pub fn remote_prefixes(&self) -> impl Iterator<Item = Uuid> {
        self.remote_prefixes.into_iter().map(|(id, ())| *id)
    }

    /// The chosen replication factor of a topic, if a drain has lowered it since.
    pub(crate) fn factor_to_restore(&self, topic: Uuid) -> Option<usize> {
        usize::try_from((*self.chosen_replication.get(&topic)?)?).ok()
    }

    /// A user's SCRAM credential.
    pub fn scram_credential(&self, user: &str, mechanism: ScramMechanism) -> Option<&ScramCredential> {
        self.scram.get(user)?.get(&mechanism)
    }

    /// All users with their credentials, in the order of their names.
    pub fn scram_credentials(&self) -> impl Iterator<Item = (&str, &ScramCredential)> {
        self.scram.iter().flat_map(|(user, own)| own.values().map(move |credential| (user.as_str(), credential)))
    }

    /// All ACLs.
    #[inline]
    pub fn acls(&self) -> &AclSet {
        &self.acls
    }

    /// Partitions of all topics.
    pub fn partition_count(&self) -> usize {
        self.counts.total
    }

    /// The partitions that are assigned to a broker.
    pub fn load_of(&self, broker: i32) -> BrokerLoad {
        self.counts.by_broker.get(&broker).copied().unwrap_or_default()
    }

    /// The topics that have a partition without a leader.
    pub fn topics_lacking_leaders(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.counts.leaderless.into_iter().filter_map(|(id, _)| self.topic_by_id(*id))
    }

    /// All topics in the order of their names.
    pub fn topics(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.topics.into_iter().map(|(_, topic)| topic)
    }

    /// Topics whose names come at or after `first`.
    pub fn topics_from(&self, first: &str) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.topics.range(Arc::<str>::from(first)..).map(|(_, topic)| topic)
    }

    /// Dynamic configuration of a resource, if it has any.
    #[inline]
    pub fn config(&self, resource: &ConfigResource) -> Option<&Arc<BTreeMap<String, String>>> {
        self.configs.get(resource)
    }

    /// The controller as clients see it: with one node, that node.
    pub fn controller_id(&self) -> i32 {
        self.brokers.keys().next().copied().unwrap_or(-1)
    }

    /// Applies records to a copy of this image. The first of them is at `offset`. A record that refers to something
    /// missing is skipped: only a bug can cause that, and starting without a stale partition is better than not
    /// starting.
    #[must_use]
    pub fn apply(&self, records: &[MetadataRecord]) -> Self {
        let mut next = self.clone();
        next.delta = Delta::starting_at(self.offset);
        next.apply_all(records);
        next
    }

    /// Like [`Self::apply`], but in place, for an image that is not shared yet.
    pub fn apply_all(&mut self, records: &[MetadataRecord]) {
        for record in records {
            self.apply_one(record);
            self.offset += 1;
        }
    }

    /// Applies one record in place.
    pub(super) fn apply_one(&mut self, record: &MetadataRecord) {
        match record {
            MetadataRecord::FeatureLevel { name, level: 0 } => _ = self.features.remove(name),
            MetadataRecord::FeatureLevel { name, level } => {
                self.features.insert(name.clone(), *level);
            }
            MetadataRecord::ClusterId { id } => self.cluster_id = id.as_str().into(),
            MetadataRecord::RegisterBroker { broker_id, incarnation, rack, endpoints } => {
                let broker = BrokerImage {
                    id: *broker_id,
                    epoch: self.offset,
                    incarnation: *incarnation,
                    rack: rack.clone(),
                    endpoints: endpoints.clone(),
                    state: if self.is_cluster() { BrokerState::Fenced } else { BrokerState::Active },
                    draining: self.brokers.get(broker_id).is_some_and(|former| former.draining),
                };
                self.brokers.insert(*broker_id, broker);
                // A registration also decides whether the broker may act on its leaderships.
                self.delta = Delta::default();
                self.bump_leader_epochs(*broker_id);
            }
            // Earlier builds let clients create a topic with the metadata log's name, which took over the log's
            // directory. Its partition and config records find no topic, and are skipped too.
            MetadataRecord::Topic { name, .. } if name == METADATA_TOPIC => {}
            MetadataRecord::Topic { name, id } => {
                let name: Arc<str> = name.as_str().into();
                let topic = TopicImage { name: name.clone(), id: *id, partitions: Vec::new() };
                self.delta.note_topic(*id);
                self.names.insert_cow(*id, name.clone());
                if let Some(metric_name) = metric_name(&name) {
                    self.metric_names.insert_cow(metric_name.into(), name.clone());
                }
                self.topics.insert_cow(name, Arc::new(topic));
            }
            MetadataRecord::Partition { topic_id, index, replicas, isr, leader, leader_epoch } => {
                let partition = PartitionImage {
                    replicas: replicas.clone(),
                    isr: isr.clone(),
                    leader: *leader,
                    leader_epoch: *leader_epoch,
                    ..PartitionImage::default()
                };
                self.set_partition(*topic_id, *index, partition);
            }
            MetadataRecord::PartitionState { topic_id, index, partition } => {
                self.set_partition(*topic_id, *index, partition.clone());
            }
            MetadataRecord::BrokerState { broker_id, epoch, state } => {
                if let Some(broker) = self.brokers.get_mut(broker_id).filter(|broker| broker.epoch == *epoch) {
                    broker.state = *state;
                }
            }
            MetadataRecord::DrainBroker { broker_id, drain } => {
                if let Some(broker) = self.brokers.get_mut(broker_id) {
                    broker.draining = *drain;
                }
            }
            MetadataRecord::RemoveBroker { broker_id } => {
                self.brokers.remove(broker_id);
                self.configs.remove_cow(&ConfigResource::Broker(Some(*broker_id)));
                self.delta = Delta::default();
            }
            MetadataRecord::ChosenReplication { topic_id, restore_to } => {
                self.chosen_replication.insert_cow(*topic_id, *restore_to);
            }
            MetadataRecord::RemotePrefix { topic_id, is_used: true } => {
                self.remote_prefixes.insert_cow(*topic_id, ());
            }
            MetadataRecord::RemotePrefix { topic_id, is_used: false } => {
                self.remote_prefixes.remove_cow(topic_id);
            }
            MetadataRecord::ScramCredential { user, credential } => {
                let own = Arc::make_mut(&mut self.scram).entry(user.clone()).or_default();
                own.insert(credential.mechanism, credential.clone());
            }
            MetadataRecord::RemoveScramCredential { user, mechanism } => {
                let all = Arc::make_mut(&mut self.scram);
                if let Some(own) = all.get_mut(user) {
                    own.remove(mechanism);
                    if own.is_empty() {
                        all.remove(user);
                    }
                }
            }
            MetadataRecord::ClientQuota(change) => Arc::make_mut(&mut self.client_quotas).apply(change),
            MetadataRecord::Acl { binding } => Arc::make_mut(&mut self.acls).insert(binding.clone()),
            MetadataRecord::RemoveAcl { binding } => Arc::make_mut(&mut self.acls).remove(binding),
            MetadataRecord::RemoveTopic { id } => self.remove_topic(*id),
            MetadataRecord::Config { resource, key, value } => self.set_config(resource, key, value.as_ref()),
            MetadataRecord::ProducerIds { next, .. } => self.next_producer_id = *next,
        }
    }

    fn remove_topic(&mut self, id: Uuid) {
        self.chosen_replication.remove_cow(&id);
        let Some(name) = self.names.remove_cow(&id) else { return };
        self.delta.note_topic(id);
        if let Some(topic) = self.topics.remove_cow(&name) {
            topic.partitions.iter().for_each(|partition| self.counts.count(topic.id, partition, -1));
        }
        if let Some(metric_name) = metric_name(&name) {
            self.metric_names.remove_cow(&Arc::<str>::from(metric_name));
        }
        let resource = ConfigResource::Topic(name);
        self.delta.note_config(&resource);
        self.configs.remove_cow(&resource);
    }

    /// This image with no leader for the partitions that `broker` leads. If the image at the offset `done_at` had none
    /// of those, only the topics that have changed since are examined.
    #[must_use]
    pub(super) fn without_leader(mut self, broker: i32, done_at: Option<i64>) -> Self {
        let topics = self.topics_changed_since(done_at).into_iter().cloned().collect();
        self.change_led(topics, broker, |partition| partition.leader = -1);
        self
    }

    /// Raises the leader epoch of every partition that the broker leads, because a restart counts as an election
    /// (design section 5).
    fn bump_leader_epochs(&mut self, broker_id: i32) {
        self.change_led(self.topics().cloned().collect(), broker_id, |partition| {
            partition.leader_epoch += 1;
            partition.partition_epoch += 1;
        });
    }

    fn change_led(&mut self, topics: Vec<Arc<TopicImage>>, leader: i32, change: impl Fn(&mut PartitionImage)) {
        for topic in topics {
            for (partition, index) in topic.partitions.iter().zip(0..).filter(|(led, _)| led.leader == leader) {
                let mut partition = partition.clone();
                change(&mut partition);
                self.set_partition(topic.id, index, partition);
            }
        }
    }

    fn set_partition(&mut self, topic_id: Uuid, index: i32, partition: PartitionImage) {
        let Some(topic) = self.names.get(&topic_id).and_then(|name| self.topics.get_mut_cow(name)) else { return };
        // Partition records of a topic come in order.
        let Some(index) = usize::try_from(index).ok().filter(|index| *index <= topic.partitions.len()) else { return };
        self.delta.note_topic(topic_id);
        self.counts.count(topic_id, &partition, 1);
        let partitions = &mut Arc::make_mut(topic).partitions;
        match partitions.get_mut(index) {
            Some(slot) => self.counts.count(topic_id, &std::mem::replace(slot, partition), -1),
            None => partitions.push(partition),
        }
    }

    fn set_config(&mut self, resource: &ConfigResource, key: &str, value: Option<&String>) {
        if matches!(resource, ConfigResource::Topic(name) if **name == *METADATA_TOPIC) {
            return;
        }
        self.delta.note_config(resource);
        let values = Arc::make_mut(self.configs.get_or_insert_cow(resource.clone(), Arc::default));
        match value {
            Some(value) => values.insert(key.to_owned(), value.clone()),
            None => values.remove(key),
        };
        if values.is_empty() {
            self.configs.remove_cow(resource);
        }
    }

    /// The records that recreate this image, each with the offset at which to apply it, because [`BrokerImage::epoch`]
    /// is an offset.
    pub fn records(&self) -> Vec<(i64, MetadataRecord)> {
        let mut records = Vec::new();
        let level = |(name, level): (&String, &i16)| MetadataRecord::FeatureLevel { name: name.clone(), level: *level };
        records.extend(self.features.iter().map(level));
        if !self.cluster_id.is_empty() {
            records.push(MetadataRecord::ClusterId { id: self.cluster_id.to_string() });
        }
        // Registrations must precede the partition records, because a registration raises the leader epochs of the
        // broker's partitions.
        let mut all: Vec<(i64, MetadataRecord)> = records.into_iter().map(|record| (0, record)).collect();
        for broker in self.brokers.values() {
            let registration = MetadataRecord::RegisterBroker {
                broker_id: broker.id,
                incarnation: broker.incarnation,
                rack: broker.rack.clone(),
                endpoints: broker.endpoints.clone(),
            };
            let (broker_id, epoch, state) = (broker.id, broker.epoch, broker.state);
            all.extend([(epoch, registration), (epoch, MetadataRecord::BrokerState { broker_id, epoch, state })]);
            if broker.draining {
                all.push((epoch, MetadataRecord::DrainBroker { broker_id, drain: true }));
            }
        }
        let mut rest = Vec::new();
        for topic in self.topics() {
            rest.push(MetadataRecord::Topic { name: topic.name.to_string(), id: topic.id });
            rest.extend(topic.partitions.iter().zip(0..).map(|(partition, index)| MetadataRecord::PartitionState {
                topic_id: topic.id,
                index,
                partition: partition.clone(),
            }));
        }
        rest.extend(
            self.chosen_replication
                .into_iter()
                .map(|(id, restore_to)| MetadataRecord::ChosenReplication { topic_id: *id, restore_to: *restore_to }),
        );
        rest.extend(self.remote_prefixes().map(|topic_id| MetadataRecord::RemotePrefix { topic_id, is_used: true }));
        rest.extend(self.scram_credentials().map(|(user, credential)| MetadataRecord::ScramCredential {
            user: user.to_owned(),
            credential: credential.clone(),
        }));
        rest.extend(self.client_quotas.changes().map(MetadataRecord::ClientQuota));
        rest.extend(self.acls.iter().map(|binding| MetadataRecord::Acl { binding: binding.clone() }));
        for (resource, values) in &self.configs {
            rest.extend(values.iter().map(|(key, value)| MetadataRecord::Config {
                resource: resource.clone(),
                key: key.clone(),
                value: Some(value.clone()),
            }));
        }
        rest.push(MetadataRecord::ProducerIds { broker_id: -1, next: self.next_producer_id });
        all.extend(rest.into_iter().map(|record| (self.offset, record)));
        all
    }

    /// The ids of the topics that were created, changed or deleted since the image at `offset`. `None` if that is not
    /// known, as after a snapshot.
    pub fn topic_ids_changed_since(&self, offset: i64) -> Option<&BTreeSet<Uuid>> {
        self.delta.since(offset).map(|delta| &delta.topics)
    }

    /// The topics that may differ from those of the image at `offset`.
    fn topics_changed_since(&self, offset: Option<i64>) -> Vec<&Arc<TopicImage>> {
        match offset.and_then(|offset| self.topic_ids_changed_since(offset)) {
            Some(ids) => ids.iter().filter_map(|id| self.topic_by_id(*id)).collect(),
            None => self.topics().collect(),
        }
    }

    /// Topics of `new` that this image does not have, or has in another state.
    pub fn changed_topics<'a>(&self, new: &'a Self) -> Vec<&'a Arc<TopicImage>> {
        let mut topics = new.topics_changed_since(Some(self.offset));
        topics.retain(|topic| self.topic_by_id(topic.id).is_none_or(|before| !Arc::ptr_eq(before, topic)));
        topics
    }

    /// Topics of this image that `new` does not have any more (by id).
    pub fn removed_topics<'a>(&'a self, new: &'a Self) -> impl Iterator<Item = &'a Arc<TopicImage>> {
        let candidates: Vec<_> = match new.topic_ids_changed_since(self.offset) {
            Some(ids) => ids.iter().filter_map(|id| self.topic_by_id(*id)).collect(),
            None => self.topics().collect(),
        };
        candidates.into_iter().filter(|topic| new.names.get(&topic.id).is_none())
    }

    /// Resources whose dynamic configuration differs between this image and `new`.
    pub fn changed_configs(&self, new: &Self) -> BTreeSet<ConfigResource> {
        let differs = |resource: &&ConfigResource| match (self.configs.get(*resource), new.configs.get(*resource)) {
            (Some(a), Some(b)) => !Arc::ptr_eq(a, b) && a != b,
            (None, None) => false,
            _ => true,
        };
        if let Some(delta) = new.delta.since(self.offset) {
            return delta.configs.iter().filter(differs).cloned().collect();
        }
        self.configs.into_iter().chain(&new.configs).map(|(resource, _)| resource).filter(differs).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topic(name: &str, id: u128, partitions: i32, leader: i32) -> Vec<MetadataRecord> {
        let id = Uuid::from_u128(id);
        let mut records = vec![MetadataRecord::Topic { name: name.to_owned(), id }];
        records.extend((0..partitions).map(|index| MetadataRecord::Partition {
            topic_id: id,
            index,
            replicas: vec![leader],
            isr: vec![leader],
            leader,
            leader_epoch: 0,
        }));
        records
    }

    fn register(broker_id: i32) -> MetadataRecord {
        MetadataRecord::RegisterBroker { broker_id, incarnation: Uuid::nil(), rack: None, endpoints: Vec::new() }
    }

    #[test]
    fn a_registration_bumps_the_leader_epochs_of_that_broker_only() {
        let mut records = topic("a", 1, 2, 1);
        records.extend(topic("b", 2, 1, 2));
        records.push(register(1));
        records.push(register(1));
        let image = MetadataImage::default().apply(&records);
        assert_eq!(image.topic("a").unwrap().partition(1).unwrap().leader_epoch, 2);
        assert_eq!(image.topic("b").unwrap().partition(0).unwrap().leader_epoch, 0);
        assert_eq!(image.brokers[&1].epoch, 6);
        assert_eq!(image.offset, 7);
    }

    #[test]
    fn deltas_and_counts_agree_with_a_scan_after_random_changes() {
        use levada_env::{Rng, SeededRng};
        let rng = SeededRng::new(1);
        let (mut image, mut view) = (MetadataImage::default(), MetadataImage::default());
        for step in 0..1500 {
            let name = format!("t.{}", rng.below(150));
            let broker = rng.below(4) as i32 - 1;
            let records = match (image.topic(&name).map(|topic| topic.id), rng.below(4)) {
                _ if step % 100 == 99 => vec![register(2)],
                (None, _) => topic(&name, step, 2, broker),
                (Some(id), 0) => vec![MetadataRecord::RemoveTopic { id }],
                (Some(_), 1) => {
                    let (resource, value) = (ConfigResource::Topic(name.into()), Some(broker.to_string()));
                    vec![MetadataRecord::Config { resource, key: "k".into(), value }]
                }
                (Some(topic_id), _) => {
                    let partition = PartitionImage { replicas: vec![broker, 3], leader: broker, ..Default::default() };
                    vec![MetadataRecord::PartitionState { topic_id, index: rng.below(4) as i32, partition }]
                }
            };
            let new = image.apply(&records);
            view = view.apply(&records).without_leader(1, Some(image.offset));
            let scanned = MetadataImage { delta: Delta::default(), ..new.clone() };
            let id = |topic: &Arc<TopicImage>| topic.id;
            let differences = |new: &MetadataImage| {
                let changed: BTreeSet<_> = image.changed_topics(new).into_iter().map(id).collect();
                (changed, image.removed_topics(new).map(id).collect::<Vec<_>>(), image.changed_configs(new))
            };
            assert_eq!(differences(&new), differences(&scanned));
            image = new;
        }
        assert_eq!(view, image.clone().without_leader(1, None));
        let mut rebuilt = PartitionCounts::default();
        for topic in image.topics() {
            topic.partitions.iter().for_each(|partition| rebuilt.count(topic.id, partition, 1));
        }
        assert_eq!(image.counts, rebuilt);
        assert!(image.topics_lacking_leaders().count() > 0 && image.load_of(3).replicas > 0);
    }

    #[test]
    fn a_topic_with_the_name_of_the_metadata_log_is_never_there() {
        let image = MetadataImage::default().apply(&topic(METADATA_TOPIC, 7, 1, 1));
        assert!(image.topic(METADATA_TOPIC).is_none() && image.topic_by_id(Uuid::from_u128(7)).is_none());
        assert_eq!((image.topics().count(), image.partition_count(), image.offset), (0, 0, 2));
        let removed = image.apply(&[MetadataRecord::RemoveTopic { id: Uuid::from_u128(7) }]);
        assert_eq!(removed.offset, 3);
    }

    #[test]
    fn removing_a_topic_takes_its_configs_along_and_an_older_image_keeps_it() {
        let resource = ConfigResource::Topic("a".into());
        let mut records = topic("a", 1, 1, 1);
        records.push(MetadataRecord::Config { resource: resource.clone(), key: "k".into(), value: Some("v".into()) });
        let with = MetadataImage::default().apply(&records);
        let without = with.apply(&[MetadataRecord::RemoveTopic { id: Uuid::from_u128(1) }]);
        assert!(with.topic("a").is_some() && with.config(&resource).is_some());
        assert!(without.topic("a").is_none() && without.topic_by_id(Uuid::from_u128(1)).is_none());
        assert!(without.config(&resource).is_none());
        assert_eq!((with.partition_count(), without.partition_count()), (1, 0));
        assert_eq!(with.removed_topics(&without).count(), 1);
        assert_eq!(with.changed_configs(&without), BTreeSet::from([resource]));
    }
}
