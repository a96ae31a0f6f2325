//! The records of the metadata log.
//!
//! Each is `type: i16, version: i16, fields`. An unknown type or version is rejected, never skipped. Otherwise an older
//! binary would silently drop parts of a newer log. The feature level shows which release is needed.

use levada_client::scram::{ScramCredential, ScramMechanism};
use std::num::NonZeroU32;

use bytes::{BufMut, Bytes, BytesMut};
use uuid::Uuid;

use super::acl::AclBinding;
use super::client_quota::QuotaChange;
use super::codec::{Input, RecordError, put_bytes, put_list, put_optional, put_string};
use super::entities::{BrokerState, ConfigResource, PartitionImage};
use levada_broker_config::listeners::Endpoint;

/// One change of the metadata.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MetadataRecord {
    /// A feature's finalized level. `levada.metadata` is the level of this log itself.
    FeatureLevel {
        /// Name of the feature.
        name: String,
        /// Its level. 0 removes the feature.
        level: i16,
    },
    /// The cluster's id; the first record of a log.
    ClusterId {
        /// Base64 form of a UUID, as Kafka's.
        id: String,
    },
    /// A broker has started. Its broker epoch is this record's offset, and every partition it leads gets the next leader
    /// epoch: one record per start, however many partitions there are.
    RegisterBroker {
        /// Its id.
        broker_id: i32,
        /// A UUID that is generated at each start of the broker.
        incarnation: Uuid,
        /// Rack, if it has one.
        rack: Option<String>,
        /// Its advertised listeners.
        endpoints: Vec<Endpoint>,
    },
    /// A topic without its partitions.
    Topic {
        /// Its name.
        name: String,
        /// Its id.
        id: Uuid,
    },
    /// One partition of a topic.
    Partition {
        /// The topic.
        topic_id: Uuid,
        /// The partition index.
        index: i32,
        /// Brokers that hold it, the preferred leader first.
        replicas: Vec<i32>,
        /// The ISR.
        isr: Vec<i32>,
        /// The leader.
        leader: i32,
        /// The leader epoch.
        leader_epoch: i32,
    },
    /// A topic is deleted, with its partitions and configs.
    RemoveTopic {
        /// The topic.
        id: Uuid,
    },
    /// A dynamic configuration value is set or (`None`) removed.
    Config {
        /// The resource that the value belongs to.
        resource: ConfigResource,
        /// The key.
        key: String,
        /// The value.
        value: Option<String>,
    },
    /// A block of producer ids is allocated. All ids below `next` are now taken.
    ProducerIds {
        /// The broker they were given to.
        broker_id: i32,
        /// First id of the next block.
        next: i64,
    },
    /// The complete state of a partition, written after any change to it in a cluster.
    PartitionState {
        /// The topic.
        topic_id: Uuid,
        /// The partition index.
        index: i32,
        /// The new state.
        partition: PartitionImage,
    },
    /// A broker's state changes. Has no effect if the broker has registered again since.
    BrokerState {
        /// Its id.
        broker_id: i32,
        /// The broker epoch that it applies to.
        epoch: i64,
        /// The new state.
        state: BrokerState,
    },
    /// A broker is permanently removed.
    RemoveBroker {
        /// Its id.
        broker_id: i32,
    },
    /// The draining of a broker starts or stops.
    DrainBroker {
        /// Its id.
        broker_id: i32,
        /// True to start, false to stop.
        drain: bool,
    },
    /// The topic's replication factor was set explicitly, and does not grow with the number of nodes.
    ChosenReplication {
        /// The topic.
        topic_id: Uuid,
        /// The replication factor before a drain lowered it. It is encoded last, so earlier releases ignore it.
        restore_to: Option<i16>,
    },
    /// A user's SCRAM credential is set. It replaces the one for the same mechanism.
    ScramCredential {
        /// Name.
        user: String,
        /// Salted, so that it cannot be used to authenticate.
        credential: ScramCredential,
    },
    /// A user's SCRAM credential is removed.
    RemoveScramCredential {
        /// Name.
        user: String,
        /// The mechanism.
        mechanism: ScramMechanism,
    },
    /// A client quota is set or removed.
    ClientQuota(QuotaChange),
    /// An ACL is created.
    Acl {
        /// The ACL.
        binding: AclBinding,
    },
    /// An ACL is deleted.
    RemoveAcl {
        /// The ACL.
        binding: AclBinding,
    },
    /// A topic may have objects in the store of tiered storage, or its objects are gone after its deletion. Earlier
    /// releases reject this record, so they cannot serve a tiered topic.
    RemotePrefix {
        /// The topic. The record outlives it.
        topic_id: Uuid,
        /// Whether there may be objects.
        is_used: bool,
    },
}

