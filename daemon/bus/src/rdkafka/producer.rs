//! A source task's producer over librdkafka.
//!
//! The client and its threads start with the first record. Records are handed over while the owner's token is held, and a
//! revocation purges what librdkafka still has (invariant 8).

use super::{
    auth::Auth,
    batches::{Batches, Close},
    client::{Delivered, Event, ProducerClient},
    error_map::Fault,
    properties::{self, Properties},
    transaction::Transaction,
};
use crate::{
    AckReport, BoxFuture, BusError, BusProducer, OwnerToken, ProducerOptions, ProducerRecord, Result,
    native::{CALL_DEADLINE, error_map::bus_error},
};
use levada_client::{
    ClientError, metadata,
    producer::{GrowthCheck, PartitionWatch},
};
use rdkafka::{
    error::RDKafkaErrorCode as Code,
    message::{Header, OwnedHeaders},
    producer::{BaseRecord, Producer, PurgeConfig},
};
use std::{
    sync::{Arc, OnceLock, Weak},
    time::Duration,
};
use tokio::{runtime::Handle, task::AbortHandle};

/// Kafka's default of `max.message.bytes`.
const DEFAULT_LIMIT: usize = 1_048_588;

/// Deadline of librdkafka's own look-up of a topic.
const METADATA_TIMEOUT: Duration = Duration::from_secs(5);

/// The client, once it has started.
type StartedClient = Arc<OnceLock<Weak<ProducerClient>>>;

/// The producer of one source task.
pub(super) struct RdkafkaProducer {
    access: Arc<Auth>,
    properties: Properties,
    owner: OwnerToken,
    /// The client, and the task that purges it on a revocation.
    client: Option<(Arc<ProducerClient>, AbortHandle)>,
    started: StartedClient,
    watch: PartitionWatch,
    batches: Batches,
    max_memory: usize,
    transaction: Option<Transaction>,
    /// The error that ended this producer. The records that it affected are never acknowledged.
    broken: Option<BusError>,
    has_replaced_timestamp: bool,
}

impl Drop for RdkafkaProducer {
    fn drop(&mut self) {
        if let Some((client, purger)) = &self.client {
            purge(client);
            purger.abort();
        }
    }
}

impl RdkafkaProducer {
    /// With a transactional id, earlier producers are fenced when this returns.
    pub(super) async fn open(
        access: Arc<Auth>,
        tuning: Properties,
        options: ProducerOptions,
        owner: OwnerToken,
    ) -> Result<Self> {
        let started = StartedClient::default();
        let check = known_to_client(started.clone(), access.runtime.clone());
        let mut producer = Self {
            watch: PartitionWatch::new(Arc::new(access.cluster.clone()), access.runtime.clone(), Some(check)),
            started,
            access,
            properties: properties::producer(&options, tuning),
            owner,
            client: None,
            batches: Batches::new(&options),
            max_memory: options.max_in_flight_bytes,
            transaction: None,
            broken: None,
            has_replaced_timestamp: false,
        };
        if options.transactional_id.is_some() {
            let (client, runtime) = (producer.client()?, producer.access.runtime.clone());
            producer.transaction = Some(Transaction::init(client, runtime, producer.owner.clone()).await?);
        }
        Ok(producer)
    }

    fn client(&mut self) -> Result<Arc<ProducerClient>> {
        if let Some((client, _)) = &self.client {
            return Ok(client.clone());
        }
        let client: Arc<ProducerClient> = self.access.client(self.properties.clone())?;
        let (owner, purged) = (self.owner.clone(), client.clone());
        let purger = self.access.runtime.spawn(async move {
            owner.revoked().await;
            purge(&purged);
        });
        self.started.get_or_init(|| Arc::downgrade(&client));
        self.client = Some((client.clone(), purger.abort_handle()));
        Ok(client)
    }

