//! An in-memory bus.

use levada_bus::{
    BoxFuture, Bus, BusAdmin, BusConsumer, BusError, BusProducer, ConsumedRecord, ConsumerOptions, GroupDescription,
    GroupPosition, GroupPositions, NewTopic, OwnerToken, PartitionRecords, ProducerOptions, TopicAcl, TopicDescription,
    TopicReader, TopicRecord, WriteRecord,
};
use levada_connector_api::{Committed, TimestampType, TopicPartition};
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

/// Stores topics and group offsets. It does not support producers or consumers.
#[derive(Default)]
pub struct MemoryBus {
    topics: Arc<Mutex<BTreeMap<String, Topic>>>,
    /// Each ACL with its prefix.
    acls: Mutex<Vec<(String, TopicAcl)>>,
    groups: Mutex<BTreeMap<String, BTreeMap<TopicPartition, i64>>>,
    reject_writes: Mutex<bool>,
    lose_responses: Mutex<bool>,
    cut_reads: Arc<Mutex<bool>>,
    responses: tokio::sync::RwLock<()>,
}

#[derive(Clone, Default)]
struct Topic {
    partitions: i32,
    configs: Vec<(String, String)>,
    records: Vec<TopicRecord>,
}

impl MemoryBus {
    /// Adds an ACL for the topics with this prefix. It is only listed, and not enforced.
    pub fn allow(&self, principal: &str, prefix: &str) {
        let acl = TopicAcl { principal: principal.to_owned(), ..TopicAcl::default() };
        self.acls.lock().push((prefix.to_owned(), acl));
    }

    /// With no topics.
    pub fn new() -> Arc<Self> {
        Arc::default()
    }

    /// Keys and values of a topic, in order of append.
    pub fn records(&self, topic: &str) -> Vec<(String, Option<String>)> {
        let text = |bytes: &bytes::Bytes| String::from_utf8_lossy(bytes).into_owned();
        let topics = self.topics.lock();
        let records = topics.get(topic).map(|topic| topic.records.clone()).unwrap_or_default();
        records.iter().map(|r| (r.key.as_ref().map(text).unwrap_or_default(), r.value.as_ref().map(text))).collect()
    }

    /// Names of all topics.
    pub fn topics(&self) -> Vec<String> {
        self.topics.lock().keys().cloned().collect()
    }

    /// Sets whether appends are rejected.
    pub fn reject_writes(&self, reject: bool) {
        *self.reject_writes.lock() = reject;
    }

    /// Sets whether appends return an error although they succeed.
    pub fn lose_responses(&self, lose: bool) {
        *self.lose_responses.lock() = lose;
    }

    /// Sets whether reads return an error after delivering their records.
    pub fn cut_reads(&self, cut: bool) {
        *self.cut_reads.lock() = cut;
    }

    /// Delays the responses to appends and to lookups of positions until the guard is dropped.
    pub async fn hold_responses(&self) -> tokio::sync::RwLockWriteGuard<'_, ()> {
        self.responses.write().await
    }

    fn append(&self, topic: String, records: Vec<WriteRecord>) -> levada_bus::Result<()> {
        let mut topics = self.topics.lock();
        let Some(to) = topics.get_mut(&topic) else { return Err(BusError::UnknownTopic { topic }) };
        for record in records {
            let offset = to.records.len() as i64;
            let (key, value) = (Some(record.key), record.value);
            to.records.push(TopicRecord { partition: 0, offset, timestamp: 0, key, value });
        }
        Ok(())
    }

    /// Commits an offset as a group would.
    pub fn commit(&self, group: &str, topic: &str, partition: i32, offset: i64) {
        let partition = TopicPartition { topic: topic.into(), partition };
        self.groups.lock().entry(group.to_owned()).or_default().insert(partition, offset);
    }
}

impl Bus for MemoryBus {
    fn producer(
        &self,
        options: ProducerOptions,
        _: OwnerToken,
    ) -> BoxFuture<'_, levada_bus::Result<Box<dyn BusProducer>>> {
        if options.client_id != "connect-worker" {
            return Box::pin(async { Err(BusError::Closed) });
        }

