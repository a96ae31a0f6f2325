//! Tracks which members of the publication were read, for `snapshot.new.tables=reload`.

use crate::{
    catalog::TableId,
    offset::{Load, Loaded},
};
use levada_connector_debezium::{config::SnapshotConfig, fingerprint};
use levada_table_sync::history::Routes;
use std::{collections::BTreeSet, sync::Arc};

/// The number of remembered names (invariant 9). Once it is reached, every name counts as used.
const MAX_NAMES: usize = 2000;

/// A captured table in the publication.
#[derive(Clone, Debug)]
pub(crate) struct Member {
    pub oid: u32,
    pub id: TableId,
    /// `schema.table`.
    pub name: String,
    /// It changes when the table gets another topic, is replaced or is published again, because its topic then lacks changes.
    pub token: u32,
    /// See [`Self::new`].
    pub entry: u32,
    /// The names that it has had in its topic.
    pub former_names: Vec<String>,
    /// Whether its topic is not that of its name.
    pub has_other_topic: bool,
    /// Whether the consumers keep rows that it lacks, which a truncation would hide.
    pub forbids_resync: bool,
    /// Whether the source could not send one of its rows at some time, so that a read may fail on that row.
    pub has_omitted_rows: bool,
}

impl Member {
    /// `entry` is the OID of the table's row in `pg_publication_rel`, or 0.
    pub(crate) fn new(oid: u32, id: &TableId, entry: u32) -> Self {
        let name = id.to_string();

        Self {
            oid,
            id: id.clone(),
            token: token(oid, entry, &name),
            entry,
            name,
            former_names: Vec::new(),
            has_other_topic: false,
            forbids_resync: false,
            has_omitted_rows: false,
        }
    }

    /// The members of a listing, with the tokens that they have in their topics. A kept rename changes no token.
    pub(crate) fn routed(members: Arc<[Self]>, routes: &Routes) -> Arc<[Self]> {
        if !routes.has_moves() {
            return members;
        }

        let routed = |member: &Self| {
            let Some(route) = routes.own(member.oid.into(), &member.name) else { return member.clone() };

            // The listing may be older than the scan.
            let is_present = route.name == member.name;
            Self {
                token: token(member.oid, member.entry, &route.first_name),
                former_names: if is_present { route.former_names.clone() } else { Vec::new() },
                has_other_topic: route.has_other_topic(),
                ..member.clone()
            }
        };
        members.iter().map(routed).collect()
    }
}

/// `name` is the one under which the table has got its topic. It is a stored format.
fn token(oid: u32, entry: u32, name: &str) -> u32 {
    fingerprint::of_text(&format!("{oid} {entry} {name}")) as u32
}

/// The state, which exists only with that setting.
#[derive(Debug, Default)]
pub(crate) struct Members(pub Option<Loaded>);

impl Members {
    /// Starts to track, unless that has begun. The `present` members need no read then.
    pub(crate) fn track(&mut self, present: &[Member]) {
        self.0.get_or_insert_with(|| Loaded { members: tokens(present), ..Loaded::default() });
    }

    /// Notes that a snapshot reads all `present` members. If an earlier run may have sent rows, it `truncates` them first.
    pub(crate) fn begin_all(&mut self, present: &[Member], truncates: bool) {
        let loaded = self.0.get_or_insert_default();
        (loaded.members, loaded.reading) = (tokens(present), None);
        loaded.loads.clear();
        loaded.to_truncate = present.iter().filter(|_| truncates).map(|member| member.name.clone()).collect();
    }

    /// The unfinished load of a table.
    pub(crate) fn load(&self, oid: u32) -> Option<&Load> {
        self.0.as_ref()?.loads.get(&oid)
    }

    pub(crate) fn set_load(&mut self, oid: u32, load: Load) {
        self.0.get_or_insert_default().loads.insert(oid, load);
    }

    pub(crate) fn end_load(&mut self, oid: u32) {
        if let Some(loaded) = &mut self.0 {
            loaded.loads.remove(&oid);
        }
    }

    /// Has the unfinished loads begin again, and replace the rows that they have sent.
    pub(crate) fn restart_loads(&mut self) {
        for load in self.0.iter_mut().flat_map(|loaded| loaded.loads.values_mut()) {
            *load = Load::Replacing;
        }
    }

