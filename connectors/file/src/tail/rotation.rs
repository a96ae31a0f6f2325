//! The pure state machine of rotation: decides what to do with a file from the state of its path and of its open
//! handle. The time is a parameter.

use super::identity::FileId;
use std::time::Duration;

/// How long a file that left its path is watched for late lines.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Waits {
    /// After another file took its path.
    pub replaced: Duration,
    /// After it was deleted.
    pub deleted: Duration,
}

/// A file that is being followed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Held {
    /// Device and inode.
    pub id: FileId,
    /// Next byte to read.
    pub position: u64,
    /// The size up to which the file was examined. There is no line end between the position and here.
    pub seen: u64,
    /// The size and link count of the handle; `None` if the file cannot be opened any more.
    pub now: Option<(u64, u64)>,
}

/// Whether the file is at its path.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Phase {
    /// It is at its path.
    #[default]
    Following,
    /// It was renamed or deleted, and has not grown since `quiet_since`.
    Leaving {
        /// The time of the last append, or of the rename or deletion.
        quiet_since: Duration,
    },
}

/// What to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RotationStep {
    /// There are unread bytes.
    Read,
    /// There is nothing to do yet.
    Idle,
    /// The file became shorter than the read position. Start again at 0.
    Restart,
    /// The file is finished, including its last line. Continue with the file that is now at the path, if any.
    Retire,
}

/// Decides the next step. `at_path` is the file that is at the path now.
pub(super) fn step(
    phase: &mut Phase,
    held: &Held,
    at_path: Option<FileId>,
    now: Duration,
    waits: Waits,
) -> RotationStep {
    let Some((size, names)) = held.now else { return RotationStep::Retire };
    if size < held.position {
        // This also applies to a file that left its path, because its current content was never read.
        return RotationStep::Restart;
    }
    let unread = size > held.position && size != held.seen;
    if at_path == Some(held.id) {
        *phase = Phase::Following;
        return if unread { RotationStep::Read } else { RotationStep::Idle };
    }
    let quiet_since = match *phase {
        Phase::Leaving { quiet_since } if !unread => quiet_since,
        _ => now,
    };
    *phase = Phase::Leaving { quiet_since };
    if unread {
        return RotationStep::Read;
    }
    let wait = match (at_path, names) {
        // Renamed and no new file yet: the writer may still be writing to it.
        (None, 1..) => return RotationStep::Idle,
        (_, 0) => waits.deleted,
        (Some(_), 1..) => waits.replaced,
    };
    if now.saturating_sub(quiet_since) >= wait { RotationStep::Retire } else { RotationStep::Idle }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const OLD: FileId = FileId { dev: 1, inode: 10 };
    const NEW: FileId = FileId { dev: 1, inode: 11 };
    const WAITS: Waits = Waits { replaced: Duration::from_secs(5), deleted: Duration::from_secs(2) };

    fn held(position: u64, seen: u64, size: u64, names: u64) -> Held {
        Held { id: OLD, position, seen, now: Some((size, names)) }
    }

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn reads_appended_bytes_and_idles_otherwise() {
        let mut phase = Phase::Following;
        assert_eq!(step(&mut phase, &held(10, 10, 20, 1), Some(OLD), at(0), WAITS), RotationStep::Read);
        assert_eq!(step(&mut phase, &held(20, 20, 20, 1), Some(OLD), at(0), WAITS), RotationStep::Idle);
        assert_eq!(step(&mut phase, &held(20, 25, 25, 1), Some(OLD), at(0), WAITS), RotationStep::Idle, "half a line");
        assert_eq!(
            step(&mut phase, &held(20, 25, 22, 1), Some(OLD), at(0), WAITS),
            RotationStep::Read,
            "half of it went"
        );
    }

    #[test]
    fn a_truncated_file_is_read_again_from_its_start() {
        assert_eq!(step(&mut Phase::Following, &held(10, 10, 4, 1), Some(OLD), at(0), WAITS), RotationStep::Restart);
    }

    #[test]
    fn a_replaced_file_is_drained_and_watched_before_the_new_one() {
        let mut phase = Phase::Following;
        assert_eq!(step(&mut phase, &held(10, 10, 30, 1), Some(NEW), at(0), WAITS), RotationStep::Read);
        assert_eq!(step(&mut phase, &held(30, 30, 30, 1), Some(NEW), at(1), WAITS), RotationStep::Idle);
        assert_eq!(step(&mut phase, &held(30, 30, 40, 1), Some(NEW), at(4), WAITS), RotationStep::Read, "late lines");
        assert_eq!(step(&mut phase, &held(40, 40, 40, 1), Some(NEW), at(8), WAITS), RotationStep::Idle);
        assert_eq!(step(&mut phase, &held(40, 40, 40, 1), Some(NEW), at(9), WAITS), RotationStep::Retire);
    }

    #[test]
    fn a_renamed_file_without_successor_is_kept() {
        let mut phase = Phase::Following;
        assert_eq!(step(&mut phase, &held(10, 10, 10, 1), None, at(0), WAITS), RotationStep::Idle);
        assert_eq!(step(&mut phase, &held(10, 10, 10, 1), None, at(1000), WAITS), RotationStep::Idle);
        assert_eq!(
            step(&mut phase, &held(10, 10, 10, 1), Some(OLD), at(1001), WAITS),
            RotationStep::Idle,
            "and came back"
        );
        assert_eq!(phase, Phase::Following);
    }

    #[test]
    fn a_deleted_file_is_read_to_its_end() {
        let mut phase = Phase::Following;
        assert_eq!(step(&mut phase, &held(10, 10, 12, 0), None, at(0), WAITS), RotationStep::Read);
        assert_eq!(step(&mut phase, &held(10, 12, 12, 0), None, at(1), WAITS), RotationStep::Idle);
        assert_eq!(step(&mut phase, &held(10, 12, 12, 0), None, at(3), WAITS), RotationStep::Retire);
    }

    proptest! {
        #[test]
        fn never_abandons_unread_bytes(
            position in 0u64..50, size in 0u64..50, names in 0u64..3, there in any::<bool>(), seconds in 0u64..100
        ) {
            let mut phase = Phase::Leaving { quiet_since: Duration::ZERO };
            let path = there.then_some(NEW);
            let step = step(&mut phase, &held(position, position, size, names), path, at(seconds), WAITS);
            if size > position {
                prop_assert_eq!(step, RotationStep::Read);
            }
            if size < position {
                prop_assert_eq!(step, RotationStep::Restart);
            }
        }
    }
}
