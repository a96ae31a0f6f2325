//! The inputs and outputs of the group state machine, as plain values without wire types.
//!
//! The handlers translate Kafka's requests and responses to and from these types.

use bytes::Bytes;
use levada_env::time::{Duration, Instant};
use thiserror::Error;

/// The time of a step. Deadlines use `instant` only; `wall_ms` goes into records, for retention.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Now {
    /// Monotonic time.
    pub instant: Instant,
    /// Milliseconds since the Unix epoch.
    pub wall_ms: i64,
}

/// Identifies a parked request. The coordinator issues each number once per group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Ticket(pub u64);

/// Identifies a write that the state machine requested. It is passed back with the result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PersistToken(pub u64);

/// An assignment strategy that a member supports. The metadata is opaque to the broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Protocol {
    /// Name, for example `range` or `cooperative-sticky`.
    pub name: String,
    /// Subscription in the protocol type's own format.
    pub metadata: Bytes,
}

/// A request to join the next generation.
#[derive(Debug, Clone)]
pub(crate) struct JoinRequest {
    /// Empty for a member that has no id yet.
    pub member_id: String,
    /// The id for a new member. The caller generates it, since the state machine has no randomness.
    pub fresh_member_id: String,
    /// `group.instance.id` of a static member.
    pub group_instance_id: Option<String>,
    /// Client id, for DescribeGroups.
    pub client_id: String,
    /// Client address, for DescribeGroups.
    pub client_host: String,
    /// The member is removed after this long without a request.
    pub session_timeout: Duration,
    /// How long the group waits for this member to rejoin.
    pub rebalance_timeout: Duration,
    /// `consumer`, `connect`, `sr` or any other.
    pub protocol_type: String,
    /// Supported protocols, in order of preference.
    pub protocols: Vec<Protocol>,
    /// JoinGroup v4+: a new dynamic member must rejoin with the id that it was given.
    pub require_known_member_id: bool,
    /// JoinGroup v9+: the leader may be told to skip the assignment.
    pub supports_skip_assignment: bool,
    /// Memory still available to the members of all groups.
    pub available_bytes: usize,
}

/// A member as the leader sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct JoinedMember {
    /// Member id.
    pub member_id: String,
    /// `group.instance.id` of a static member.
    pub group_instance_id: Option<String>,
    /// Its metadata for the chosen protocol.
    pub metadata: Bytes,
}

/// The result of a successful join.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct JoinGranted {
    /// The member's id.
    pub member_id: String,
    /// Generation it belongs to.
    pub generation: i32,
    /// Protocol type of the group.
    pub protocol_type: Option<String>,
    /// The selected protocol.
    pub protocol_name: Option<String>,
    /// Member id of the leader.
    pub leader: String,
    /// True only for a static leader that rejoined unchanged: it gets the member list but must not assign again.
    pub skip_assignment: bool,
    /// All members for the leader; empty for followers.
    pub members: Vec<JoinedMember>,
}

/// The result of a [`JoinRequest`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum JoinOutcome {
    Granted(Box<JoinGranted>),
    Rejected {
        error: GroupError,
        /// The id that the client must use next, or empty if it must join as a new member.
        member_id: String,
    },
}

/// A request for the assignment, with all assignments if it comes from the leader.
#[derive(Debug, Clone)]
pub(crate) struct SyncRequest {
    /// The member's generation.
    pub generation: i32,
    /// Member id.
    pub member_id: String,
    /// `group.instance.id` of a static member.
    pub group_instance_id: Option<String>,
    /// The protocol type that the member expects (v5+).
    pub protocol_type: Option<String>,
    /// The protocol that the member expects (v5+).
    pub protocol_name: Option<String>,
    /// The leader's assignments, by member id.
    pub assignments: Vec<(String, Bytes)>,
    /// Memory still available to the members of all groups.
    pub available_bytes: usize,
}

/// A member's assignment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SyncGranted {
    /// Protocol type of the group.
    pub protocol_type: Option<String>,
    /// Protocol of the generation.
    pub protocol_name: Option<String>,
    /// The assignment from the leader; empty if the leader omitted this member.
    pub assignment: Bytes,
}

/// A member to remove. Administrators may name it by instance id alone.
#[derive(Debug, Clone)]
pub(crate) struct LeaveMember {
    /// Member id; empty when removed by instance id.
    pub member_id: String,
    /// `group.instance.id` of a static member.
    pub group_instance_id: Option<String>,
    /// The client's reason, for the log.
    pub reason: Option<String>,
}

/// One result for each leaving member, in order.
pub(crate) type LeaveResults = Vec<Result<(), GroupError>>;

/// The member and generation that commit offsets.
#[derive(Debug, Clone)]
pub(crate) struct CommitRequest {
    /// Empty for a client outside the group's membership.
    pub member_id: String,
    /// `group.instance.id` of a static member.
    pub group_instance_id: Option<String>,
    /// -1 for a client outside the group's membership.
    pub generation: i32,
    /// Whether the commit is part of a transaction. Older clients send no membership then.
    pub transactional: bool,
}