    /// Passes the closed batches that may be sent to librdkafka.
    fn submit(&mut self) -> Result<()> {
        let owner = self.owner.clone();
        let _held = owner.hold()?;
        if self.batches.has_closed() && self.broken.is_none() {
            let client = self.client()?;
            if let Some(transaction) = &mut self.transaction {
                transaction.begin()?;
            }
            for (partition, batch) in self.batches.take_closed() {
                let mut records = batch.records(&partition).enumerate();
                let failed = records.find_map(|(sent, record)| Some((sent, send(&client, record, batch.first).err()?)));
                if let Some((sent, fault)) = failed {
                    self.delivered(&client, batch.first, batch.len() - sent, Some(fault));
                }
            }
        }
        self.broken.clone().map_or(Ok(()), Err)
    }

    fn close_and_submit(&mut self, which: Close) -> Result<()> {
        self.collect();
        self.batches.close(which);
        self.submit()
    }

    /// Processes librdkafka's delivery reports. Returns true if a batch was completed.
    fn collect(&mut self) -> bool {
        let Some((client, _)) = &self.client else { return false };
        let (client, mut has_news) = (client.clone(), false);
        while let Some(event) = client.next() {
            let Event::Delivered(runs) = event else { continue };
            for Delivered { batch, offset, records, code } in runs {
                self.batches.located(batch, offset, records);
                has_news |= self.delivered(&client, batch, records, (code != Code::NoError).then(|| code.into()));
            }
        }
        has_news
    }

    fn delivered(&mut self, client: &ProducerClient, first: u64, records: usize, fault: Option<Fault>) -> bool {
        let Some((fault, partition)) = fault.and_then(|fault| Some((fault, self.batches.partition_of(first)?))) else {
            return self.batches.delivered(first, records, None);
        };
        let action = format!("produce to {}-{}", partition.topic, partition.partition);
        let fatal = client.fatal();
        let is_the_end = fatal.is_some() || fault.ends_the_producer();
        let fault = fatal.unwrap_or(fault);
        let error = match &mut self.transaction {
            _ if self.owner.is_revoked() => return false,
            Some(transaction) => transaction.fail(fault.in_transaction(action)),
            None if is_the_end => {
                self.broken.get_or_insert(fault.of(action));
                return false;
            }
            None => fault.of(action),
        };
        self.batches.delivered(first, records, Some(error))
    }

    /// Waits for librdkafka's next events, or for a revocation.
    async fn wait(&self) {
        if let Some((client, _)) = &self.client {
            tokio::select! {
                () = client.filled() => {}
                () = self.owner.revoked() => {}
            }
        }
    }

    /// Submits everything, and waits until `holds` is true.
    async fn flush_until(&mut self, holds: impl Fn(&Self) -> bool) -> Result<()> {
        loop {
            self.close_and_submit(Close::All)?;
            if holds(self) {
                return Ok(());
            }
            self.wait().await;
        }
    }

    async fn look_up(&mut self, topic: &Arc<str>, create: bool) -> Result<Option<i32>, ClientError> {
        let found = metadata::topics(&self.access.cluster, &[topic], create, CALL_DEADLINE).await?;
        let Some(found) = found.into_iter().next() else { return Ok(None) };
        let configs = match self.access.admin.topic_configs(topic, &["max.message.bytes"]).await {
            // A principal that may write to a topic may lack permission to describe its configuration.
            Err(ClientError::Refused { code, .. }) if !code.is_retriable() => Vec::new(),
            configs => configs?,
        };
        let limit = configs.iter().find_map(|(_, value)| value.parse().ok()).unwrap_or(DEFAULT_LIMIT);
        let own = properties::number(&self.properties, "message.max.bytes").map_or(limit, |bytes| bytes as usize);
        self.batches.add_topic(topic.clone(), found.partitions, limit.min(own));
        self.watch.add(found.clone());
        Ok(Some(found.partitions))
    }

    fn transaction(&mut self) -> Result<&mut Transaction> {
        let missing = || Fault::from(Code::NotConfigured).of("the end of a transaction without transactional.id");
        self.transaction.as_mut().ok_or_else(missing)
    }
}