    /// Ends all loads, and returns the names that their tables have among the `present` members.
    pub(crate) fn take_loads(&mut self, present: &[Member]) -> Vec<String> {
        let loads = self.0.as_mut().map(|loaded| std::mem::take(&mut loaded.loads)).unwrap_or_default();
        present.iter().filter(|member| loads.contains_key(&member.oid)).map(|member| member.name.clone()).collect()
    }

    /// Counts the members that have joined again and forbid a resynchronization as read, unless a user has requested them
    /// or their read has begun. Returns them.
    pub(crate) fn spare_kept_rows<'a>(&mut self, present: &'a [Member]) -> Vec<&'a Member> {
        let Some(loaded) = &mut self.0 else { return Vec::new() };

        let spared = present.iter().filter(|member| member.forbids_resync && !loaded.requested.contains(&member.name));
        let spared = spared.filter(|member| loaded.reading != Some(member.token));
        spared.filter(|member| Arc::make_mut(&mut loaded.members).insert(member.token)).collect()
    }

    /// Ends the loads of the members that have left, and gives the unread ones a new load. Returns the OIDs of both.
    pub(crate) fn update_loads(&mut self, present: &[Member], config: &SnapshotConfig) -> Vec<u32> {
        let unread = self.unread(present, is_read_when_joining(config));
        let Some(loaded) = &mut self.0 else { return Vec::new() };

        let loading = present.iter().filter(|member| loaded.loads.contains_key(&member.oid));
        let unchanged = loading.filter(|member| loaded.members.contains(&member.token));
        let unchanged: BTreeSet<_> = unchanged.map(|member| member.oid).collect();
        let left = loaded.loads.extract_if(.., |oid, _| !unchanged.contains(oid));
        let mut changed: Vec<_> = left.map(|(oid, _)| oid).collect();

        for member in unread {
            // An earlier release has begun a blocking snapshot of this member, which is resumed.
            if loaded.reading == Some(member.token) {
                continue;
            }

            Arc::make_mut(&mut loaded.members).insert(member.token);
            loaded.requested.remove(&member.name);
            loaded.loads.insert(member.oid, Load::Replacing);
            changed.push(member.oid);
        }
        changed
    }

    /// Notes that the topic of a table may get rows. Returns whether it may have had some before.
    pub(crate) fn use_name(&mut self, name: &str) -> bool {
        self.0.as_mut().is_some_and(|Loaded { used_names, .. }| {
            used_names.len() >= MAX_NAMES || !Arc::make_mut(used_names).insert(fingerprint::of_text(name) as u32)
        })
    }

    /// Follows a table that has kept its topic through a rename.
    pub(super) fn rename(&mut self, from: &str, to: &str) {
        for names in self.0.iter_mut().flat_map(|loaded| [&mut loaded.requested, &mut loaded.to_truncate]) {
            if names.remove(from) {
                names.insert(to.to_owned());
            }
        }
    }

    /// Requests tables, which are then read as if they had joined again.
    pub(crate) fn request(&mut self, names: impl Iterator<Item = String>) {
        if let Some(loaded) = &mut self.0 {
            loaded.requested.extend(names);
        }
    }

    /// The requested tables that are not among the `present` members.
    pub(crate) fn absent(&self, present: &[Member]) -> BTreeSet<String> {
        let Some(loaded) = &self.0 else { return BTreeSet::new() };

        let mut absent = loaded.requested.clone();
        for member in present {
            absent.remove(&member.name);
        }
        absent
    }

    /// Withdraws the request for a table.
    pub(crate) fn withdraw(&mut self, name: &str) {
        if let Some(loaded) = &mut self.0 {
            loaded.requested.remove(name);
        }
    }

    /// Forgets the members that have left, and returns those of the `present` ones that have to be read.
    pub(crate) fn unread<'a>(&mut self, present: &'a [Member], is_wanted: impl Fn(&str) -> bool) -> Vec<&'a Member> {
        let Some(loaded) = &mut self.0 else { return Vec::new() };
        let listed = tokens(present);
        if listed == loaded.members && loaded.requested.is_empty() {
            return Vec::new();
        }

        loaded.members = Arc::new(&*loaded.members & &*listed);
        let is_new = |member: &Member| !loaded.members.contains(&member.token) && is_wanted(&member.name);
        present.iter().filter(|member| is_new(member) || loaded.requested.contains(&member.name)).collect()
    }

    /// Notes that the blocking snapshot reads a member. With `truncates`, its topic may have rows that these offsets do not show.
    pub(crate) fn begin_read(&mut self, member: &Member, truncates: bool) {
        let is_used = self.use_name(&member.name) || truncates;
        if let Some(loaded) = &mut self.0 {
            Arc::make_mut(&mut loaded.members).remove(&member.token);
            loaded.requested.remove(&member.name);
            loaded.reading = Some(member.token);
            loaded.to_truncate.extend(is_used.then(|| member.name.clone()));
        }
    }

    /// Whether the blocking snapshot reads a member.
    pub(crate) fn is_reading(&self) -> bool {
        self.0.as_ref().is_some_and(|loaded| loaded.reading.is_some())
    }

    /// Whether any read is requested or unfinished, even a stuck one.
    pub(crate) fn has_pending_reads(&self) -> bool {
        self.0.as_ref().is_some_and(|loaded| loaded.is_busy() || !loaded.loads.is_empty())
    }

    /// Whether a truncation has to precede the rows of any table.
    pub(crate) fn owes_truncations(&self) -> bool {
        self.0.as_ref().is_some_and(|loaded| !loaded.to_truncate.is_empty())
    }

    /// Whether a truncation has to precede the rows of this table. It counts as sent.
    pub(crate) fn take_truncation(&mut self, name: &str) -> bool {
        self.0.as_mut().is_some_and(|loaded| loaded.to_truncate.remove(name))
    }

    /// Ends a snapshot. Unless it `is_complete`, its member is still unread.
    pub(crate) fn end_read(&mut self, is_complete: bool) {
        if let Some(loaded) = &mut self.0 {
            Arc::make_mut(&mut loaded.members).extend(loaded.reading.take().filter(|_| is_complete));
            loaded.to_truncate.clear();
        }
    }
}

