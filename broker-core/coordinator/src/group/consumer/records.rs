//! A consumer group as records of `__consumer_offsets`, in Kafka's formats. `restore` reads the values back.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use levada_wire::codec::record_type;
use levada_wire::schemas::consumer_group_current_member_assignment::TopicPartitions;
use levada_wire::schemas::consumer_group_member_metadata::{ClassicMemberMetadata, ClassicProtocol};
use levada_wire::schemas::consumer_group_target_assignment_member::TopicPartition;
use levada_wire::schemas::*;
use levada_wire::{CoordinatorRecord, DecodeError, EncodeError, Message};

use super::ConsumerGroup;
use super::member::{Member, Partition, by_topic};
use super::target::ResolvedRegex;
use crate::group::machine::Protocol;
use crate::group::records::millis;

/// The only version that these records have.
const VERSION: i16 = 0;

/// Names one record of a group. Records are written in this order, so that any first part of a write is a group that can go on.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RecordKey {
    /// The group epoch.
    Group,
    /// The metadata of the member with this id.
    Member(String),
    /// The topics that this regular expression matches.
    Regex(String),
    /// The target of the member with this id.
    Target(String),
    AssignmentEpoch,
    /// The current assignment of the member with this id.
    Current(String),
    /// The one record of a classic group. While the log has it, the other records do not count.
    Classic,
}

impl RecordKey {
    pub(super) fn of_member(id: &str) -> [Self; 3] {
        [Self::Member(id.to_owned()), Self::Target(id.to_owned()), Self::Current(id.to_owned())]
    }

    /// The key's bytes in the log.
    pub(crate) fn encode(&self, group: &str) -> Result<Bytes, EncodeError> {
        let group_id = group.to_owned();
        match self.clone() {
            Self::Group => ConsumerGroupMetadataKey { group_id }.to_key_bytes(),
            Self::Member(member_id) => ConsumerGroupMemberMetadataKey { group_id, member_id }.to_key_bytes(),
            Self::Regex(regular_expression) => {
                ConsumerGroupRegularExpressionKey { group_id, regular_expression }.to_key_bytes()
            }
            Self::Target(member_id) => ConsumerGroupTargetAssignmentMemberKey { group_id, member_id }.to_key_bytes(),
            Self::AssignmentEpoch => ConsumerGroupTargetAssignmentMetadataKey { group_id }.to_key_bytes(),
            Self::Current(member_id) => ConsumerGroupCurrentMemberAssignmentKey { group_id, member_id }.to_key_bytes(),
            Self::Classic => GroupMetadataKey { group: group_id }.to_key_bytes(),
        }
    }

    /// Group id and key of a consumer group's record; `None` for other records.
    pub(crate) fn decode(bytes: Bytes) -> Result<Option<(String, Self)>, DecodeError> {
        let decoded = match record_type(&bytes)? {
            ConsumerGroupMetadataKey::RECORD_TYPE => {
                (ConsumerGroupMetadataKey::from_key_bytes(bytes)?.group_id, Self::Group)
            }
            ConsumerGroupMemberMetadataKey::RECORD_TYPE => {
                let key = ConsumerGroupMemberMetadataKey::from_key_bytes(bytes)?;
                (key.group_id, Self::Member(key.member_id))
            }
            ConsumerGroupRegularExpressionKey::RECORD_TYPE => {
                let key = ConsumerGroupRegularExpressionKey::from_key_bytes(bytes)?;
                (key.group_id, Self::Regex(key.regular_expression))
            }
            ConsumerGroupTargetAssignmentMemberKey::RECORD_TYPE => {
                let key = ConsumerGroupTargetAssignmentMemberKey::from_key_bytes(bytes)?;
                (key.group_id, Self::Target(key.member_id))
            }
            ConsumerGroupTargetAssignmentMetadataKey::RECORD_TYPE => {
                (ConsumerGroupTargetAssignmentMetadataKey::from_key_bytes(bytes)?.group_id, Self::AssignmentEpoch)
            }
            ConsumerGroupCurrentMemberAssignmentKey::RECORD_TYPE => {
                let key = ConsumerGroupCurrentMemberAssignmentKey::from_key_bytes(bytes)?;
                (key.group_id, Self::Current(key.member_id))
            }
            _ => return Ok(None),
        };
        Ok(Some(decoded))
    }
}

