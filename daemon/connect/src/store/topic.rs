//! One internal topic: made on first use with the configs it needs, written with all acknowledgements, read whole.

use super::write_lease::WriteRight;
use levada_bus::{Bus, BusError, NewTopic, OwnerToken, TopicReader, TopicRecord, WriteRecord};
use levada_env::time::{self, Duration};
use std::collections::HashMap;
use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};
use tokio::sync::Notify;

/// Longest wait for records of a topic that is followed. A frozen leader is noticed only after this time.
const FOLLOW_WAIT: Duration = Duration::from_secs(2);
/// Wait before a topic that is not there is looked for again.
const FOLLOW_RETRY: Duration = Duration::from_secs(1);
/// How often, and at what interval, a topic that was just made is looked for.
const NEW_TOPIC_TRIES: u32 = 300;
const NEW_TOPIC_RETRY: Duration = Duration::from_millis(50);

/// Name and shape of an internal topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicSpec {
    /// Name.
    pub name: String,
    /// Partition count when it is made.
    pub partitions: i32,
    /// Replication factor when it is made; -1 is the broker's default.
    pub replication_factor: i16,
    /// Whether it works with that partition count only.
    pub exact_partitions: bool,
}

/// An internal topic. Nothing is made before the first write, so that an idle worker leaves no trace.
pub struct InternalTopic {
    bus: Arc<dyn Bus>,
    spec: TopicSpec,
    /// Whether the topic is known to exist in the right shape.
    checked: AtomicBool,
}

impl InternalTopic {
    /// The topic of `spec` on `bus`.
    pub fn new(bus: Arc<dyn Bus>, spec: TopicSpec) -> Self {
        Self { bus, spec, checked: AtomicBool::new(false) }
    }

    /// Its name.
    pub fn name(&self) -> &str {
        &self.spec.name
    }

    /// Whether it exists. One that is not compacted would lose state in silence, so that is an error.
    pub async fn exists(&self) -> levada_bus::Result<bool> {
        if self.checked.load(Ordering::Acquire) {
            return Ok(true);
        }
        let name = &self.spec.name;
        let Some(found) = self.bus.describe_topic(name, &["cleanup.policy"]).await? else { return Ok(false) };
        let refused = |detail: String| BusError::Refused {
            action: format!("use of topic {name}"),
            code: "INVALID_CONFIG",
            detail: format!(": {detail}"),
        };
        if self.spec.exact_partitions && found.partitions != self.spec.partitions {
            let text = format!("it needs {} partition(s) and has {}", self.spec.partitions, found.partitions);
            return Err(refused(text));
        }
        let policy = found.configs.iter().find(|(key, _)| key == "cleanup.policy").map(|(_, value)| value.as_str());
        if policy.is_some_and(|policy| policy.trim() != "compact") {
            let text = format!("its cleanup.policy is {}, set it to compact", policy.unwrap_or_default());
            return Err(refused(text));
        }
        self.checked.store(true, Ordering::Release);
        Ok(true)
    }

    /// Makes the topic unless it is there.
    pub(crate) async fn ensure(&self) -> levada_bus::Result<()> {
        if self.exists().await? {
            return Ok(());
        }
        let topic = NewTopic {
            name: self.spec.name.clone(),
            partitions: Some(self.spec.partitions),
            replication_factor: Some(self.spec.replication_factor).filter(|factor| *factor > 0),
            configs: vec![("cleanup.policy".to_owned(), "compact".to_owned())],
        };
        let made = self.bus.create_topic(topic).await?;
        if made {
            tracing::info!(topic = self.spec.name, partitions = self.spec.partitions, "internal topic created");
        }
        // The brokers of a cluster learn of a new topic a moment after its controller has answered.
        for _ in 0..NEW_TOPIC_TRIES {
            if self.exists().await? {
                return Ok(());
            }
            time::sleep(NEW_TOPIC_RETRY).await;
        }
        let action = format!("creation of topic {}", self.spec.name);
        Err(BusError::Timeout { action, after: NEW_TOPIC_RETRY * NEW_TOPIC_TRIES })
    }

    /// Appends records; done when all are acknowledged.
    pub async fn write(&self, records: Vec<WriteRecord>) -> levada_bus::Result<()> {
        self.write_as(&WriteRight::Plain, records, None).await
    }

    /// As [`InternalTopic::write`]; nothing is written once the worker's `right` has ended, or the task's `owner` is revoked (invariant 8).
    pub async fn write_as(
        &self,
        right: &WriteRight,
        records: Vec<WriteRecord>,
        owner: Option<&OwnerToken>,
    ) -> levada_bus::Result<()> {
        if right.has_ended() {
            return Err(BusError::Revoked);
        }
        self.ensure().await?;
        match right {
            WriteRight::Fenced(lease) => lease.write(&self.spec.name, records, owner.cloned()).await,
            WriteRight::Plain | WriteRight::Missing => self.bus.write_as(&self.spec.name, records, owner).await,
        }
    }

    /// A reader from the start; `None` while there is no topic.
    pub async fn reader(&self) -> levada_bus::Result<Option<Box<dyn TopicReader>>> {
        if !self.exists().await? {
            return Ok(None);
        }
        self.bus.reader(&self.spec.name).await.map(Some)
    }

    /// Reads all there is.
    pub async fn load(&self, mut each: impl FnMut(TopicRecord) + Send) -> levada_bus::Result<()> {
        if let Some(mut reader) = self.reader().await? {
            reader.read_to_end(&mut each).await?;
        }
        Ok(())
    }

    /// Tells of records that come to the topic, for ever.
    pub async fn follow(self, written: Arc<Notify>) {
        self.tail(|_| written.notify_one()).await;
    }

    /// Hands out the last record of each key, and then the records that come, for ever. Begins anew after a failure.
    pub(crate) async fn tail(&self, mut each: impl FnMut(TopicRecord) + Send) {
        loop {
            if let Err(error) = self.tail_once(&mut each).await {
                tracing::debug!(topic = self.spec.name, %error, "an internal topic can't be read now");
            }
            time::sleep(FOLLOW_RETRY).await;
        }
    }

    async fn tail_once(&self, each: &mut (dyn FnMut(TopicRecord) + Send)) -> levada_bus::Result<()> {
        let Some(mut reader) = self.reader().await? else { return Ok(()) };
        let mut last = HashMap::new();
        reader.read_to_end(&mut |record| drop(last.insert(record.key.as_deref().map(<[u8]>::to_vec), record))).await?;
        last.into_values().for_each(&mut *each);
        loop {
            reader.next(FOLLOW_WAIT).await?.into_iter().for_each(&mut *each);
        }
    }
}
