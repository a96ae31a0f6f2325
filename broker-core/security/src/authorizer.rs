//! The [`Authorizer`] trait, which handlers call for each resource.

use super::Principal;

/// The type of a resource. The numbers are those of Kafka's ACL APIs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum ResourceType {
    /// A topic, by name.
    Topic = 2,
    /// A consumer group, by id.
    Group = 3,
    /// The cluster itself; its name is `kafka-cluster`.
    Cluster = 4,
    /// A transactional id.
    TransactionalId = 5,
}

/// One resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Resource<'a> {
    /// Its type.
    pub kind: ResourceType,
    /// Its name.
    pub name: &'a str,
}

impl<'a> Resource<'a> {
    /// The cluster.
    pub const CLUSTER: Resource<'static> = Resource { kind: ResourceType::Cluster, name: "kafka-cluster" };

    /// A topic.
    #[inline]
    pub fn topic(name: &'a str) -> Self {
        Self { kind: ResourceType::Topic, name }
    }

    /// A group.
    #[inline]
    pub fn group(name: &'a str) -> Self {
        Self { kind: ResourceType::Group, name }
    }

    /// A transactional id.
    #[inline]
    pub fn transactional_id(name: &'a str) -> Self {
        Self { kind: ResourceType::TransactionalId, name }
    }
}

/// An operation on a resource. The numbers are those of Kafka's ACL APIs and of the authorized-operations bit fields.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Operation {
    /// Fetch records, read group state.
    Read = 3,
    /// Produce records.
    Write = 4,
    /// Create topics.
    Create = 5,
    /// Delete topics, records, groups.
    Delete = 6,
    /// Change partitions.
    Alter = 7,
    /// See that a resource exists.
    Describe = 8,
    /// Inter-node requests.
    ClusterAction = 9,
    /// See configuration.
    DescribeConfigs = 10,
    /// Change configuration.
    AlterConfigs = 11,
    /// Use an idempotent producer (older clients).
    IdempotentWrite = 12,
}

impl Operation {
    /// The operations that make sense on a type of resource, for authorized-operations bit fields.
    pub(crate) fn all_for(kind: ResourceType) -> &'static [Self] {
        match kind {
            ResourceType::Topic => &[
                Self::Read,
                Self::Write,
                Self::Create,
                Self::Delete,
                Self::Alter,
                Self::Describe,
                Self::DescribeConfigs,
                Self::AlterConfigs,
            ],
            ResourceType::Group => {
                &[Self::Read, Self::Delete, Self::Describe, Self::DescribeConfigs, Self::AlterConfigs]
            }
            ResourceType::Cluster => &[
                Self::Create,
                Self::Alter,
                Self::Describe,
                Self::ClusterAction,
                Self::DescribeConfigs,
                Self::AlterConfigs,
                Self::IdempotentWrite,
            ],
            ResourceType::TransactionalId => &[Self::Write, Self::Describe],
        }
    }
}

/// Decides whether a principal may perform an operation. Must not block.
pub trait Authorizer: Send + Sync {
    /// May `principal` do `operation` on `resource`? A denial is logged.
    fn allows(&self, principal: &Principal, operation: Operation, resource: Resource<'_>) -> bool;

    /// Like [`Self::allows`], but does not log a denial. Use it where a denial fails no request: in listings, and for
    /// the first of two alternative permissions.
    fn would_allow(&self, principal: &Principal, operation: Operation, resource: Resource<'_>) -> bool {
        self.allows(principal, operation, resource)
    }

    /// May `principal` do `operation` on some resource of this type?
    fn allows_any(&self, principal: &Principal, operation: Operation, kind: ResourceType) -> bool {
        self.allows(principal, operation, Resource { kind, name: "*" })
    }

    /// Whether ACLs have an effect.
    fn has_acls(&self) -> bool {
        false
    }

    /// The bit field of all operations that `principal` may perform on `resource`. It is empty for a cluster that the
    /// principal may not describe.
    fn authorized_operations(&self, principal: &Principal, resource: Resource<'_>) -> i32 {
        if resource.kind == ResourceType::Cluster && !self.would_allow(principal, Operation::Describe, resource) {
            return 0;
        }
        Operation::all_for(resource.kind)
            .iter()
            .filter(|operation| self.would_allow(principal, **operation, resource))
            .fold(0, |bits, operation| bits | (1 << (*operation as i32)))
    }
}

/// The authorizer until security is configured: everything is allowed.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct AllowAll;

impl Authorizer for AllowAll {
    fn allows(&self, _: &Principal, _: Operation, _: Resource<'_>) -> bool {
        true
    }
}