/// Returns a predicate for the names of the tables that are read when they join the publication.
pub(crate) fn is_read_when_joining(config: &SnapshotConfig) -> impl Fn(&str) -> bool {
    let is_included = config.includes();
    move |name| config.signal_table.as_deref() != Some(name) && is_included(name)
}

fn tokens(members: &[Member]) -> Arc<BTreeSet<u32>> {
    Arc::new(members.iter().map(|member| member.token).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_has_its_token_as_long_as_it_has_its_topic() {
        let member = |name: &str| Member::new(1, &TableId { schema: "s".to_owned(), name: name.to_owned() }, 7);
        let offset = serde_json::json!({
            "levada_topic": "p.s.a",
            "named_topic": "p.s.b",
            "identity": {"id": 1},
            "table_names": {"first": "s.a", "former": [{"name": "s.a"}]},
        });
        let stored = [("s.b".to_owned(), offset.as_object().unwrap().clone())];
        let histories = levada_table_sync::Histories::load(stored).announcing(true);

        for name in ["a", "b"] {
            assert_eq!(Member::routed([member(name)].into(), histories.routes())[0].token, member("a").token);
        }
        assert_ne!(Member::routed([member("b")].into(), &Routes::default())[0].token, member("a").token);
    }

    #[test]
    fn a_member_is_read_until_that_succeeds_and_truncated_once_its_name_was_used() {
        let member = |entry| [Member::new(1, &TableId { schema: "s".to_owned(), name: "t".to_owned() }, entry)];
        let mut members = Members::default();
        members.track(&[]);
        for (entry, is_truncated, is_complete) in [(7, false, false), (7, true, true), (8, true, true)] {
            let present = member(entry);
            assert_eq!(members.unread(&present, |_| true).len(), 1);
            members.begin_read(&present[0], false);
            assert_eq!([members.take_truncation("s.t"), members.take_truncation("s.t")], [is_truncated, false]);
            members.end_read(is_complete);
            assert_eq!(members.unread(&present, |_| true).is_empty(), is_complete);
        }
    }
}
