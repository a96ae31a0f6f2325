//! Administration. A short-lived librdkafka client creates and lists topics, and deletes groups.
//!
//! The other calls use `levada-client`. The `rdkafka` crate has no call for a group's offsets, and drops the error when
//! the broker rejects a describe request.

use super::{
    RdkafkaBus,
    auth::Auth,
    client::{AdminHandle, Client},
    error_map::Fault,
    properties,
};
use crate::{
    BoxFuture, BusAdmin, BusError, ConsumerOptions, GroupDescription, GroupPositions, NewTopic, PartitionRecords,
    Result, TopicAcl, TopicDescription, external::Role, native::CALL_DEADLINE,
};
use levada_connector_api::{Committed, TopicPartition};
use rdkafka::{
    admin::{self, AdminOptions, TopicReplication, TopicResult},
    error::RDKafkaErrorCode as Code,
};
use std::{collections::BTreeSet, sync::Arc};
use tokio::sync::{Semaphore, SemaphorePermit};

/// The limit of concurrent clients. Each has four threads, and a thousand tasks may all need a topic at once.
static TURNS: Semaphore = Semaphore::const_new(8);

impl RdkafkaBus {
    async fn admin(&self) -> Result<Arc<Auth>> {
        Ok(self.access(Role::Admin).await?.0)
    }

    async fn admin_client(&self) -> Result<(Arc<Client<AdminHandle>>, SemaphorePermit<'static>)> {
        let (access, tuning) = self.access(Role::Admin).await?;
        let turn = TURNS.acquire().await.map_err(|_| BusError::Closed)?;
        Ok((access.client(properties::admin(tuning))?, turn))
    }

    async fn request_topics(&self, topics: &[NewTopic]) -> Result<Vec<TopicResult>> {
        let (client, _turn) = self.admin_client().await?;
        let requested: Vec<_> = topics.iter().map(new_topic).collect();
        let response = client.create_topics(&requested, &options());

        let action = format!("creation of topic {}", topics.first().map_or("", |topic| &topic.name));
        response.await.map_err(|error| no_response(&client, action, error))
    }
}

fn new_topic(topic: &NewTopic) -> admin::NewTopic<'_> {
    let replication = TopicReplication::Fixed(topic.replication_factor.map_or(-1, i32::from));
    let mut new = admin::NewTopic::new(&topic.name, topic.partitions.unwrap_or(-1), replication);
    new.config = topic.configs.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect();
    new
}

fn options() -> AdminOptions {
    AdminOptions::new().request_timeout(Some(CALL_DEADLINE)).operation_timeout(Some(CALL_DEADLINE / 2))
}

/// Builds the error for a call that got no response. Also reads the client's events, which logs the cause.
fn no_response(client: &Client<AdminHandle>, action: String, fault: impl Into<Fault>) -> BusError {
    while client.next().is_some() {}
    fault.into().of(action)
}

