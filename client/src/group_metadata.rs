//! The identity of a group member, which a consumer hands to a transactional producer.

/// A consumer's membership in its group. The group rejects a transaction's offsets if the consumer has lost that
/// membership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupMetadata {
    /// `group.id`.
    pub group: String,
    /// Member id; empty outside of a membership.
    pub member: String,
    /// Generation; -1 outside of a membership.
    pub generation: i32,
    /// `group.instance.id`.
    pub instance_id: Option<String>,
}
