//! Decides which topic a table has after renames, swaps and drops, for mirrors and change logs alike. Pure.
//!
//! A source keeps one *entry* for each topic, under the name of the table that has it or had it last.
//!
//! 1. A renamed table keeps its entry.
//! 2. A table that takes the name of a displaced or dropped one takes that entry. A displaced table is new.
//! 3. A change log applies rule 2 also to a name that an earlier rename has freed, so that a swap may span transactions.

use std::collections::{HashMap, HashSet};

/// The entry of a table. Entries are given by their names before the scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Placement<'a> {
    /// It has the same entry and the same name.
    Stays,
    /// It takes this entry from another table. It leaves its `former` one, unless another table takes that.
    TakesOver {
        entry: &'a str,
        former: Option<&'a str>,
    },
    /// It has this entry under another name.
    Renamed(&'a str),
    New,
}

/// Matches the tables of one scan with the entries.
#[derive(Debug)]
pub(crate) struct Matcher<'a> {
    /// The qualified names of the scan's tables, whether published or not.
    names: HashSet<String>,
    /// The entries that rule 3 gives to tables, by the names of those tables.
    claims: HashMap<&'a str, &'a str>,
    claimed: HashSet<&'a str>,
}

impl<'a> Matcher<'a> {
    pub(crate) fn new(names: impl IntoIterator<Item = String>) -> Self {
        Self { names: names.into_iter().collect(), claims: HashMap::new(), claimed: HashSet::new() }
    }

    /// Whether a table has this name.
    pub(crate) fn has_table(&self, name: &str) -> bool {
        self.names.contains(name)
    }

    /// Gives an entry to the table that has taken one of its freed names. The first claim on either wins.
    pub(crate) fn claim(&mut self, name: &'a str, entry: &'a str) {
        if !self.claims.contains_key(name) && self.claimed.insert(entry) {
            self.claims.insert(name, entry);
        }
    }

    /// The placement of the table with this name. It has `fed` one entry, and another or the same may be its `namesake`.
    pub(crate) fn place(&self, name: &str, fed: Option<&'a str>, namesake: Option<&'a str>) -> Placement<'a> {
        let is_claimed = |entry: &&str| self.claimed.contains(*entry);
        let former = fed.filter(|entry| !self.has_table(entry) && !is_claimed(entry));

        match self.claims.get(name).copied().or(namesake.filter(|entry| !is_claimed(entry))) {
            Some(entry) if fed == Some(entry) => Placement::Stays,
            Some(entry) => Placement::TakesOver { entry, former },
            None => former.map_or(Placement::New, Placement::Renamed),
        }
    }
}