/// Makes librdkafka refresh the metadata of a topic that has new partitions. librdkafka rejects records for partitions
/// that are missing from its metadata.
fn known_to_client(started: StartedClient, runtime: Handle) -> GrowthCheck {
    Arc::new(move |topic: metadata::Topic| -> BoxFuture<'static, bool> {
        let client = started.get().and_then(Weak::upgrade);
        let is_known = runtime.spawn_blocking(move || {
            client.is_none_or(|client| {
                let found = client.client().fetch_metadata(Some(&topic.name), METADATA_TIMEOUT);
                found.is_ok_and(|found| {
                    found.topics().iter().any(|own| own.partitions().len() as i32 >= topic.partitions)
                })
            })
        });
        Box::pin(async move { is_known.await.unwrap_or(false) })
    })
}

fn send(client: &ProducerClient, record: ProducerRecord<'_>, batch: u64) -> Result<(), Fault> {
    let headers = (!record.headers.is_empty()).then(|| {
        record.headers.iter().fold(OwnedHeaders::new_with_capacity(record.headers.len()), |all, header| {
            all.insert(Header { key: &header.key, value: header.value.as_deref() })
        })
    });
    let ProducerRecord { topic, partition, key, value: payload, timestamp, .. } = record;
    let record = BaseRecord { topic, partition, key, payload, timestamp, headers, delivery_opaque: batch as usize };
    client.send(record).map_err(|(error, _)| error.into())
}

/// Drops queued records, and the retries of those in flight.
fn purge(client: &ProducerClient) {
    client.purge(PurgeConfig::default().queue().inflight().non_blocking());
}

impl BusProducer for RdkafkaProducer {
    fn load_topic<'a>(&'a mut self, topic: &'a Arc<str>, create: bool) -> BoxFuture<'a, Result<Option<i32>>> {
        Box::pin(async move {
            if let Some(partitions) = self.batches.partitions(topic) {
                return Ok(Some(partitions));
            }
            self.look_up(topic, create).await.map_err(|error| bus_error(format!("lookup of topic {topic}"), error))
        })
    }

    fn refresh_topic<'a>(&'a mut self, topic: &'a str) -> BoxFuture<'a, ()> {
        self.watch.refresh(topic)
    }

    fn append(&mut self, record: ProducerRecord<'_>) -> Result<u64> {
        if let Some(topics) = self.watch.take_growth() {
            for topic in topics {
                self.batches.grow_topic(&topic.name, topic.partitions);
            }
        }
        if record.timestamp == Some(0) && !std::mem::replace(&mut self.has_replaced_timestamp, true) {
            tracing::warn!(topic = %record.topic, "librdkafka replaces the timestamp 0 of records with the current time");
        }
        let batch = self.batches.append(record)?;
        if self.batches.has_closed() {
            self.collect();
            self.submit()?;
        }
        Ok(batch)
    }

    fn has_capacity(&self) -> bool {
        self.batches.memory() < self.max_memory
    }

    fn wait_for_capacity(&mut self) -> BoxFuture<'_, Result<()>> {
        Box::pin(self.flush_until(Self::has_capacity))
    }

    fn submit_idle(&mut self) -> Result<()> {
        self.close_and_submit(Close::Idle)
    }

    fn submit_lingered(&mut self) -> Result<()> {
        self.close_and_submit(Close::Lingered)
    }

    fn flush(&mut self) -> Result<()> {
        self.close_and_submit(Close::All)
    }

    fn acks(&mut self) -> AckReport {
        self.collect();
        // The next submission returns the error again.
        let _ = self.submit();
        self.batches.report()
    }

    fn track_metadata(&mut self) {
        self.batches.track_metadata();
    }

    fn progress(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            while !self.collect() && self.batches.has_flights() && !self.owner.is_revoked() {
                self.wait().await;
            }
        })
    }

    fn accept_failure(&mut self, first: u64) {
        self.batches.accept_failure(first);
    }

    fn commit_transaction(&mut self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            self.flush_until(|producer| producer.batches.memory() == 0).await?;
            self.transaction()?.commit().await
        })
    }

    fn abort_transaction(&mut self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            self.batches.discard();
            let client = self.client()?;
            // librdkafka aborts only after the delivery reports of all records were consumed.
            loop {
                self.collect();
                tokio::select! {
                    aborted = self.transaction()?.abort() => return aborted,
                    () = client.filled() => {}
                }
            }
        })
    }

    fn bytes_in_flight(&self) -> usize {
        self.batches.memory()
    }
}