const VERSION: i16 = 0;

impl MetadataRecord {
    fn kind(&self) -> i16 {
        match self {
            Self::FeatureLevel { .. } => 1,
            Self::ClusterId { .. } => 2,
            Self::RegisterBroker { .. } => 3,
            Self::Topic { .. } => 4,
            Self::Partition { .. } => 5,
            Self::RemoveTopic { .. } => 6,
            Self::Config { .. } => 7,
            Self::ProducerIds { .. } => 8,
            Self::PartitionState { .. } => 9,
            Self::BrokerState { .. } => 10,
            Self::RemoveBroker { .. } => 11,
            Self::ChosenReplication { .. } => 12,
            Self::ScramCredential { .. } => 13,
            Self::RemoveScramCredential { .. } => 14,
            Self::Acl { .. } => 15,
            Self::RemoveAcl { .. } => 16,
            Self::ClientQuota(_) => 17,
            Self::DrainBroker { .. } => 20,
            Self::RemotePrefix { .. } => 21,
        }
    }

    /// The bytes that go into the log.
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        out.put_i16(self.kind());
        out.put_i16(VERSION);
        match self {
            Self::FeatureLevel { name, level } => {
                put_string(&mut out, name);
                out.put_i16(*level);
            }
            Self::ClusterId { id } => put_string(&mut out, id),
            Self::RegisterBroker { broker_id, incarnation, rack, endpoints } => {
                out.put_i32(*broker_id);
                out.put_slice(incarnation.as_bytes());
                put_optional(&mut out, rack.as_deref());
                out.put_u32(endpoints.len() as u32);
                for endpoint in endpoints {
                    put_string(&mut out, &endpoint.name);
                    put_string(&mut out, &endpoint.host);
                    out.put_u16(endpoint.port);
                }
            }
            Self::Topic { name, id } => {
                put_string(&mut out, name);
                out.put_slice(id.as_bytes());
            }
            Self::Partition { topic_id, index, replicas, isr, leader, leader_epoch } => {
                out.put_slice(topic_id.as_bytes());
                out.put_i32(*index);
                put_list(&mut out, replicas);
                put_list(&mut out, isr);
                out.put_i32(*leader);
                out.put_i32(*leader_epoch);
            }
            Self::RemoveTopic { id } => out.put_slice(id.as_bytes()),
            Self::Config { resource, key, value } => {
                let (kind, name) = resource.wire();
                out.put_i8(kind);
                put_string(&mut out, &name);
                put_string(&mut out, key);
                put_optional(&mut out, value.as_deref());
            }
            Self::ProducerIds { broker_id, next } => {
                out.put_i32(*broker_id);
                out.put_i64(*next);
            }
            Self::PartitionState { topic_id, index, partition } => {
                out.put_slice(topic_id.as_bytes());
                out.put_i32(*index);
                for list in [&partition.replicas, &partition.isr] {
                    put_list(&mut out, list);
                }
                out.put_i32(partition.leader);
                out.put_i32(partition.leader_epoch);
                out.put_i32(partition.partition_epoch);
                for list in [&partition.adding, &partition.removing, &partition.eligible] {
                    put_list(&mut out, list);
                }
                out.put_u8(u8::from(partition.recovering));
            }
            Self::BrokerState { broker_id, epoch, state } => {
                out.put_i32(*broker_id);
                out.put_i64(*epoch);
                out.put_i8(state.code());
            }
            Self::RemoveBroker { broker_id } => out.put_i32(*broker_id),
            Self::ChosenReplication { topic_id, restore_to } => {
                out.put_slice(topic_id.as_bytes());
                if let Some(factor) = restore_to {
                    out.put_i16(*factor);
                }
            }
            Self::ScramCredential { user, credential } => {
                put_string(&mut out, user);
                out.put_i8(credential.mechanism.code());
                out.put_u32(credential.iterations.get());
                for bytes in [&credential.salt, &credential.stored_key, &credential.server_key] {
                    put_bytes(&mut out, bytes);
                }
            }
            Self::RemoveScramCredential { user, mechanism } => {
                put_string(&mut out, user);
                out.put_i8(mechanism.code());
            }
            Self::ClientQuota(change) => change.encode(&mut out),
            Self::Acl { binding } | Self::RemoveAcl { binding } => {
                out.put_i8(binding.resource_type);
                out.put_u8(u8::from(binding.is_prefix));
                for text in [&binding.resource_name, &binding.principal, &binding.host] {
                    put_string(&mut out, text);
                }
                out.put_i8(binding.operation);
                out.put_i8(binding.permission);
            }
            Self::DrainBroker { broker_id, drain } => {
                out.put_i32(*broker_id);
                out.put_u8(u8::from(*drain));
            }
            Self::RemotePrefix { topic_id, is_used } => {
                out.put_slice(topic_id.as_bytes());
                out.put_u8(u8::from(*is_used));
            }
        }
        out.freeze()
    }

    /// Parses the output of [`Self::encode`].
    pub fn decode(bytes: Bytes) -> Result<Self, RecordError> {
        let mut input = Input(bytes);
        let (kind, version) = (input.i16()?, input.i16()?);
        if version != VERSION {
            return Err(RecordError::Newer { kind, version });
        }
        match kind {
            1 => Ok(Self::FeatureLevel { name: input.text()?, level: input.i16()? }),
            2 => Ok(Self::ClusterId { id: input.text()? }),
            3 => decode_registration(&mut input),
            4 => Ok(Self::Topic { name: input.text()?, id: input.uuid()? }),
            5 => Ok(Self::Partition {
                topic_id: input.uuid()?,
                index: input.i32()?,
                replicas: input.list()?,
                isr: input.list()?,
                leader: input.i32()?,
                leader_epoch: input.i32()?,
            }),
            6 => Ok(Self::RemoveTopic { id: input.uuid()? }),
            7 => {
                let resource_type = input.i8()?;
                let resource = ConfigResource::from_wire(resource_type, &input.text()?)
                    .ok_or(RecordError::Resource(resource_type))?;
                Ok(Self::Config { resource, key: input.text()?, value: input.optional()? })
            }
            8 => Ok(Self::ProducerIds { broker_id: input.i32()?, next: input.i64()? }),
            9 => Ok(Self::PartitionState {
                topic_id: input.uuid()?,
                index: input.i32()?,
                partition: PartitionImage {
                    replicas: input.list()?,
                    isr: input.list()?,
                    leader: input.i32()?,
                    leader_epoch: input.i32()?,
                    partition_epoch: input.i32()?,
                    adding: input.list()?,
                    removing: input.list()?,
                    eligible: input.list()?,
                    recovering: input.i8()? != 0,
                },
            }),
            10 => {
                let (broker_id, epoch, code) = (input.i32()?, input.i64()?, input.i8()?);
                let state = BrokerState::from_code(code).ok_or(RecordError::State(code))?;
                Ok(Self::BrokerState { broker_id, epoch, state })
            }
            11 => Ok(Self::RemoveBroker { broker_id: input.i32()? }),
            12 => Ok(Self::ChosenReplication { topic_id: input.uuid()?, restore_to: input.i16().ok() }),
            13 => {
                let (user, mechanism) = (input.text()?, decode_mechanism(&mut input)?);
                let iterations = NonZeroU32::new(input.i32()? as u32).ok_or(RecordError::Credential)?;
                let (salt, stored_key, server_key) = (input.bytes()?, input.bytes()?, input.bytes()?);
                let credential = ScramCredential { mechanism, salt, iterations, stored_key, server_key };
                Ok(Self::ScramCredential { user, credential })
            }
            14 => Ok(Self::RemoveScramCredential { user: input.text()?, mechanism: decode_mechanism(&mut input)? }),
            15 => Ok(Self::Acl { binding: decode_acl(&mut input)? }),
            16 => Ok(Self::RemoveAcl { binding: decode_acl(&mut input)? }),
            17 => QuotaChange::decode(&mut input).map(Self::ClientQuota),
            20 => Ok(Self::DrainBroker { broker_id: input.i32()?, drain: input.i8()? != 0 }),
            21 => Ok(Self::RemotePrefix { topic_id: input.uuid()?, is_used: input.i8()? != 0 }),
            kind => Err(RecordError::Newer { kind, version }),
        }
    }
}

