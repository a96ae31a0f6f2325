//! The names that a change log's table has had in its topic. It is a stored format.

use levada_table_format::is_default;
use serde::{Deserialize, Serialize};

/// How long the table that takes a freed name also takes its topic.
const SWAP_MS: i64 = 60 * 60 * 1000;
/// The former names of one table (invariant 9).
const MAX_NAMES: usize = 64;

/// The qualified names that a table has left.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Names {
    /// The one under which it has got its topic, unless that is its present name.
    #[serde(skip_serializing_if = "is_default")]
    pub first: Option<String>,
    /// All of them, the oldest first.
    #[serde(skip_serializing_if = "is_default")]
    pub(super) former: Vec<FormerName>,
    /// Those that other tables have taken since.
    #[serde(skip_serializing_if = "is_default")]
    pub reused: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct FormerName {
    pub name: String,
    /// The database's time at the rename, as long as a table that takes the name also takes the topic.
    #[serde(skip_serializing_if = "is_default")]
    pub freed_ms: Option<i64>,
}

impl Names {
    /// All of them, the oldest first.
    pub(crate) fn all(&self) -> impl Iterator<Item = &str> {
        self.former.iter().map(|former| former.name.as_str())
    }

    /// The names whose next table takes the topic.
    pub(crate) fn freed(&self) -> impl Iterator<Item = &str> {
        self.former.iter().filter(|former| former.freed_ms.is_some()).map(|former| former.name.as_str())
    }

    pub(super) fn contains(&self, name: &str) -> bool {
        self.former.iter().any(|former| former.name == name)
    }

    /// Follows a rename at this time of the database.
    pub(super) fn rename(&mut self, from: &str, to: &str, time_ms: i64) {
        self.first = Some(self.first.take().unwrap_or_else(|| from.to_owned())).filter(|first| first != to);
        self.add(from, Some(time_ms));

        // A rename that is undone was no step of a swap.
        if let Some(index) = self.former.iter().position(|former| former.name == to) {
            self.former.remove(index);
            for later in self.former.iter_mut().skip(index) {
                later.freed_ms = None;
            }
        }
    }

    pub(super) fn add(&mut self, name: &str, freed_ms: Option<i64>) {
        self.former.retain(|former| former.name != name);
        if self.former.len() >= MAX_NAMES {
            self.former.remove(0);
        }
        self.former.push(FormerName { name: name.to_owned(), freed_ms });
    }

    /// Notes that another table has taken the topic with this name. The later names stay with the displaced table.
    pub(super) fn take_over(&mut self, name: &str) {
        self.first = None;
        self.former.truncate(self.former.iter().position(|former| former.name == name).unwrap_or(0));
    }

    /// Notes that another table has this name, and another topic. Returns whether that is new.
    pub(super) fn reuse(&mut self, name: &str) -> bool {
        if self.reused.len() >= MAX_NAMES || self.reused.iter().any(|reused| reused == name) {
            return false;
        }

        for former in self.former.iter_mut().filter(|former| former.name == name) {
            former.freed_ms = None;
        }
        self.reused.push(name.to_owned());
        true
    }

    /// Notes that the freed names were still free at this time of the database. Returns whether that ends a claim.
    pub(super) fn expire(&mut self, time_ms: i64) -> bool {
        let mut has_expired = false;
        for former in &mut self.former {
            has_expired |= former.freed_ms.take_if(|freed_ms| time_ms.saturating_sub(*freed_ms) >= SWAP_MS).is_some();
        }
        has_expired
    }
}
