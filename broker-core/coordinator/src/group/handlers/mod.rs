//! One file per request. Each translates the request, steps the group and builds the response. Fields that the
//! response's version lacks keep their defaults.

mod consumer_group_describe;
mod consumer_group_heartbeat;
mod delete_groups;
mod describe_groups;
mod heartbeat;
mod join_group;
mod leave_group;
mod list_groups;
mod offset_commit;
mod offset_delete;
mod offset_fetch;
mod sync_group;
mod txn_offset_commit;

use super::entry::Entry;
use super::machine::GroupError;
use super::{Caller, GroupCoordinator};

/// Memory that an entry of a write uses in addition to its names.
const WRITE_OVERHEAD: usize = 64;

/// Longest string the record formats can hold.
const MAX_STRING: usize = i16::MAX as usize;

/// Checks the group id of a membership request, which must not be empty. Offset requests accept the empty id, as in
/// Kafka.
fn check_member_group_id(group: &str) -> Result<(), GroupError> {
    if group.is_empty() { Err(GroupError::InvalidGroupId) } else { check_group_id(group) }
}

/// Checks that a group id can be stored.
fn check_group_id(group: &str) -> Result<(), GroupError> {
    if group.len() > MAX_STRING { Err(GroupError::InvalidGroupId) } else { Ok(()) }
}