        // The worker itself continues without transactions only if the cluster rules them out.
        let code = levada_kafka_wire::ErrorCode::UnsupportedVersion.name();
        Box::pin(
            async move { Err(BusError::Rejected { action: "a producer".to_owned(), code, detail: String::new() }) },
        )
    }

    fn consumer(&self, _: ConsumerOptions, _: OwnerToken) -> BoxFuture<'_, levada_bus::Result<Box<dyn BusConsumer>>> {
        Box::pin(async { Err(BusError::Closed) })
    }

    fn reader(&self, topic: &str) -> BoxFuture<'_, levada_bus::Result<Box<dyn TopicReader>>> {
        let reader = Reader {
            topics: Arc::clone(&self.topics),
            cut: Arc::clone(&self.cut_reads),
            topic: topic.to_owned(),
            next: 0,
        };
        Box::pin(async move { Ok(Box::new(reader) as Box<dyn TopicReader>) })
    }

    fn write_as(
        &self,
        topic: &str,
        records: Vec<WriteRecord>,
        owner: Option<&OwnerToken>,
    ) -> BoxFuture<'_, levada_bus::Result<()>> {
        let (topic, owner) = (topic.to_owned(), owner.cloned());
        Box::pin(async move {
            drop(owner.as_ref().map(OwnerToken::hold).transpose()?);
            if *self.reject_writes.lock() {
                return Err(BusError::Retriable { action: "write".into(), cause: "disk full".into() });
            }
            self.append(topic, records)?;
            drop(self.responses.read().await);
            if *self.lose_responses.lock() {
                return Err(BusError::Retriable { action: "write".into(), cause: "answer lost".into() });
            }
            Ok(())
        })
    }
}