/// An effect of a step. The coordinator applies effects in order.
#[derive(Debug, Clone)]
pub(crate) enum Output {
    /// Completes a parked JoinGroup.
    Join(Ticket, JoinOutcome),
    /// Completes a parked SyncGroup.
    Sync(Ticket, Result<SyncGranted, GroupError>),
    /// Write this state to the log, then call [`super::Group::persisted`] with the token.
    Persist(PersistToken, GroupSnapshot),
}

/// The part of a group that outlives the process: what a GroupMetadata record holds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct GroupSnapshot {
    /// Protocol type; `None` for a group that only holds offsets.
    pub protocol_type: Option<String>,
    /// Generation.
    pub generation: i32,
    /// Chosen protocol.
    pub protocol_name: Option<String>,
    /// Member id of the leader.
    pub leader: Option<String>,
    /// When the group entered its state, wall time; `None` if not known.
    pub state_since_ms: Option<i64>,
    /// Members, by member id.
    pub members: Vec<MemberSnapshot>,
}

/// A member in a [`GroupSnapshot`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct MemberSnapshot {
    /// Member id.
    pub member_id: String,
    /// `group.instance.id` of a static member.
    pub group_instance_id: Option<String>,
    /// Client id.
    pub client_id: String,
    /// Client address.
    pub client_host: String,
    /// Session timeout.
    pub session_timeout: Duration,
    /// Rebalance timeout.
    pub rebalance_timeout: Duration,
    /// Metadata for the chosen protocol.
    pub subscription: Bytes,
    /// Assignment of the generation.
    pub assignment: Bytes,
}

/// Why a group request fails. [`GroupError::error_code`] returns the Kafka error code.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum GroupError {
    /// A new member must join again with the id it was just given (KIP-394).
    #[error("a new member must rejoin with the member id it was given")]
    MemberIdRequired,
    /// The group knows no such member.
    #[error("unknown member id")]
    UnknownMemberId,
    /// Another member took over this `group.instance.id` (KIP-345).
    #[error("the group instance id now belongs to another member")]
    FencedInstanceId,
    /// Not the group's generation.
    #[error("the generation is not the group's current one")]
    IllegalGeneration,
    /// A heartbeat has an epoch that is not the member's (KIP-848).
    #[error("the member epoch is out of date; give up all partitions and join again")]
    FencedMemberEpoch,
    /// A request about offsets has an epoch that is not the member's.
    #[error("the member epoch is out of date; try again after the next heartbeat")]
    StaleMemberEpoch,
    /// A member joins with the `group.instance.id` of a member that has not left.
    #[error("another member still uses this group.instance.id; stop that member or choose another id")]
    UnreleasedInstanceId,
    /// The broker can't assign for the members of this classic group.
    #[error("the group's classic members use their own protocol or assignor; stop them, or set group.protocol=classic")]
    NotUpgradable,
    /// Members must rejoin.
    #[error("the group is rebalancing")]
    RebalanceInProgress,
    /// Protocol type or protocols that the group cannot use.
    #[error("protocol type or protocols don't match the group's")]
    InconsistentGroupProtocol,
    /// `group.max.size` or the group's memory is used up.
    #[error("the group is full")]
    GroupMaxSizeReached,
    /// Session timeout outside the broker's limits.
    #[error("session timeout outside group.min.session.timeout.ms and group.max.session.timeout.ms")]
    InvalidSessionTimeout,
    /// The member's metadata exceeds the limit.
    #[error("member metadata is too large")]
    MemberMetadataTooLarge,
    /// The group id is empty where one is needed.
    #[error("the group id is empty")]
    InvalidGroupId,
    /// No such group.
    #[error("no such group")]
    GroupIdNotFound,
    /// The group still has members.
    #[error("the group is not empty")]
    NonEmptyGroup,
    /// The group is being removed, or the coordinator is stopping or cannot write; try again.
    #[error("the coordinator is not available")]
    CoordinatorNotAvailable,
    /// Another broker coordinates the group; look up the coordinator again.
    #[error("another broker coordinates the group")]
    NotCoordinator,
    /// The coordinator is reading its log; try again.
    #[error("the coordinator is loading")]
    CoordinatorLoadInProgress,
    /// The offsets belong to no open transaction of their producer.
    #[error("the producer has no open transaction for these offsets")]
    NoTransaction,
    /// The record would not fit the log.
    #[error("the group's record was rejected by the log")]
    RecordRejected,
}

/// The state of a classic group, with Kafka's names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum GroupState {
    /// No members; it may still hold offsets.
    Empty,
    /// Waiting for members to join.
    PreparingRebalance,
    /// The generation is fixed, and the group waits for the leader's assignment.
    CompletingRebalance,
    /// All members can fetch their assignments.
    Stable,
    /// Being removed.
    Dead,
}

impl GroupState {
    /// Kafka's name of the state.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::PreparingRebalance => "PreparingRebalance",
            Self::CompletingRebalance => "CompletingRebalance",
            Self::Stable => "Stable",
            Self::Dead => "Dead",
        }
    }
}

/// When the retention period of a group's offsets starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RetentionStart {
    /// Never, because the group is in use.
    Never,
    /// At each offset's commit.
    Commit,
    /// When the group became empty, in wall time.
    EmptySince(i64),
}
