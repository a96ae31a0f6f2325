//! Writes the records that a sink task publishes to topics of the worker's cluster.

use crate::task::SharedTaskState;
use levada_bus::{BusError, BusProducer, NewTopic, ProducerOptions, ProducerRecord};
use levada_connector_api::{ConnectorError, OutputRecord, OutputTopic};
use levada_env::time;
use std::{sync::Arc, time::Duration};

/// The producer of one task, opened on first use.
#[derive(Default)]
pub(super) struct Outputs {
    open: Option<OpenProducer>,
}

struct OpenProducer {
    producer: Box<dyn BusProducer>,
    topics: Vec<Arc<str>>,
    appended: u64,
}

impl Outputs {
    /// Returns once the log has acknowledged all records.
    pub(super) fn publish(
        &mut self,
        shared: &SharedTaskState,
        topic: &OutputTopic,
        records: &[OutputRecord],
        timeout: Duration,
    ) -> Result<(), ConnectorError> {
        let write = async { time::timeout(timeout, self.write(shared, topic, records)).await };
        let error = match shared.block_on(write) {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(BusError::Revoked)) => return Err(ConnectorError::cancelled()),
            Ok(Err(error)) => error,
            Err(_) => BusError::Timeout { action: "produce".to_owned(), after: timeout },
        };
        let message = format!("could not write to topic {}: {error}", topic.name);
        Err(if error.is_retriable() { ConnectorError::retriable(message) } else { ConnectorError::fatal(message) })
    }

    /// After a failure or a timeout the producer is dropped, so that a retry does not wait for its records.
    async fn write(
        &mut self,
        shared: &SharedTaskState,
        topic: &OutputTopic,
        records: &[OutputRecord],
    ) -> Result<(), BusError> {
        let mut open = match self.open.take() {
            Some(open) => open,
            None => {
                let client_id = format!("connector-output-producer-{}", shared.id);
                let options = ProducerOptions { client_id, ..ProducerOptions::default() };
                let producer = shared.runtime.bus.producer(options, shared.owner.clone()).await?;
                OpenProducer { producer, topics: Vec::new(), appended: 0 }
            }
        };
        let name = open.load(shared, topic).await?;
        for record in records {
            if !open.producer.has_capacity() {
                open.producer.wait_for_capacity().await?;
            }
            open.producer.append(ProducerRecord {
                topic: &name,
                partition: None,
                key: record.key.as_deref(),
                value: record.value.as_deref(),
                timestamp: None,
                headers: &record.headers,
            })?;
            open.appended += 1;
        }
        open.settle(shared).await?;
        self.open = Some(open);
        Ok(())
    }
}

impl OpenProducer {
    async fn load(&mut self, shared: &SharedTaskState, topic: &OutputTopic) -> Result<Arc<str>, BusError> {
        if let Some(known) = self.topics.iter().find(|known| ***known == *topic.name) {
            return Ok(Arc::clone(known));
        }
        let bus = &shared.runtime.bus;
        if bus.describe_topic(&topic.name, &[]).await?.is_none() {
            let new = |replication_factor| NewTopic {
                name: topic.name.clone(),
                partitions: Some(topic.partitions),
                replication_factor,
                configs: Vec::new(),
            };
            if let Err(error) = bus.create_topic(new(topic.replication_factor)).await {
                if topic.replication_factor.is_none() {
                    return Err(error);
                }
                // Fall back to the default replication factor, so that a configuration written for a larger cluster
                // keeps running.
                bus.create_topic(new(None)).await?;
                tracing::warn!(
                    connector = %shared.id.connector, topic = %topic.name, %error,
                    "created the topic with the cluster's default replication factor"
                );
            }
        }
        let name: Arc<str> = topic.name.as_str().into();
        if self.producer.load_topic(&name, false).await?.is_none() {
            let action = format!("lookup of topic {name}");
            return Err(BusError::Retriable { action, cause: "it does not exist yet".into() });
        }
        self.topics.push(Arc::clone(&name));
        Ok(name)
    }

    async fn settle(&mut self, shared: &SharedTaskState) -> Result<(), BusError> {
        self.producer.flush()?;
        loop {
            let report = self.producer.acks();
            if let Some(failure) = report.failures.into_iter().next() {
                return Err(failure.error);
            }
            if report.acknowledged >= self.appended {
                return Ok(());
            }
            if shared.owner.is_revoked() {
                return Err(BusError::Revoked);
            }
            self.producer.progress().await;
        }
    }
}