impl BusAdmin for RdkafkaBus {
    fn create_topics(&self, topics: Vec<NewTopic>) -> BoxFuture<'_, Vec<Result<bool>>> {
        Box::pin(async move {
            let results = match self.request_topics(&topics).await {
                Ok(results) => results,
                Err(error) => return vec![Err(error); topics.len()],
            };

            let mut outcomes = Vec::new();
            for topic in topics {
                let is_own = |result: &&TopicResult| matches!(result, Ok(name) | Err((name, _)) if *name == topic.name);
                outcomes.push(match results.iter().find(is_own) {
                    Some(Ok(_)) => Ok(true),
                    Some(Err((_, Code::TopicAlreadyExists))) => Ok(false),
                    // The crate drops the broker's message, which names the setting to fix. A second request retrieves it.
                    _ => async { self.admin().await?.direct.create_topic(topic).await }.await,
                });
            }
            outcomes
        })
    }

    fn list_topics(&self) -> BoxFuture<'_, Result<Vec<String>>> {
        Box::pin(async move {
            let (client, _turn) = self.admin_client().await?;
            let list = move || match client.inner().fetch_metadata(None, CALL_DEADLINE) {
                Ok(all) => Ok(all.topics().iter().map(|topic| topic.name().to_owned()).collect()),
                Err(error) => Err(no_response(&client, "list of topics".to_owned(), error)),
            };
            self.own().runtime.spawn_blocking(list).await.unwrap_or(Err(BusError::Closed))
        })
    }

    fn delete_group(&self, group: &str) -> BoxFuture<'_, Result<()>> {
        let group = group.to_owned();
        Box::pin(async move {
            let (client, _turn) = self.admin_client().await?;
            let response = client.delete_groups(&[&group], &options());
            let action = format!("deletion of group {group}");
            match response.await.map_err(|error| no_response(&client, action, error))?.pop() {
                Some(Ok(_) | Err((_, Code::GroupIdNotFound))) => Ok(()),
                // `levada-client` waits for a coordinator that is loading.
                _ => self.admin().await?.direct.delete_group(&group).await,
            }
        })
    }

    fn check_replication_factor(&self, factor: i16) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move { self.admin().await?.direct.check_replication_factor(factor).await })
    }

    fn describe_topic(&self, topic: &str, configs: &[&str]) -> BoxFuture<'_, Result<Option<TopicDescription>>> {
        let (topic, keys) = (topic.to_owned(), configs.iter().map(|key| (*key).to_owned()).collect::<Vec<_>>());
        Box::pin(async move {
            let keys: Vec<&str> = keys.iter().map(String::as_str).collect();
            self.admin().await?.direct.describe_topic(&topic, &keys).await
        })
    }

    fn topic_ids<'a>(&'a self, topics: &'a [String]) -> BoxFuture<'a, Result<Vec<(String, String)>>> {
        Box::pin(async move { self.admin().await?.direct.topic_ids(topics).await })
    }

    fn topic_acls<'a>(&'a self, topic: &'a str) -> BoxFuture<'a, Result<BTreeSet<TopicAcl>>> {
        Box::pin(async move { self.admin().await?.direct.topic_acls(topic).await })
    }

    fn end_offsets(&self, partitions: &[TopicPartition]) -> BoxFuture<'_, Result<Vec<i64>>> {
        let partitions = partitions.to_vec();
        Box::pin(async move { self.admin().await?.direct.end_offsets(&partitions).await })
    }

    fn group_offsets(&self, group: &str) -> BoxFuture<'_, Result<Vec<Committed>>> {
        let group = group.to_owned();
        Box::pin(async move { self.admin().await?.direct.group_offsets(&group).await })
    }

    fn group_positions<'a>(&'a self, consumer: &'a ConsumerOptions) -> BoxFuture<'a, Result<GroupPositions>> {
        // The consumer's own credentials permit reading its topics and its group.
        Box::pin(async move { self.access(Role::Consumer).await?.0.direct.group_positions(consumer).await })
    }

    fn peek<'a>(
        &'a self,
        consumer: &'a ConsumerOptions,
        partition: &'a TopicPartition,
        offset: i64,
    ) -> BoxFuture<'a, Result<PartitionRecords>> {
        Box::pin(async move { self.access(Role::Consumer).await?.0.direct.peek(consumer, partition, offset).await })
    }

    fn describe_group(&self, group: &str) -> BoxFuture<'_, Result<Option<GroupDescription>>> {
        let group = group.to_owned();
        Box::pin(async move { self.admin().await?.direct.describe_group(&group).await })
    }

    fn alter_group_offsets(
        &self,
        group: &str,
        offsets: Vec<(TopicPartition, Option<i64>)>,
    ) -> BoxFuture<'_, Result<()>> {
        let group = group.to_owned();
        Box::pin(async move { self.admin().await?.direct.alter_group_offsets(&group, offsets).await })
    }
}