impl BusAdmin for MemoryBus {
    fn create_topics(&self, new: Vec<NewTopic>) -> BoxFuture<'_, Vec<levada_bus::Result<bool>>> {
        let create = move |topic: NewTopic| {
            let mut topics = self.topics.lock();
            if topics.contains_key(&topic.name) {
                return Ok(false);
            }
            let partitions = topic.partitions.unwrap_or(1);
            topics.insert(topic.name, Topic { partitions, configs: topic.configs, records: Vec::new() });
            Ok(true)
        };
        Box::pin(async move { new.into_iter().map(create).collect() })
    }

    fn describe_topic(&self, topic: &str, _: &[&str]) -> BoxFuture<'_, levada_bus::Result<Option<TopicDescription>>> {
        let found = self.topics.lock().get(topic).map(|found| TopicDescription {
            name: topic.to_owned(),
            partitions: found.partitions,
            configs: found.configs.clone(),
        });
        Box::pin(async move { Ok(found) })
    }

    fn list_topics(&self) -> BoxFuture<'_, levada_bus::Result<Vec<String>>> {
        let names = self.topics();
        Box::pin(async move { Ok(names) })
    }

    fn topic_ids<'a>(&'a self, _: &'a [String]) -> BoxFuture<'a, levada_bus::Result<Vec<(String, String)>>> {
        Box::pin(async { Ok(Vec::new()) })
    }

    fn topic_acls<'a>(&'a self, topic: &'a str) -> BoxFuture<'a, levada_bus::Result<BTreeSet<TopicAcl>>> {
        let acls = self.acls.lock();
        let matching = acls.iter().filter(|(prefix, _)| topic.starts_with(prefix)).map(|(_, acl)| acl.clone());
        Box::pin(std::future::ready(Ok(matching.collect())))
    }

    fn end_offsets(&self, _: &[TopicPartition]) -> BoxFuture<'_, levada_bus::Result<Vec<i64>>> {
        Box::pin(async { Err(BusError::Closed) })
    }

    fn group_offsets(&self, group: &str) -> BoxFuture<'_, levada_bus::Result<Vec<Committed>>> {
        let offsets = self.groups.lock().get(group).cloned().unwrap_or_default();
        let committed = offsets
            .into_iter()
            .map(|(partition, offset)| Committed { partition, offset: Some(offset), metadata: String::new() })
            .collect();
        Box::pin(async move { Ok(committed) })
    }

    fn group_positions<'a>(
        &'a self,
        consumer: &'a ConsumerOptions,
    ) -> BoxFuture<'a, levada_bus::Result<GroupPositions>> {
        let (topics, groups) = (self.topics.lock(), self.groups.lock());
        let committed = groups.get(&consumer.group);
        let position = |(name, topic): (&String, &Topic)| {
            let partition = TopicPartition { topic: name.as_str().into(), partition: 0 };
            let committed = committed.and_then(|group| group.get(&partition)).copied();
            let end = topic.records.len() as i64;
            GroupPosition { partition, committed, first: 0, start: 0, end, high_watermark: end }
        };
        let partitions = topics.iter().filter(|(name, _)| consumer.topics.contains(name)).map(position).collect();
        let missing = consumer.topics.iter().filter(|name| !topics.contains_key(*name)).cloned().collect();
        Box::pin(async move {
            drop(self.responses.read().await);
            Ok(GroupPositions { partitions, missing })
        })
    }

    fn peek<'a>(
        &'a self,
        _consumer: &'a ConsumerOptions,
        partition: &'a TopicPartition,
        offset: i64,
    ) -> BoxFuture<'a, levada_bus::Result<PartitionRecords>> {
        let stored = self.topics.lock().get(&*partition.topic).map(|topic| topic.records.clone()).unwrap_or_default();
        let next_offset = stored.len() as i64;
        let records = stored.into_iter().filter(|record| record.offset >= offset).map(|record| ConsumedRecord {
            offset: record.offset,
            timestamp: record.timestamp,
            timestamp_type: TimestampType::CreateTime,
            key: record.key,
            value: record.value,
            headers: Arc::default(),
        });
        let fetched = PartitionRecords { partition: partition.clone(), records: records.collect(), next_offset };
        Box::pin(async move { Ok(fetched) })
    }

    fn describe_group(&self, group: &str) -> BoxFuture<'_, levada_bus::Result<Option<GroupDescription>>> {
        let known = self.groups.lock().contains_key(group);
        Box::pin(async move { Ok(known.then(|| GroupDescription { state: "Empty".to_owned(), members: 0 })) })
    }

    fn alter_group_offsets(
        &self,
        group: &str,
        offsets: Vec<(TopicPartition, Option<i64>)>,
    ) -> BoxFuture<'_, levada_bus::Result<()>> {
        let mut groups = self.groups.lock();
        let of_group = groups.entry(group.to_owned()).or_default();
        for (partition, offset) in offsets {
            match offset {
                Some(offset) => drop(of_group.insert(partition, offset)),
                None => drop(of_group.remove(&partition)),
            }
        }
        Box::pin(async { Ok(()) })
    }

    fn delete_group(&self, group: &str) -> BoxFuture<'_, levada_bus::Result<()>> {
        self.groups.lock().remove(group);
        Box::pin(async { Ok(()) })
    }
}

struct Reader {
    topics: Arc<Mutex<BTreeMap<String, Topic>>>,
    cut: Arc<Mutex<bool>>,
    topic: String,
    next: usize,
}

impl Reader {
    fn take(&mut self) -> Vec<TopicRecord> {
        let topics = self.topics.lock();
        let records: Vec<TopicRecord> = topics
            .get(&self.topic)
            .map(|topic| topic.records.iter().skip(self.next).cloned().collect())
            .unwrap_or_default();
        self.next += records.len();
        records
    }
}

impl TopicReader for Reader {
    fn next(&mut self, _: Duration) -> BoxFuture<'_, levada_bus::Result<Vec<TopicRecord>>> {
        let records = self.take();
        Box::pin(async move {
            if records.is_empty() {
                levada_env::time::sleep(Duration::from_millis(5)).await;
            }
            Ok(records)
        })
    }

    fn positions(&self) -> Vec<(i32, i64)> {
        vec![(0, self.next as i64)]
    }

    fn read_to_end<'a>(
        &'a mut self,
        each: &'a mut (dyn FnMut(TopicRecord) + Send),
    ) -> BoxFuture<'a, levada_bus::Result<()>> {
        self.take().into_iter().for_each(each);
        let cut = *self.cut.lock();
        Box::pin(async move {
            if cut { Err(BusError::Retriable { action: "read".into(), cause: "cut".into() }) } else { Ok(()) }
        })
    }
}
