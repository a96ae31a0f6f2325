//! Administration through `levada-client`.

use super::{NativeBus, consumer::consumed, error_map::bus_error};
use crate::{
    BoxFuture, BusAdmin, ConsumerOptions, GroupDescription, GroupPosition, GroupPositions, NewTopic, PartitionRecords,
    Result, TopicAcl, TopicDescription,
};
use levada_client::{
    ClientError, PartitionReader, ReaderOptions, TopicName,
    admin::{EARLIEST, LATEST},
    call,
    metadata::{self, Topic},
    offsets::{self, Committer},
};
use levada_connector_api::{Committed, TopicPartition};
use levada_kafka_wire::{
    ErrorCode,
    messages::{
        create_topics::{CreatableTopic, CreateTopicsRequest},
        describe_acls::DescribeAclsRequest,
    },
};
use std::{
    collections::{BTreeSet, HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

/// The codes in a filter of ACLs: any value, the resource type of topics, and the patterns that match a name.
const ACL_ANY: i8 = 1;
const ACL_TOPIC: i8 = 2;
const ACL_MATCH: i8 = 2;

impl BusAdmin for NativeBus {
    fn create_topics(&self, topics: Vec<NewTopic>) -> BoxFuture<'_, Vec<Result<bool>>> {
        Box::pin(async move {
            let outcomes = self.admin.create_topics(&topics).await;
            let outcomes = outcomes.unwrap_or_else(|error| vec![Err(error); topics.len()]);

            let named = topics.iter().zip(outcomes).map(|(topic, outcome)| {
                outcome.map_err(|error| bus_error(format!("creation of topic {}", topic.name), error))
            });
            named.collect()
        })
    }

    fn check_replication_factor(&self, factor: i16) -> BoxFuture<'_, Result<()>> {
        let name = "levada-replication-check".to_owned();
        let topic = CreatableTopic { name, num_partitions: 1, replication_factor: factor, ..Default::default() };
        let timeout_ms = super::CALL_DEADLINE.as_millis() as i32;
        let request = CreateTopicsRequest { topics: vec![topic], timeout_ms, validate_only: true };

        Box::pin(async move {
            let failed = |error| bus_error(format!("check of replication factor {factor}"), error);
            let response = call(&*self.transport, request, super::CALL_DEADLINE).await.map_err(failed)?;

            let Some(result) = response.topics.into_iter().next() else { return Ok(()) };
            match ErrorCode::from_code(result.error_code) {
                Some(code) if code != ErrorCode::None => {
                    Err(failed(ClientError::Refused { subject: result.name, code, message: result.error_message }))
                }
                _ => Ok(()),
            }
        })
    }

    fn describe_topic(&self, topic: &str, configs: &[&str]) -> BoxFuture<'_, Result<Option<TopicDescription>>> {
        let name = topic.to_owned();
        let keys: Vec<String> = configs.iter().map(|key| (*key).to_owned()).collect();
        Box::pin(async move {
            let failed = |error| bus_error(format!("description of topic {name}"), error);
            let Some(found) = self.admin.topic(&name).await.map_err(failed)? else { return Ok(None) };
            let keys: Vec<&str> = keys.iter().map(String::as_str).collect();
            let configs = if keys.is_empty() {
                Vec::new()
            } else {
                self.admin.topic_configs(&name, &keys).await.map_err(failed)?
            };
            Ok(Some(TopicDescription { name: name.clone(), partitions: found.partitions, configs }))
        })
    }

    fn list_topics(&self) -> BoxFuture<'_, Result<Vec<String>>> {
        Box::pin(async move {
            let topics = self.admin.topics().await.map_err(|error| bus_error("list of topics", error))?;
            Ok(topics.into_iter().map(|topic| topic.name.to_string()).collect())
        })
    }

    fn topic_ids<'a>(&'a self, topics: &'a [String]) -> BoxFuture<'a, Result<Vec<(String, String)>>> {
        Box::pin(async move {
            // A request without names would return all topics.
            if topics.is_empty() {
                return Ok(Vec::new());
            }
            let names: Vec<_> = topics.iter().map(String::as_str).collect();
            let found = metadata::topics(&*self.transport, &names, false, super::CALL_DEADLINE).await;
            let found = found.map_err(|error| bus_error("lookup of topic ids", error))?;
            let identified = found.iter().filter(|topic| !topic.id.is_nil());
            Ok(identified.map(|topic| (topic.name.to_string(), topic.id.to_string())).collect())
        })
    }

    fn topic_acls<'a>(&'a self, topic: &'a str) -> BoxFuture<'a, Result<BTreeSet<TopicAcl>>> {
        let request = DescribeAclsRequest {
            resource_type_filter: ACL_TOPIC,
            resource_name_filter: Some(topic.to_owned()),
            pattern_type_filter: ACL_MATCH,
            principal_filter: None,
            host_filter: None,
            operation: ACL_ANY,
            permission_type: ACL_ANY,
        };

        Box::pin(async move {
            let failed = |error| bus_error(format!("lookup of the ACLs of topic {topic}"), error);
            let response = call(&*self.transport, request, super::CALL_DEADLINE).await.map_err(failed)?;

            let code = ErrorCode::from_code(response.error_code).unwrap_or(ErrorCode::UnknownServerError);
            if !matches!(code, ErrorCode::None | ErrorCode::SecurityDisabled) {
                let subject = "ACLs".to_owned();
                return Err(failed(ClientError::Refused { subject, code, message: response.error_message }));
            }

            let acls = response.resources.into_iter().flat_map(|resource| resource.acls).map(|acl| TopicAcl {
                principal: acl.principal,
                host: acl.host,
                operation: acl.operation,
                permission: acl.permission_type,
            });
            Ok(acls.collect())
        })
    }

    fn end_offsets(&self, partitions: &[TopicPartition]) -> BoxFuture<'_, Result<Vec<i64>>> {
        let partitions: Vec<_> = partitions.iter().map(|tp| (tp.topic.clone(), tp.partition)).collect();
        Box::pin(async move {
            let ends = self.admin.list_offsets(&partitions, levada_client::admin::LATEST, false).await;
            ends.map_err(|error| bus_error("end offsets", error))
        })
    }

    fn group_offsets(&self, group: &str) -> BoxFuture<'_, Result<Vec<Committed>>> {
        let group = group.to_owned();
        Box::pin(async move {
            let failed = |error| bus_error(format!("offsets of group {group}"), error);
            let names = self.topic_names().await.map_err(failed)?;
            let transport = (self.transports)("connect-worker");
            let found = offsets::fetch(&*transport, &group, None, &names, super::CALL_DEADLINE).await;
            let committed = found.map_err(failed)?.into_iter().map(|found| Committed {
                partition: TopicPartition { topic: found.topic, partition: found.partition },
                offset: Some(found.offset),
                metadata: found.metadata,
            });
            Ok(committed.collect())
        })
    }

    fn group_positions<'a>(&'a self, consumer: &'a ConsumerOptions) -> BoxFuture<'a, Result<GroupPositions>> {
        Box::pin(async move {
            let failed = |error| bus_error(format!("describe group {}", consumer.group), error);
            let found = self.topics_of(consumer).await.map_err(failed)?;
            let missing = missing_topics(&consumer.topics, &found);
            let of_topic = |topic: &Topic| {
                let name = TopicName { name: topic.name.clone(), id: topic.id };
                (0..topic.partitions).map(move |partition| (name.clone(), partition))
            };
            let named: Vec<(TopicName, i32)> = found.iter().flat_map(of_topic).collect();
            if named.is_empty() {
                return Ok(GroupPositions { partitions: Vec::new(), missing });
            }
            let plain: Vec<_> = named.iter().map(|(topic, partition)| (topic.name.clone(), *partition)).collect();
            let committed = offsets::fetch(&*self.transport, &consumer.group, Some(&named), &[], super::CALL_DEADLINE);
            let committed = committed.await.map_err(failed)?;
            let committed: HashMap<_, _> =
                committed.into_iter().map(|found| ((found.topic, found.partition), found.offset)).collect();
            let starts = self.admin.list_offsets(&plain, EARLIEST, false).await.map_err(failed)?;
            // Read the high watermark before the last stable offset. If the last stable offset is then lower, the
            // transaction that holds it back was already open before this call.
            let watermarks = self.admin.list_offsets(&plain, LATEST, false).await.map_err(failed)?;
            let mut ends = watermarks.clone();

            // No transaction holds back a group that has committed the whole partition.
            let is_behind = |index: &usize| committed.get(&plain[*index]) != watermarks.get(*index);
            let behind: Vec<_> = (0..plain.len()).filter(is_behind).collect();
            if consumer.read_committed && !behind.is_empty() {
                let partitions: Vec<_> = behind.iter().map(|index| plain[*index].clone()).collect();
                let stable = self.admin.list_offsets(&partitions, LATEST, true).await.map_err(failed)?;
                for (index, end) in behind.into_iter().zip(stable) {
                    ends[index] = end;
                }
            }

            let offsets = starts.into_iter().zip(ends).zip(watermarks);
            let positions = named.into_iter().zip(offsets).map(|((topic, index), ((start, end), high_watermark))| {
                let key = (topic.name, index);
                let committed = committed.get(&key).copied();
                GroupPosition {
                    partition: TopicPartition { topic: key.0, partition: key.1 },
                    committed,
                    first: levada_topic_id::first_offset(topic.id),
                    start,
                    end,
                    high_watermark,
                }
            });
            Ok(GroupPositions { partitions: positions.collect(), missing })
        })
    }

    fn peek<'a>(
        &'a self,
        consumer: &'a ConsumerOptions,
        partition: &'a TopicPartition,
        offset: i64,
    ) -> BoxFuture<'a, Result<PartitionRecords>> {
        Box::pin(async move {
            let TopicPartition { topic, partition: number } = partition;
            let failed = |error| bus_error(format!("read of topic {topic}"), error);
            let options = ReaderOptions {
                fetch_bytes: consumer.fetch_bytes,
                read_committed: consumer.read_committed,
                request_timeout: super::CALL_DEADLINE,
            };
            let mut reader = PartitionReader::new(Arc::clone(&self.transport), options);
            reader.assign(&[(Arc::clone(topic), *number, Some(offset))]).await.map_err(failed)?;
            let mut records = Vec::new();
            let taken = reader.next(Duration::ZERO, |_, _, kind, record| records.push(consumed(kind, record))).await;
            let next_offset = taken.map_err(failed)?.last().map_or(offset, |taken| taken.next_offset);
            Ok(PartitionRecords { partition: partition.clone(), records, next_offset })
        })
    }

    fn describe_group(&self, group: &str) -> BoxFuture<'_, Result<Option<GroupDescription>>> {
        let group = group.to_owned();
        Box::pin(async move {
            let found = self.admin.describe_group(&group).await;
            let found = found.map_err(|error| bus_error(format!("description of group {group}"), error))?;
            Ok(found.map(|found| GroupDescription { state: found.state, members: found.members.len() }))
        })
    }

    fn alter_group_offsets(
        &self,
        group: &str,
        offsets: Vec<(TopicPartition, Option<i64>)>,
    ) -> BoxFuture<'_, Result<()>> {
        let group = group.to_owned();
        Box::pin(async move {
            let failed = |error| bus_error(format!("change of the offsets of group {group}"), error);
            let names = self.topic_names().await.map_err(failed)?;
            let name = |topic: &Arc<str>| {
                let known = names.iter().find(|known| known.name == *topic).cloned();
                known.unwrap_or_else(|| TopicName { name: topic.clone(), id: uuid::Uuid::nil() })
            };
            let (mut set, mut removed) = (Vec::new(), Vec::new());
            for (tp, offset) in offsets {
                match offset {
                    Some(offset) => set.push((name(&tp.topic), tp.partition, offset, String::new())),
                    None => removed.push((tp.topic, tp.partition)),
                }
            }
            if !set.is_empty() {
                let committer = Committer { group: group.clone(), member: String::new(), generation: -1 };
                let transport = (self.transports)("connect-worker");
                offsets::commit(&*transport, &committer, &set, super::CALL_DEADLINE).await.map_err(failed)?;
            }
            if !removed.is_empty() {
                self.admin.delete_offsets(&group, &removed).await.map_err(failed)?;
            }
            Ok(())
        })
    }

    fn delete_group(&self, group: &str) -> BoxFuture<'_, Result<()>> {
        let group = group.to_owned();
        Box::pin(async move {
            let deleted = self.admin.delete_group(&group).await;
            deleted.map(drop).map_err(|error| bus_error(format!("deletion of group {group}"), error))
        })
    }
}

fn missing_topics(named: &[String], found: &[Topic]) -> Vec<String> {
    if named.is_empty() {
        return Vec::new();
    }

    let existing: HashSet<_> = found.iter().map(|topic| &*topic.name).collect();
    named.iter().filter(|name| !existing.contains(name.as_str())).cloned().collect()
}

impl NativeBus {
    /// The existing topics that a consumer subscribes to.
    async fn topics_of(&self, consumer: &ConsumerOptions) -> Result<Vec<Topic>, ClientError> {
        if consumer.topics_regex.is_none() {
            let names: Vec<&str> = consumer.topics.iter().map(String::as_str).collect();
            return metadata::topics(&*self.transport, &names, false, super::CALL_DEADLINE).await;
        }
        let all = self.admin.topics().await?;
        Ok(all.into_iter().filter(|topic| !topic.internal && consumer.pattern_selects(&topic.name)).collect())
    }

    async fn topic_names(&self) -> Result<Vec<TopicName>, ClientError> {
        let topics = self.admin.topics().await?;
        Ok(topics.into_iter().map(|topic| TopicName { name: topic.name, id: topic.id }).collect())
    }
}
