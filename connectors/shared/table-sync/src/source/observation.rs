//! Decides from a scan of the catalog which table feeds which copy, through renames, swaps and drops.

use super::{
    copy_state::{Detachment, Phase, ResyncLimit},
    migration,
    table_copy::{SeenTable, StopCause, TableCopy},
};
use crate::{
    change::ChangeSubject,
    table::{
        matching::{Matcher, Placement},
        topic_names::UsedTopics,
        type_rules::TypeRules,
    },
};
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// A scan of the catalog.
#[derive(Clone, Debug, Default)]
pub struct Observation {
    /// The captured tables.
    pub tables: Vec<SeenTable>,
    /// The ids of the selected tables that are not published, by qualified name. They must be listed after `tables`.
    pub unpublished: BTreeMap<String, u64>,
    /// The tables among `Copies::successions` that were not swapped in, but created after their predecessors were
    /// dropped.
    pub recreated: BTreeSet<u64>,
    /// The probed relations that have no rows.
    pub empty: BTreeSet<u64>,
    /// The tables whose layout the stream has changed since the scan, so that the scan's may be older.
    pub outdated: BTreeSet<u64>,
    /// Whether the user has confirmed that the tables of a source's first scan replace the rows of their targets.
    pub replaces_targets: bool,
}

/// The copies as they were before a scan.
#[derive(Clone, Copy)]
pub(super) struct KnownCopies<'a> {
    pub by_name: &'a BTreeMap<String, TableCopy>,
    /// The name of the copy that each table feeds.
    pub fed: &'a HashMap<u64, String>,
    /// Whether an earlier run may have sent rows of the tables that have no copy.
    pub may_have_sent: bool,
    pub types: TypeRules,
}

impl Observation {
    /// The copies that this scan creates or may change, by name.
    pub(super) fn updated_copies(
        &self,
        known: KnownCopies<'_>,
        is_selected: &dyn Fn(&str) -> bool,
        now_ms: i64,
    ) -> BTreeMap<String, TableCopy> {
        let mut update = Update {
            scan: self,
            known,
            now_ms,
            matcher: Matcher::new(self.tables.iter().map(SeenTable::qualified).chain(self.unpublished.keys().cloned())),
            has_diverged: known.by_name.values().any(|copy| copy.is_stopped_for(StopCause::Diverged)),
            used_topics: None,
            updated: BTreeMap::new(),
        };

        for seen in &self.tables {
            let copy = update.copy_for(seen);
            update.updated.insert(seen.qualified(), copy);
        }

        for (name, copy) in known.by_name {
            if !update.updated.contains_key(name)
                && let Some(copy) = update.without_table(name, copy, is_selected)
            {
                update.updated.insert(name.clone(), copy);
            }
        }

        update.updated
    }
}

/// Applies the placements of one scan's tables to the known copies.
struct Update<'a> {
    scan: &'a Observation,
    known: KnownCopies<'a>,
    now_ms: i64,
    matcher: Matcher<'a>,
    /// Whether the server is not the one that the copies are of, so that new tables are stopped too.
    has_diverged: bool,
    /// Collected only for a scan that has a new table.
    used_topics: Option<UsedTopics>,
    updated: BTreeMap<String, TableCopy>,
}

impl<'a> Update<'a> {
    /// The copy with a table's name. Also updates the copy that the table has fed under another name.
    fn copy_for(&mut self, seen: &SeenTable) -> TableCopy {
        let name = seen.qualified();
        let namesake = self.namesake(seen);

        let known = self.known;
        let fed = known.fed.get(&seen.identity.id).map(String::as_str);
        let entry = known.by_name.get_key_value(&name).filter(|_| namesake.is_some()).map(|(name, _)| name.as_str());

        match (self.matcher.place(&name, fed, entry), namesake) {
            (Placement::Stays, Some(copy)) if copy.is_fed() => self.followed(copy, seen),
            (Placement::TakesOver { former, .. }, Some(copy)) => self.taken_over(copy, former, seen),
            (_, Some(copy)) => self.taken_over(copy, None, seen),
            (Placement::Renamed(from), None) if let Some(copy) = known.by_name.get(from) => {
                self.renamed(from, copy, seen)
            }
            (_, None) => self.new_copy(seen),
        }
    }

