//! A summary of a metadata log, with which two members detect that their logs have forked.

use openraft::LogId;
use serde::{Deserialize, Serialize};

use super::entries::NodeId;

/// Which leader wrote each entry of a log.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct History {
    /// The first known entry of each leader, in order.
    starts: Vec<LogId<NodeId>>,
    /// The index after the last entry.
    end_index: u64,
}

impl History {
    /// The history of consecutive entries.
    pub(super) fn of(ids: impl IntoIterator<Item = LogId<NodeId>>) -> Self {
        let mut history = Self::default();
        for id in ids {
            if history.starts.last().is_none_or(|last| last.leader_id != id.leader_id) {
                history.starts.push(id);
            }
            history.end_index = id.index + 1;
        }
        history
    }

    /// The term of the last entry; `None` without entries.
    pub fn last_term(&self) -> Option<u64> {
        self.starts.last().map(|last| last.leader_id.term)
    }

    /// The first index at which both logs have an entry, and from different leaders.
    pub(super) fn first_conflict(&self, other: &Self) -> Option<u64> {
        let writer = |history: &Self, index: u64| {
            let start = history.starts.iter().rfind(|start| start.index <= index);
            start.filter(|_| index < history.end_index).map(|start| start.leader_id)
        };
        let differs = |index: &u64| writer(self, *index).zip(writer(other, *index)).is_some_and(|(a, b)| a != b);
        self.starts.iter().chain(&other.starts).map(|start| start.index).filter(differs).min()
    }
}

#[cfg(test)]
mod tests {
    use openraft::CommittedLeaderId;

    use super::*;

    /// Entries from `first` on, by their terms.
    fn history(first: u64, terms: &[u64]) -> History {
        History::of(terms.iter().zip(first..).map(|(term, index)| LogId::new(CommittedLeaderId::new(*term, 1), index)))
    }

    #[test]
    fn logs_conflict_from_the_first_shared_index_with_different_leaders() {
        let own = history(0, &[1, 1, 2, 2, 2]);
        for (other, conflict) in [
            (history(0, &[1, 1, 2]), None),
            (history(0, &[1, 1, 2, 2, 2, 3]), None),
            (history(7, &[5]), None),
            (history(0, &[1, 1, 1, 3]), Some(2)),
            (history(0, &[1, 1, 2, 3]), Some(3)),
            (history(3, &[3, 3, 3]), Some(3)),
        ] {
            assert_eq!((own.first_conflict(&other), other.first_conflict(&own)), (conflict, conflict), "{other:?}");
        }
    }
}
