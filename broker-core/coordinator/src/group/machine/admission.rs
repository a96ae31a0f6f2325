//! The limits that a JoinGroup request must meet before it may change the group.

use super::member::{Member, joining_bytes, protocol_bytes};
use super::members::Members;
use super::pending::PendingMembers;
use super::step::{GroupError, GroupState, JoinRequest};
use crate::group::options::GroupOptions;

/// Checks the session timeout and the memory limits (invariant 9).
pub(super) fn check_limits(options: &GroupOptions, members: &Members, request: &JoinRequest) -> Result<(), GroupError> {
    let session = request.session_timeout;
    if session < options.min_session_timeout || session > options.max_session_timeout {
        return Err(GroupError::InvalidSessionTimeout);
    }
    if protocol_bytes(&request.protocols) > options.max_member_metadata_bytes {
        return Err(GroupError::MemberMetadataTooLarge);
    }
    let had = members.get(&request.member_id).map_or(0, Member::bytes);
    // A new member's pending id takes memory until the member rejoins with it.
    let id = if request.member_id.is_empty() { PendingMembers::size(&request.fresh_member_id) } else { 0 };
    let wanted = joining_bytes(request) + id;
    let is_full = members.bytes() - had + wanted > options.max_group_metadata_bytes;
    if wanted > had && (is_full || wanted - had > request.available_bytes) {
        return Err(GroupError::GroupMaxSizeReached);
    }
    Ok(())
}

/// Whether the group's size limit admits the request. During the join phase, the first `max_size` members to join stay.
/// At other times only new members are rejected.
pub(super) fn has_capacity_for(
    options: &GroupOptions,
    members: &Members,
    state: GroupState,
    request: &JoinRequest,
) -> bool {
    let owner = request.group_instance_id.as_deref().and_then(|instance| members.owner_of(instance));
    let known = members.get(&request.member_id).or_else(|| members.get(owner?));
    match state {
        GroupState::Empty | GroupState::Dead => true,
        GroupState::PreparingRebalance => {
            known.is_some_and(Member::is_awaiting_join) || members.awaiting_join() < options.max_size
        }
        GroupState::CompletingRebalance | GroupState::Stable => known.is_some() || members.len() < options.max_size,
    }
}