    /// The `namesake` of a table that has fed the copy with the `former` name, if any.
    fn taken_over(&mut self, mut namesake: TableCopy, former: Option<&'a str>, seen: &SeenTable) -> TableCopy {
        let table_id = seen.identity.id;
        let former = former.and_then(|name| self.known.by_name.get_key_value(name));

        if needs_confirmation(&namesake, table_id) {
            // Until then, the table keeps feeding its former copy.
            if let Some((former_name, copy)) = former {
                self.updated.insert(former_name.clone(), self.followed(copy.clone(), seen));
            }
            if namesake.phase() == Phase::Gone {
                namesake.stop(StopCause::NameTaken, self.now_ms);
            }
            return namesake;
        }

        if let Some((former_name, copy)) = former {
            self.updated.insert(former_name.clone(), copy.ended(Detachment::Superseded));
        }
        namesake.taken_over_by(seen, self.now_ms)
    }

    /// The known copy with a table's name.
    fn namesake(&self, seen: &SeenTable) -> Option<TableCopy> {
        let copy = self.known.by_name.get(&seen.qualified())?;
        if copy.phase() == Phase::Vacated {
            return None;
        }

        // The copy's table was dropped, although no scan has seen the name without a table.
        if self.scan.recreated.contains(&seen.identity.id) {
            return Some(copy.ended(Detachment::Gone));
        }

        Some(copy.clone())
    }

    fn followed(&self, mut copy: TableCopy, seen: &SeenTable) -> TableCopy {
        let is_outdated = self.scan.outdated.contains(&seen.identity.id);
        copy.follow(seen, &self.scan.empty, is_outdated, self.known.types, self.now_ms);
        copy
    }

    fn renamed(&mut self, former_name: &str, former: &TableCopy, seen: &SeenTable) -> TableCopy {
        self.updated.insert(former_name.to_owned(), former.ended(Detachment::Vacated));

        let mut copy = TableCopy { schema: seen.schema.clone(), name: seen.name.clone(), ..former.clone() };
        migration::record(&mut copy.migrations, vec![format!("it was renamed from {former_name}")], self.now_ms);

        self.followed(copy, seen)
    }

    fn new_copy(&mut self, seen: &SeenTable) -> TableCopy {
        let mut copy = TableCopy::new(seen);
        copy.history.topic = self.reserve_topic(&seen.topic);
        copy.adopt(seen, self.now_ms);

        if self.has_diverged {
            copy.stop(StopCause::Diverged, self.now_ms);
        } else if self.scan.replaces_targets && self.known.by_name.is_empty() {
            copy.state = copy.state.read_due();
            copy.resync_limit = ResyncLimit::Lifted;
        } else if self.known.may_have_sent {
            copy.state = copy.state.read_due();
        }

        copy
    }

    /// The wanted topic, with a suffix if another copy has it.
    fn reserve_topic(&mut self, wanted: &str) -> String {
        let copies = self.known.by_name.values();
        self.used_topics.get_or_insert_with(|| copies.map(TableCopy::topic).collect()).reserve(wanted)
    }

    /// What becomes of a copy that no captured table has matched, or `None` if it stays as it is.
    fn without_table(&self, name: &str, known: &TableCopy, is_selected: &dyn Fn(&str) -> bool) -> Option<TableCopy> {
        let was_deselected = known.state.detachment() == Some(Detachment::Deselected);
        if was_deselected && !self.matcher.has_table(name) && is_selected(name) {
            // The name is selected again, and its table was dropped meanwhile.
            return Some(TableCopy { state: known.state.detached(Detachment::Gone), ..known.clone() });
        }

        // A table that is swapped in is published a moment later.
        let is_replaced = self.scan.unpublished.get(name).is_some_and(|id| *id != known.table_id);
        let cause = match known.phase() {
            Phase::Gone | Phase::Superseded | Phase::Vacated => return None,
            Phase::Replaced if is_replaced => return None,
            Phase::Following | Phase::Resyncing if is_replaced => Detachment::Replaced,
            Phase::Following | Phase::Resyncing if !is_selected(name) => Detachment::Deselected,
            Phase::Unread => Detachment::Superseded,
            _ => Detachment::Gone,
        };

        let notice = if cause == Detachment::Replaced {
            "another table has taken its name, and is not published yet"
        } else {
            "it was dropped, unpublished or renamed to a name that is not captured, and its copy is kept"
        };
        let mut copy = known.ended(cause);
        copy.history.set_notice(ChangeSubject::Gone, is_selected(name).then(|| notice.to_owned()), self.now_ms);

        Some(copy)
    }
}

/// Whether a table may not overwrite a copy that it does not feed.
fn needs_confirmation(copy: &TableCopy, table_id: u64) -> bool {
    match copy.state.detachment() {
        Some(Detachment::Stopped) => true,
        Some(Detachment::Gone) => copy.table_id != table_id,
        _ => false,
    }
}
