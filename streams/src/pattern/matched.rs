//! A match: the records of each step.

use std::{collections::BTreeMap, fmt, sync::Arc};

/// The records of one key that partial matches refer to, by ids that ascend in the order of matching.
pub(super) type Records<V> = Arc<BTreeMap<u64, V>>;

/// Records with consecutive ids that belong to one step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Run {
    pub step: u16,
    pub first: u64,
    pub last: u64,
}

/// A match, or the part of one that has been found so far.
#[derive(Clone)]
pub struct Match<V> {
    pub(super) names: Arc<[Arc<str>]>,
    pub(super) records: Records<V>,
    pub(super) runs: Vec<Run>,
    pub(super) start: i64,
    pub(super) end: i64,
}

impl<V> Match<V> {
    /// Step and value of each record; with `step`, only of that one.
    fn entries(&self, step: Option<usize>) -> impl DoubleEndedIterator<Item = (u16, &V)> {
        let runs = self.runs.iter().filter(move |run| step.is_none_or(|step| step == usize::from(run.step)));
        runs.flat_map(|run| self.records.range(run.first..=run.last).map(|(_, value)| (run.step, value)))
    }

    /// The index of a step, or an unused index if the name is unknown.
    fn number(&self, step: &str) -> usize {
        self.names.iter().position(|name| &**name == step).unwrap_or(usize::MAX)
    }

    /// The values of a step, in order.
    pub fn all<'a>(&'a self, step: &str) -> impl Iterator<Item = &'a V> + use<'a, V> {
        self.entries(Some(self.number(step))).map(|(_, value)| value)
    }

    /// The first value of a step.
    pub fn first(&self, step: &str) -> Option<&V> {
        self.all(step).next()
    }

    /// The latest value of a step.
    pub fn last(&self, step: &str) -> Option<&V> {
        self.entries(Some(self.number(step))).next_back().map(|(_, value)| value)
    }

    /// All values, in order.
    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.entries(None).map(|(_, value)| value)
    }

    /// Timestamp of the first record, in ms.
    pub fn start(&self) -> i64 {
        self.start
    }

    /// Timestamp of the last record, in ms.
    pub fn end(&self) -> i64 {
        self.end
    }
}

impl<V: PartialEq> PartialEq for Match<V> {
    fn eq(&self, other: &Self) -> bool {
        (&self.names, self.start, self.end) == (&other.names, other.start, other.end)
            && self.entries(None).eq(other.entries(None))
    }
}

impl<V: Eq> Eq for Match<V> {}

impl<V: fmt::Debug> fmt::Debug for Match<V> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let records: Vec<_> = self
            .entries(None)
            .map(|(step, value)| (self.names.get(usize::from(step)).map_or("", |name| name), value))
            .collect();
        out.debug_struct("Match")
            .field("records", &records)
            .field("start", &self.start)
            .field("end", &self.end)
            .finish_non_exhaustive()
    }
}