impl ConsumerGroup {
    /// The keys of all records that the group has.
    pub(crate) fn record_keys(&self) -> BTreeSet<RecordKey> {
        let members = self.members.keys().flat_map(|id| RecordKey::of_member(id));
        let regexes = self.regexes.keys().cloned().map(RecordKey::Regex);
        members.chain(regexes).chain([RecordKey::Group, RecordKey::AssignmentEpoch]).collect()
    }

    /// The present value of a record; `None` if the group has no such record.
    pub(crate) fn record_value(&self, key: &RecordKey) -> Result<Option<Bytes>, EncodeError> {
        match key {
            RecordKey::Group => {
                encode(Some(ConsumerGroupMetadataValue { epoch: self.epoch, metadata_hash: self.topics.hash }))
            }
            RecordKey::Member(id) => encode(self.members.get(id).map(member_value)),
            RecordKey::Regex(regex) => encode(self.regexes.get(regex).map(regex_value)),
            RecordKey::Target(id) => encode(self.members.get(id).map(target_value)),
            RecordKey::AssignmentEpoch => encode(Some(ConsumerGroupTargetAssignmentMetadataValue {
                assignment_epoch: self.assignment_epoch,
                assignment_timestamp: self.assigned_at_ms,
            })),
            RecordKey::Current(id) => encode(self.members.get(id).map(current_value)),
            RecordKey::Classic => Ok(None),
        }
    }
}

fn encode(value: Option<impl Message>) -> Result<Option<Bytes>, EncodeError> {
    value.map(|value| value.to_versioned_bytes(VERSION)).transpose()
}

fn member_value(member: &Member) -> ConsumerGroupMemberMetadataValue {
    let metadata = member.metadata.clone();
    let protocol = |Protocol { name, metadata }| ClassicProtocol { name, metadata };
    ConsumerGroupMemberMetadataValue {
        instance_id: metadata.instance_id,
        rack_id: metadata.rack_id,
        client_id: metadata.client_id,
        client_host: metadata.client_host,
        subscribed_topic_names: metadata.subscription.topics.into_iter().collect(),
        subscribed_topic_regex: metadata.subscription.regex,
        rebalance_timeout_ms: millis(metadata.rebalance_timeout),
        server_assignor: metadata.subscription.assignor.map(|assignor| assignor.name().to_owned()),
        classic_member_metadata: metadata.classic.map(|classic| ClassicMemberMetadata {
            session_timeout_ms: millis(classic.session_timeout),
            supported_protocols: classic.protocols.into_iter().map(protocol).collect(),
        }),
    }
}

fn regex_value(resolved: &ResolvedRegex) -> ConsumerGroupRegularExpressionValue {
    let topics = resolved.topics.iter().cloned().collect();
    ConsumerGroupRegularExpressionValue { topics, version: resolved.version, timestamp: resolved.resolved_at_ms }
}

fn target_value(member: &Member) -> ConsumerGroupTargetAssignmentMemberValue {
    let topics = by_topic(&member.target).map(|(topic_id, partitions)| TopicPartition { topic_id, partitions });
    ConsumerGroupTargetAssignmentMemberValue { topic_partitions: topics.collect() }
}

fn current_value(member: &Member) -> ConsumerGroupCurrentMemberAssignmentValue {
    let current = &member.current;
    ConsumerGroupCurrentMemberAssignmentValue {
        member_epoch: current.epoch,
        previous_member_epoch: current.previous_epoch,
        state: current.state as i8,
        assigned_partitions: with_epochs(&current.assigned),
        partitions_pending_revocation: with_epochs(&current.revoking),
    }
}

fn with_epochs(held: &BTreeMap<Partition, i32>) -> Vec<TopicPartitions> {
    let topics = by_topic(held.keys()).map(|(topic_id, partitions)| {
        let assignment_epochs = partitions.iter().map(|index| held.get(&(topic_id, *index)).copied()).collect();
        TopicPartitions { topic_id, partitions, assignment_epochs }
    });
    topics.collect()
}
