//! Decides from a scan which history each table of a change log continues, and so which topic it has. Pure.

use super::{History, Scan};
use crate::table::{
    identity::Table,
    matching::{Matcher, Placement},
    topic_names::UsedTopics,
};
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

/// A topic that a table would have, although its name has another one. Only the worker knows whether that is safe.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeptTopic {
    /// The topic before transforms.
    pub topic: String,
    /// The topic of the table's name.
    pub named: String,
}

/// What happens to the histories before a scan is compared with them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Move {
    /// A history follows its table to another name.
    Rename { from: String, to: String },
    /// A history goes to the table that has taken one of its former names.
    TakeOver { from: String, to: String },
    /// The topic of this name is left, because its next table must not have it.
    Leave(String),
    /// A new table gets another topic than its name's.
    Begin { name: String, topic: String },
}

/// The inputs of the decision.
pub(super) struct Placer<'a> {
    pub histories: &'a BTreeMap<String, History>,
    pub scan: &'a Scan,
    /// Whether a table can be followed through a rename: that is announced, and the ids are those of the same server.
    pub follows_renames: bool,
    /// The topics of a removed source's tables, by their names.
    pub inherited_topics: &'a BTreeMap<String, String>,
}

impl<'a> Placer<'a> {
    /// The kept topics about which [`Self::moves`] may have to decide.
    pub(super) fn kept_topics(&self) -> BTreeSet<KeptTopic> {
        let fed = self.fed();
        let freed = self.freed();
        let mut kept = BTreeSet::new();

        for (name, (named, table)) in &self.scan.tables {
            if self.histories.get(name).is_some_and(|history| !is_replaced(history, table)) {
                continue;
            }

            let entries = [fed.get(&table.id).copied(), freed.get(name.as_str()).copied(), Some(name.as_str())];
            let topics = entries.into_iter().flatten().filter_map(|entry| Some(&self.histories.get(entry)?.topic));
            for topic in topics.chain(self.inherited_topics.get(name)).filter(|topic| *topic != named) {
                kept.insert(KeptTopic { topic: topic.clone(), named: named.clone() });
            }
        }
        kept
    }

    /// The moves, in an order in which each one's name is free.
    pub(super) fn moves(&self, approved: &BTreeSet<KeptTopic>) -> Vec<Move> {
        let may_have = |topic: &str, named: &str| {
            topic == named || approved.contains(&KeptTopic { topic: topic.to_owned(), named: named.to_owned() })
        };
        let matcher = self.matcher(&may_have);
        let fed = self.fed();

        let mut moves = Vec::new();
        let mut new_tables = Vec::new();
        for (name, (named, table)) in &self.scan.tables {
            let namesake = self.histories.contains_key(name).then_some(name.as_str());

            match matcher.place(name, fed.get(&table.id).copied(), namesake) {
                Placement::Stays => {}
                Placement::TakesOver { entry, .. } if entry != name.as_str() => {
                    moves.push(Move::TakeOver { from: entry.to_owned(), to: name.clone() });
                }
                Placement::TakesOver { entry, .. } => {
                    let is_barred = |history: &History| {
                        is_replaced(history, table) && has_foreign_topic(history) && !may_have(&history.topic, named)
                    };
                    if self.histories.get(entry).is_some_and(is_barred) {
                        moves.push(Move::Leave(name.clone()));
                        new_tables.push((name, named));
                    }
                }
                Placement::Renamed(from) => {
                    let is_kept = |history: &History| {
                        let may_follow = self.follows_renames && history.has_rules_of(table);
                        history.topic == *named || (may_follow && may_have(&history.topic, named))
                    };
                    if self.histories.get(from).is_some_and(is_kept) {
                        moves.push(Move::Rename { from: from.to_owned(), to: name.clone() });
                    } else {
                        new_tables.push((name, named));
                    }
                }
                Placement::New => new_tables.push((name, named)),
            }
        }

        moves.extend(self.beginnings(&new_tables, &may_have));
        moves
    }

    /// A matcher that knows which tables have taken freed names, and which ones want a topic that was left.
    fn matcher(&self, may_have: &dyn Fn(&str, &str) -> bool) -> Matcher<'a> {
        let Self { histories, scan, .. } = *self;
        let mut matcher = Matcher::new(scan.tables.keys().chain(&scan.unpublished).cloned());
        let freed = self.freed();

        for (name, (named, table)) in scan.tables.iter().filter(|(name, _)| !histories.contains_key(*name)) {
            // A topic that was left has its history under its own name.
            let left = histories.get_key_value(named).filter(|(_, history)| history.is_gone);
            let Some((entry, history)) = left.or_else(|| histories.get_key_value(*freed.get(name.as_str())?)) else {
                continue;
            };

            let has_heir = scan.tables.get(entry).is_some_and(|(_, heir)| is_replaced(history, heir));
            if is_replaced(history, table) && !has_heir && may_have(&history.topic, named) {
                matcher.claim(name, entry);
            }
        }
        matcher
    }

    /// Chooses the topics of the new tables, which are given with the topics of their names.
    fn beginnings(&self, new_tables: &[(&String, &String)], may_have: &dyn Fn(&str, &str) -> bool) -> Vec<Move> {
        if new_tables.is_empty() {
            return Vec::new();
        }

        let kept = self.histories.values().filter(|history| history.named_topic.is_some());
        let mut kept: HashSet<&str> = kept.map(|history| history.topic.as_str()).collect();
        let mut moves = Vec::new();
        let mut others = Vec::new();

        for &(name, named) in new_tables {
            match self.inherited_topics.get(name).filter(|topic| *topic != named && may_have(topic, named)) {
                Some(topic) if kept.insert(topic.as_str()) => {
                    moves.push(Move::Begin { name: name.clone(), topic: topic.clone() });
                }
                _ => others.push((name, named)),
            }
        }

        let known = self.histories.values().map(|history| history.topic.as_str());
        let wanted = self.scan.tables.values().map(|(named, _)| named.as_str());
        let mut used: UsedTopics = known.chain(wanted).chain(kept.iter().copied()).collect();

        for (name, named) in others.into_iter().filter(|(_, named)| kept.contains(named.as_str())) {
            moves.push(Move::Begin { name: name.clone(), topic: used.reserve(named) });
        }
        moves
    }

    /// The names of the captured tables' histories, by the tables' ids.
    fn fed(&self) -> HashMap<u64, &'a str> {
        let with_id = |(name, history): (&'a String, &'a History)| Some((history.identity.as_ref()?.id, name.as_str()));
        self.histories.iter().filter_map(with_id).collect()
    }

    /// The names of the histories, by the names that they have freed.
    fn freed(&self) -> HashMap<&'a str, &'a str> {
        let mut freed = HashMap::new();
        for (name, history) in self.histories {
            // A table in the topic of its own name can't be displaced from it.
            let names = history.names.freed().filter(|_| history.named_topic.is_some());
            freed.extend(names.map(|former| (former, name.as_str())));
        }
        freed
    }
}

/// Whether `table` is not the one that has fed this history. An identity that was too large to store counts as the same.
fn is_replaced(history: &History, table: &Table) -> bool {
    history.is_gone || history.identity.as_ref().is_some_and(|known| known.id != table.id)
}

/// Whether its topic is that of another name, and not only its own with a suffix.
fn has_foreign_topic(history: &History) -> bool {
    let is_foreign = |named: &String| history.names.first.is_some() || !history.topic.starts_with(named.as_str());
    history.named_topic.as_ref().is_some_and(is_foreign)
}
