//! What the worker tells Levada's own sinks about its cluster, so that they can compare it with their target.
//!
//! It travels in a task's configuration and in offset metadata, so libraries and plugin processes get it too.

use crate::{Config, Diagnostic, Remedy};

/// The key with which a user accepts a target that lacks the connector's earlier files.
pub const ACCEPT_KEY: &str = "target.accept";

/// The metadata of a change log's partition that has no committed offset, if its first records may have been deleted.
pub const TRIMMED: &str = "levada-trimmed";

/// A position in a change log's files is a record's offset plus a multiple of this. A sink adds another one when its topic
/// begins again. It exceeds a topic's offsets, also with those that restores skip.
pub const BASE_STEP: i64 = 1_000_000_000_000;

const ID_KEY: &str = "levada.cluster.id";
const RECOVERIES_KEY: &str = "levada.cluster.recoveries";
const EMPTY_START: &str = "empty at ";

/// Marks a change log's gap as that of a target which was empty when the sink began at `offset`. If the table has a key,
/// the worker then has its rows sent without a truncation. The mark extends the occurrence, so set that first.
pub fn with_empty_start(gap: Diagnostic, offset: i64) -> Diagnostic {
    let occurrence = format!("{EMPTY_START}{offset}:{}", gap.occurrence.as_deref().unwrap_or_default());
    gap.with_occurrence(occurrence)
}

/// The offset that [`with_empty_start`] has given a gap.
pub fn empty_start(gap: &Diagnostic) -> Option<i64> {
    let (offset, _) = gap.occurrence.as_ref()?.strip_prefix(EMPTY_START)?.split_once(':')?;
    offset.parse().ok()
}

/// The cluster that stores a task's offsets.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cluster {
    /// Its id, which a restore keeps.
    pub id: String,
    /// A number that grows with each restore or recovery. It is 0 on other brokers than Levada's.
    pub recoveries: u16,
}

impl Cluster {
    /// Reads a task's configuration. `None` under a runtime that does not name its cluster.
    pub fn of(config: &Config) -> Option<Self> {
        Some(Self { id: config.get(ID_KEY)?.clone(), recoveries: config.get(RECOVERIES_KEY)?.parse().ok()? })
    }

    /// Adds the cluster to a task's configuration.
    pub fn add_to(&self, config: &mut Config) {
        config.insert(ID_KEY.to_owned(), self.id.clone());
        config.insert(RECOVERIES_KEY.to_owned(), self.recoveries.to_string());
    }

    /// The number in a connector's [`ACCEPT_KEY`], or 0. Each number accepts one target, and only in this cluster, so a
    /// value that stays in the configuration accepts nothing later.
    pub fn acceptance(&self, config: &Config) -> u32 {
        let number = config.get(ACCEPT_KEY).and_then(|value| value.trim().strip_prefix(&self.token_prefix()));
        number.and_then(|number| number.parse().ok()).unwrap_or(0)
    }

    /// The command that sets [`ACCEPT_KEY`] to the number after `used`.
    pub fn accept_remedy(&self, instruction: &str, connector: &str, used: u32) -> Remedy {
        let token = format!("{}{}", self.token_prefix(), used.saturating_add(1));
        Remedy::set(instruction, connector, &[(ACCEPT_KEY, &token)])
    }

    fn token_prefix(&self) -> String {
        self.id.chars().filter(char::is_ascii_alphanumeric).take(8).chain(['-']).collect()
    }
}
