//! Decides from a scan which history each table of a change log continues, and so which topic it has. Pure.

use super::{History, Scan};
use crate::table::{
    identity::Table,
    matching::{Matcher, Placement},
    topic_names::UsedTopics,
};
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque};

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

/// The moves so far, and the tables that continue no history, with the topics of their names.
struct Placements<'a> {
    moves: Vec<Move>,
    new_tables: VecDeque<(&'a String, &'a String)>,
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

        // A suffix hides a table from the rules for its name too. Most tables need one if no other topic is approved.
        if !self.inherited_topics.is_empty() || self.histories.values().any(|history| history.named_topic.is_some()) {
            let Placements { new_tables, .. } = self.placements(&|topic, named| topic == named);
            let inherited = self.inherited_topics.iter().filter(|(name, topic)| !self.has_named(name, topic));
            let held: HashSet<_> =
                inherited.map(|(_, topic)| topic.as_str()).chain(self.holders().into_keys()).collect();

            let mut used = self.used_topics();
            for (_, named) in new_tables.into_iter().filter(|(_, named)| held.contains(named.as_str())) {
                kept.insert(KeptTopic { topic: used.reserve(named), named: named.clone() });
            }
        }
        kept
    }

    /// The moves, in an order in which each one's name is free.
    pub(super) fn moves(&self, approved: &BTreeSet<KeptTopic>) -> Vec<Move> {
        let may_have = |topic: &str, named: &str| {
            topic == named || approved.contains(&KeptTopic { topic: topic.to_owned(), named: named.to_owned() })
        };
        let mut placements = self.placements(&may_have);

        if !placements.new_tables.is_empty() {
            self.begin(&mut placements, &may_have);
        }
        placements.moves
    }

    fn placements(&self, may_have: &dyn Fn(&str, &str) -> bool) -> Placements<'a> {
        let matcher = self.matcher(may_have);
        let fed = self.fed();

        let mut moves = Vec::new();
        let mut new_tables = VecDeque::new();
        for (name, (named, table)) in &self.scan.tables {
            let namesake = self.histories.contains_key(name).then_some(name.as_str());

            match matcher.place(name, fed.get(&table.id).copied(), namesake) {
                Placement::Stays => {}
                Placement::TakesOver { entry, .. } if entry != name.as_str() => {
                    moves.push(Move::TakeOver { from: entry.to_owned(), to: name.clone() });
                }
                Placement::TakesOver { entry, .. } => {
                    let is_barred = |history: &History| {
                        is_replaced(history, table) && history.named_topic.is_some() && !may_have(&history.topic, named)
                    };
                    if self.histories.get(entry).is_some_and(is_barred) {
                        moves.push(Move::Leave(name.clone()));
                        new_tables.push_back((name, named));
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
                        new_tables.push_back((name, named));
                    }
                }
                Placement::New => new_tables.push_back((name, named)),
            }
        }
        Placements { moves, new_tables }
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

    /// Chooses the topics of the new tables.
    fn begin(&self, placements: &mut Placements<'a>, may_have: &dyn Fn(&str, &str) -> bool) {
        let Placements { moves, new_tables } = placements;

        // By topic, the name under which the moves so far leave its history.
        let mut holders: HashMap<_, _> =
            self.holders().into_iter().map(|(topic, name)| (topic, name_after(moves, name, topic))).collect();

        // A table that is about to inherit a topic has no history yet, so it can yield that topic without a move.
        let mut heirs = BTreeMap::new();
        new_tables.retain(|&(name, named)| {
            let inherited = self.inherited_topics.get(name).filter(|topic| *topic != named && may_have(topic, named));
            let free = inherited.filter(|topic| !holders.contains_key(topic.as_str()) && !heirs.contains_key(*topic));

            heirs.extend(free.map(|topic| (topic.clone(), (name, named))));
            free.is_none()
        });

        let mut used = self.used_topics();
        while let Some((name, named)) = new_tables.pop_front() {
            if !holders.contains_key(named.as_str()) && !heirs.contains_key(named) {
                continue;
            }

            let topic = used.reserve(named);
            if may_have(&topic, named) {
                moves.push(Move::Begin { name: name.clone(), topic });
                continue;
            }

            // The table must have the topic of its name, so the one that has it now begins again, as after a swap.
            new_tables.extend(heirs.remove(named));
            if let Some(holder) = holders.remove(named.as_str()) {
                new_tables.extend(self.scan.tables.get_key_value(&holder).map(|(name, (named, _))| (name, named)));
                moves.push(Move::Leave(holder));
                moves.push(Move::TakeOver { from: named.clone(), to: name.clone() });
            }
        }

        moves.extend(heirs.into_iter().map(|(topic, (name, _))| Move::Begin { name: name.clone(), topic }));
    }

    /// The names of the histories whose topics are not those of their names, by those topics.
    fn holders(&self) -> HashMap<&'a str, &'a str> {
        let kept = self.histories.iter().filter(|(_, history)| history.named_topic.is_some());
        kept.map(|(name, history)| (history.topic.as_str(), name.as_str())).collect()
    }

    /// Whether the scan has a table with this name, and this is the topic of that name.
    fn has_named(&self, name: &str, topic: &str) -> bool {
        self.scan.tables.get(name).is_some_and(|(named, _)| named == topic)
    }

    /// The topics that no suffix may give. They do not depend on the approvals, so that the worker can be asked first.
    fn used_topics(&self) -> UsedTopics {
        let known = self.histories.values().map(|history| &history.topic);
        let wanted = self.scan.tables.values().map(|(named, _)| named);

        known.chain(wanted).chain(self.inherited_topics.values()).map(String::as_str).collect()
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

/// The name that the history with this `name` and `topic` has after the `moves`.
fn name_after(moves: &[Move], name: &str, topic: &str) -> String {
    let moved = moves.iter().find_map(|step| match step {
        Move::Rename { from, to } | Move::TakeOver { from, to } if from == name => Some(to.as_str()),
        Move::Leave(left) if left == name => Some(topic),
        _ => None,
    });
    moved.unwrap_or(name).to_owned()
}
