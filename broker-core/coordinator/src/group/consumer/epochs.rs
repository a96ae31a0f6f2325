//! The group epoch, and the epoch for which the target assignment was computed.

use super::record_key::{Changes, RecordKey};

/// The target assignment is stale while the two epochs differ.
#[derive(Debug, Clone, Copy)]
pub(super) struct Epochs {
    group: i32,
    assignment: i32,
    assigned_at_ms: i64,
}

impl Epochs {
    pub(super) fn new(group: i32, assignment: i32, assigned_at_ms: i64) -> Self {
        Self { group, assignment, assigned_at_ms }
    }

    pub(super) fn group(self) -> i32 {
        self.group
    }

    pub(super) fn assignment(self) -> i32 {
        self.assignment
    }

    /// Wall time at which the targets were computed or the last member left.
    pub(super) fn assigned_at_ms(self) -> i64 {
        self.assigned_at_ms
    }

    pub(super) fn is_assignment_stale(self) -> bool {
        self.assignment != self.group
    }

    /// Raises the group epoch. All changes between two assignments share one epoch.
    pub(super) fn raise(&mut self, changed: &mut Changes) {
        self.group = self.group.max(self.assignment.saturating_add(1));
        changed.insert(RecordKey::Group);
    }

    /// Records that the targets were computed for the group epoch.
    pub(super) fn mark_assigned(&mut self, now_ms: i64, changed: &mut Changes) {
        (self.assignment, self.assigned_at_ms) = (self.group, now_ms);
        changed.insert(RecordKey::AssignmentEpoch);
    }
}
