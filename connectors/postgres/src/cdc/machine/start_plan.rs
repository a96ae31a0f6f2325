//! Decides what a reader does first, from `snapshot.mode`, the stored position and what the server still has.

use super::gap::Verdict;
use crate::{
    config::{SnapshotConfig, SnapshotMode},
    error::{Error, Result},
    lsn::Lsn,
    offset::Position,
};

/// What is to be done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum StartPlan {
    /// Read the tables.
    Snapshot {
        /// Drop the slot, if there is one, and make it anew.
        remake: bool,
        /// Go on where an interrupted snapshot stopped.
        keep_progress: bool,
        /// Stream afterwards.
        stream: bool,
    },
    /// Stream from the stored position.
    Resume,
    /// Stream from where the slot is, and make the slot if there is none. Nothing is stored.
    StreamFromSlot,
    /// Stream from behind a gap, because the user accepts the loss.
    SkipGap {
        /// Where the stream begins; `None` if a new slot has to be made.
        to: Option<Lsn>,
        /// What is left out.
        warning: String,
    },
    /// Everything that was asked for is done.
    Nothing,
}

/// Decides. `again` says that this run of the task has streamed before.
pub(crate) fn course(
    config: &SnapshotConfig,
    position: Option<&Position>,
    has_slot: bool,
    verdict: Option<Verdict>,
    again: bool,
) -> Result<StartPlan> {
    use SnapshotMode::{Always, ConfigurationBased, Custom, Initial, InitialOnly, Never, NoData, WhenNeeded};
    let reads = match config.mode {
        Initial | InitialOnly | Always | WhenNeeded => true,
        NoData | Never | Custom => false,
        ConfigurationBased => config.based_data,
    };
    let streams = config.streams();
    let mends = match config.mode {
        WhenNeeded | Always => true,
        ConfigurationBased => config.based_data_error,
        _ => false,
    };
    let (Some(position), Some(verdict)) = (position, verdict) else {
        return Ok(match (reads, streams) {
            (true, stream) => StartPlan::Snapshot { remake: false, keep_progress: false, stream },
            (false, true) => StartPlan::StreamFromSlot,
            (false, false) => StartPlan::Nothing,
        });
    };
    if position.in_snapshot() && reads {
        // Nothing of it counts when changes since its beginning are missing: it begins anew, whatever the mode.
        return Ok(match verdict {
            Verdict::Gap { text, foreign: true, .. } if !mends => return Err(Error::Gap(text)),
            // Going on needs the stream, which brings what has changed in the rows that were read.
            Verdict::Continue => StartPlan::Snapshot { remake: false, keep_progress: streams, stream: streams },
            _ => StartPlan::Snapshot { remake: has_slot, keep_progress: false, stream: streams },
        });
    }
    if !(streams || config.mode == ConfigurationBased && mends) {
        return Ok(StartPlan::Nothing);
    }
    match verdict {
        Verdict::Continue if config.mode == Always && !again => {
            Ok(StartPlan::Snapshot { remake: false, keep_progress: false, stream: true })
        }
        Verdict::Continue => Ok(StartPlan::Resume),
        Verdict::LeaveOut(to, text) => {
            let warning = format!("{text}; they are skipped, as offset.mismatch.strategy says");
            Ok(StartPlan::SkipGap { to, warning })
        }
        Verdict::Gap { remake, .. } if mends => {
            Ok(StartPlan::Snapshot { remake: remake && has_slot, keep_progress: false, stream: streams })
        }
        Verdict::Gap { text, .. } => Err(Error::Gap(text)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_connector_api::{Config, ConnectorConfig};

    fn mode(mode: &str) -> SnapshotConfig {
        SnapshotConfig::parse(&Config::from_iter([("snapshot.mode".to_owned(), mode.to_owned())])).unwrap()
    }

    fn gap() -> Verdict {
        Verdict::Gap { text: "gone".to_owned(), remake: true, foreign: false }
    }

    fn snapshot(remake: bool, keep_progress: bool, stream: bool) -> StartPlan {
        StartPlan::Snapshot { remake, keep_progress, stream }
    }

    #[test]
    fn nothing_stored_means_a_snapshot_where_the_mode_has_one() {
        let first = |name: &str| course(&mode(name), None, false, None, false).unwrap();
        for name in ["initial", "always", "when_needed"] {
            assert_eq!(first(name), snapshot(false, false, true), "{name}");
        }
        assert_eq!(first("initial_only"), snapshot(false, false, false));
        assert_eq!(first("no_data"), StartPlan::StreamFromSlot);
        assert_eq!(first("configuration_based"), StartPlan::Nothing);
    }

    #[test]
    fn a_stored_position_is_gone_on_with_or_the_gap_is_told() {
        let stored = Position { snapshot: Some(true), ..Position::default() };
        let then = |name: &str, verdict, again| course(&mode(name), Some(&stored), true, Some(verdict), again);
        assert_eq!(then("initial", Verdict::Continue, false).unwrap(), StartPlan::Resume);
        assert_eq!(then("always", Verdict::Continue, false).unwrap(), snapshot(false, false, true));
        assert_eq!(then("always", Verdict::Continue, true).unwrap(), StartPlan::Resume);
        assert!(then("initial", gap(), false).is_err());
        assert!(then("no_data", gap(), false).is_err());
        assert_eq!(then("when_needed", gap(), false).unwrap(), snapshot(true, false, true));
        assert_eq!(then("initial_only", Verdict::Continue, false).unwrap(), StartPlan::Nothing);
    }

    #[test]
    fn an_interrupted_snapshot_goes_on_while_the_slot_is_there() {
        let stored = Position { snapshot: Some(false), ..Position::default() };
        let then = |verdict, slot| course(&mode("initial"), Some(&stored), slot, Some(verdict), false).unwrap();
        assert_eq!(then(Verdict::Continue, true), snapshot(false, true, true));
        let only = course(&mode("initial_only"), Some(&stored), true, Some(Verdict::Continue), false);
        assert_eq!(only.unwrap(), snapshot(false, false, false), "nothing brings what changed since");
        assert_eq!(then(gap(), false), snapshot(false, false, true));
        // By the kind of the gap, whatever its text is.
        let foreign = Verdict::Gap { text: "gone".to_owned(), remake: false, foreign: true };
        let judged = |name: &str| course(&mode(name), Some(&stored), false, Some(foreign.clone()), false);
        assert!(judged("initial").is_err());
        assert_eq!(judged("when_needed").unwrap(), snapshot(false, false, true));
    }
}