fn decode_mechanism(input: &mut Input) -> Result<ScramMechanism, RecordError> {
    ScramMechanism::from_code(input.i8()?).ok_or(RecordError::Credential)
}

fn decode_acl(input: &mut Input) -> Result<AclBinding, RecordError> {
    let (resource_type, is_prefix) = (input.i8()?, input.i8()? != 0);
    let (resource_name, principal, host) = (input.text()?, input.text()?, input.text()?);
    let (operation, permission) = (input.i8()?, input.i8()?);
    Ok(AclBinding { resource_type, resource_name, is_prefix, principal, host, operation, permission })
}

fn decode_registration(input: &mut Input) -> Result<MetadataRecord, RecordError> {
    let (broker_id, incarnation, rack) = (input.i32()?, input.uuid()?, input.optional()?);
    let count = input.length()?;
    let mut endpoints = Vec::new();
    for _ in 0..count {
        let (name, host, port) = (input.text()?, input.text()?, input.i16()? as u16);
        endpoints.push(Endpoint { name: name.into(), host, port });
    }
    Ok(MetadataRecord::RegisterBroker { broker_id, incarnation, rack, endpoints })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn samples() -> Vec<MetadataRecord> {
        let id = Uuid::from_u128(7);
        let endpoint = Endpoint { name: "PLAINTEXT".into(), host: "::1".to_owned(), port: 65535 };
        let credential = ScramCredential::of_password(ScramMechanism::Sha512, "secret", b"salt", NonZeroU32::MIN);
        let binding = AclBinding {
            resource_type: 2,
            resource_name: "ord".to_owned(),
            is_prefix: true,
            principal: "User:alice".to_owned(),
            host: "*".to_owned(),
            operation: 3,
            permission: 2,
        };
        vec![
            MetadataRecord::FeatureLevel { name: "levada.metadata".to_owned(), level: 1 },
            MetadataRecord::ClusterId { id: "abc".to_owned() },
            MetadataRecord::RegisterBroker { broker_id: 1, incarnation: id, rack: None, endpoints: vec![endpoint] },
            MetadataRecord::Topic { name: "t".to_owned(), id },
            MetadataRecord::Partition {
                topic_id: id,
                index: 3,
                replicas: vec![1, 2],
                isr: vec![1],
                leader: 1,
                leader_epoch: 4,
            },
            MetadataRecord::RemoveTopic { id },
            MetadataRecord::Config {
                resource: ConfigResource::Topic("t".into()),
                key: "k".to_owned(),
                value: Some("v".to_owned()),
            },
            MetadataRecord::Config { resource: ConfigResource::Broker(None), key: "k".to_owned(), value: None },
            MetadataRecord::ProducerIds { broker_id: 1, next: 1000 },
            MetadataRecord::PartitionState {
                topic_id: id,
                index: 3,
                partition: PartitionImage {
                    replicas: vec![1, 2, 3],
                    isr: vec![2],
                    leader: 2,
                    leader_epoch: 5,
                    partition_epoch: 9,
                    adding: vec![3],
                    removing: vec![1],
                    eligible: vec![1],
                    recovering: true,
                },
            },
            MetadataRecord::BrokerState { broker_id: 2, epoch: 77, state: BrokerState::Stopping },
            MetadataRecord::RemoveBroker { broker_id: 2 },
            MetadataRecord::ChosenReplication { topic_id: id, restore_to: None },
            MetadataRecord::RemotePrefix { topic_id: id, is_used: true },
            MetadataRecord::ScramCredential { user: "alice".to_owned(), credential },
            MetadataRecord::RemoveScramCredential { user: "alice".to_owned(), mechanism: ScramMechanism::Sha256 },
            MetadataRecord::Acl { binding: binding.clone() },
            MetadataRecord::RemoveAcl { binding },
            MetadataRecord::DrainBroker { broker_id: 2, drain: true },
        ]
    }

    #[test]
    fn every_record_round_trips_and_every_truncation_is_rejected() {
        for record in samples() {
            let bytes = record.encode();
            assert_eq!(MetadataRecord::decode(bytes.clone()), Ok(record));
            for length in 0..bytes.len() {
                assert!(MetadataRecord::decode(bytes.slice(..length)).is_err());
            }
        }
    }

    #[test]
    fn the_factor_to_restore_only_extends_the_record_of_earlier_releases() {
        let record = |restore_to| MetadataRecord::ChosenReplication { topic_id: Uuid::from_u128(7), restore_to };
        assert!(record(Some(3)).encode().starts_with(&record(None).encode()));
        assert_eq!(MetadataRecord::decode(record(Some(3)).encode()), Ok(record(Some(3))));
    }

    #[test]
    fn rejects_a_newer_version_or_type_with_a_message() {
        let mut bytes = samples()[0].encode().to_vec();
        bytes[3] = 1;
        let error = MetadataRecord::decode(bytes.into()).unwrap_err();
        assert!(error.to_string().contains("newer release"), "{error}");
        assert_eq!(
            MetadataRecord::decode(Bytes::from_static(&[0, 99, 0, 0])).unwrap_err(),
            RecordError::Newer { kind: 99, version: 0 }
        );
    }
}
