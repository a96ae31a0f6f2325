//! Keeps the names of the announced tables, and so their topics, in step with the catalog. A mirror routes by OID instead.
//!
//! The server announces a table again only if the relation that stores the row has changed. So it omits a new name or schema
//! of a partitioned table, and before PostgreSQL 16 the new name of a schema. A name that it does announce may be gone before
//! any scan sees it. Both cases take the same steps:
//!
//! 1. A table has had changes under a name that the publication's listing does not give it. That is a *doubt*. It *affects*
//!    the member with that OID, whose topic may lack the changes, and the member with that name, whose topic may have them.
//! 2. The catalog shows whether the name is outdated, or only newer than the listing: [`Query::Names`].
//! 3. The stream reaches the position of that query, so that a backlog keeps the names of its time. The table's next change
//!    is then preceded by an announcement with the present name, to which the lists and masks apply again (invariant 16).
//!
//! With `snapshot.new.tables=reload`, an affected member leaves the listing until step 3, and is read when it has joined
//! again. Otherwise its history gets a change, for which the worker compares its copies.
//!
//! With `preset=changes`, a doubt affects no member if the table has the same topic under both names.

use crate::{
    catalog::TableId,
    cdc::machine::{
        command::{Command, NameScan, Query},
        events::output::Notice,
        now::Now,
        state::{capture::Capture, commits::PendingCommits, members::Member},
    },
    pgoutput::Relation,
    table::Table,
};
use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

/// The interval between scans while a doubt lasts, and between requests for the server's position.
const SCAN_INTERVAL: Duration = Duration::from_millis(500);
const POSITION_INTERVAL: Duration = Duration::from_millis(50);

/// A table's OID, and a name under which it has had changes.
type UsedName = (u32, TableId);

/// How the last change of a table was handled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Usage {
    /// The table was not captured.
    Skipped,
    Ordinary,
    Partitioned,
    /// The table had another name then. Whether its next change is captured is not known yet.
    Renamed,
}

/// The last announcement of a table.
#[derive(Debug)]
struct Announced {
    relation: Relation,
    /// `None` before its first change. A partition that is published through its root never has one.
    usage: Option<Usage>,
    /// Whether a change has compared its name with the listing since that was last taken.
    is_checked: bool,
}

impl Announced {
    fn name(&self) -> TableId {
        TableId { schema: self.relation.schema.clone(), name: self.relation.name.clone() }
    }

    /// Whether it has had changes under another name than the `listed` one.
    fn is_doubtful(&self, listed: Option<&TableId>) -> bool {
        match (self.usage, listed) {
            (None, _) | (Some(Usage::Skipped), None) => false,
            (Some(_), listed) => listed != Some(&self.name()),
        }
    }
}

/// The outdated names that a scan has found, until the stream has reached it.
#[derive(Debug)]
struct Outdated {
    /// Each with the present name of its table, unless that was dropped.
    names: Vec<(UsedName, Option<TableId>)>,
    until: u64,
}

/// The state that lasts as long as one stream.
#[derive(Debug, Default)]
pub(super) struct Names {
    /// The position up to which everything was streamed.
    pub reached: u64,
    announced: HashMap<u32, Announced>,
    /// The last listing, and its names by OID.
    members: Arc<[Member]>,
    listed: HashMap<u32, TableId>,
    /// Each with whether a change has used the name although the listing had another one by then.
    doubts: BTreeMap<UsedName, bool>,
    /// Those of them under which changes were not captured.
    skipped: BTreeSet<UsedName>,
    outdated: Option<Outdated>,
    /// The tables that have to be announced before their next change.
    renamed: HashSet<u32>,
    due_at: Duration,
}

impl Names {
    /// For a stream that begins with these members.
    pub(super) fn new(members: &[Member]) -> Self {
        Self { members: members.into(), listed: names_by_oid(members), ..Self::default() }
    }

    /// When the next step is due.
    pub(super) fn deadline(&self) -> Option<Duration> {
        (self.outdated.is_some() || !self.doubts.is_empty()).then_some(self.due_at)
    }

    /// Takes the announcement of a table.
    pub(super) fn announce(&mut self, relation: &Relation) {
        self.renamed.remove(&relation.oid);
        self.announced.insert(relation.oid, Announced { relation: relation.clone(), usage: None, is_checked: false });
    }

    /// Has a table announced before its next change, because its plan is outdated.
    pub(super) fn announce_again(&mut self, oid: u32) {
        if self.announced.contains_key(&oid) {
            self.renamed.insert(oid);
        }
    }

    /// The announcement that the server has omitted before a change of these tables, if any.
    pub(super) fn missing_announcement(&self, oids: &[u32]) -> Option<Relation> {
        let oid = oids.iter().find(|oid| self.renamed.contains(*oid))?;
        Some(self.announced.get(oid)?.relation.clone())
    }

    /// Takes a change of a table, with its plan if it is captured.
    pub(super) fn changed(&mut self, capture: &mut Capture, oid: u32, plan: Option<&Table>) {
        let Some(table) = self.announced.get_mut(&oid).filter(|table| !table.is_checked) else { return };

        table.is_checked = true;
        table.usage = Some(match plan {
            None => Usage::Skipped,
            Some(plan) if plan.is_partitioned => Usage::Partitioned,
            Some(_) => Usage::Ordinary,
        });

        if !table.is_doubtful(self.listed.get(&oid)) {
            return;
        }

        let is_skipped = plan.is_none() && self.skipped.insert((oid, table.name()));
        if self.doubts.insert((oid, table.name()), true).is_none() || is_skipped {
            self.withhold_affected(capture);
        }
    }

    /// Takes the publication's members, and returns those that no doubt affects.
    pub(super) fn listed(&mut self, capture: &mut Capture, members: Arc<[Member]>) -> Arc<[Member]> {
        let is_same = |(new, old): (&Member, &Member)| new.token == old.token && new.name == old.name;
        let is_new = members.len() != self.members.len() || !members.iter().zip(self.members.iter()).all(is_same);
        self.members = members;

        if is_new {
            self.listed = names_by_oid(&self.members);
            self.doubts.retain(|(oid, name), _| self.listed.get(oid) != Some(name));
        }
        for (oid, table) in &mut self.announced {
            table.is_checked = false;
            if is_new && table.is_doubtful(self.listed.get(oid)) {
                self.doubts.entry((*oid, table.name())).or_default();
                self.skipped.extend((table.usage == Some(Usage::Skipped)).then(|| (*oid, table.name())));
            }
        }
        self.skipped.retain(|used| self.doubts.contains_key(used));

        capture.ledger.withheld.clear();
        self.withhold_affected(capture);

        let withheld = &capture.ledger.withheld;
        if withheld.is_empty() {
            return Arc::clone(&self.members);
        }
        self.members.iter().filter(|member| !withheld.contains(&member.name)).cloned().collect()
    }

    /// Takes the step that is due between two transactions.
    pub(super) fn work(&mut self, capture: &mut Capture, now: Now) -> Option<Command> {
        if let Some(outdated) = self.outdated.take_if(|outdated| outdated.until <= self.reached) {
            self.rename(capture, outdated);
        }
        if self.deadline()? > now.elapsed {
            return None;
        }

        if self.outdated.is_some() {
            self.due_at = now.elapsed + POSITION_INTERVAL;
            return Some(Command::RequestPosition);
        }

        self.due_at = now.elapsed + SCAN_INTERVAL;
        Some(Command::Query(Query::Names(self.doubts.keys().cloned().collect())))
    }

    /// Takes the response of step 2.
    pub(super) fn scanned(&mut self, capture: &mut Capture, commits: &mut PendingCommits, scan: NameScan, now: Now) {
        // Its names could be older than the announced ones. Another scan follows.
        commits.forget(&scan.snapshot);
        if commits.any_streamed() {
            return;
        }

        if !capture.config.resyncs_new_tables() {
            let misrouted = scan.outdated.iter().filter(|(used, present)| self.is_misrouted(used, present.as_ref()));
            for member in self.affected(misrouted.map(|(used, _)| used)) {
                capture.output.notices.push(Notice::Misrouted(member.id.clone()));
            }
        }

        // A name that is only newer than the listing stays in doubt if it affects a member, as it may yet be given back.
        let outdated: BTreeSet<_> = scan.outdated.iter().map(|(used, _)| used).collect();
        let names: HashSet<_> = self.listed.values().collect();
        self.doubts
            .retain(|used, _| outdated.contains(used) || self.listed.contains_key(&used.0) || names.contains(&used.1));

        if let Some(until) = scan.until {
            self.outdated = Some(Outdated { names: scan.outdated, until });
            self.due_at = now.elapsed;
        }
    }

    /// Whether an outdated name may have had changes that the comparison after an ordinary rename would not find.
    fn is_misrouted(&self, used: &UsedName, present: Option<&TableId>) -> bool {
        let Some(present) = present else { return false };

        let (oid, name) = used;
        let is_ordinary = self.announced.get(oid).is_some_and(|table| table.usage == Some(Usage::Ordinary));
        let is_announced = is_ordinary && name.name != present.name;

        !is_announced || self.doubts.get(used) == Some(&true)
    }

    /// Takes step 3.
    fn rename(&mut self, capture: &mut Capture, outdated: Outdated) {
        // A blocking snapshot that was chosen before the doubt may have ended since.
        self.withhold_affected(capture);

        for (used, present) in outdated.names {
            self.doubts.remove(&used);

            // The server may have announced another name meanwhile.
            let (oid, name) = used;
            let Some(table) = self.announced.get_mut(&oid).filter(|table| table.name() == name) else { continue };

            if let Some(present) = present {
                table.relation.schema = present.schema;
                table.relation.name = present.name;
                table.usage = Some(Usage::Renamed);
                self.renamed.insert(oid);
            } else {
                self.announced.remove(&oid);
            }
        }
    }

    fn withhold_affected(&self, capture: &mut Capture) {
        if self.doubts.is_empty() {
            return;
        }

        let routes = capture.planner.filters().topics.routes();
        let is_routed = |oid: u32, name: &TableId| routes.own(oid.into(), &name.to_string()).is_some();
        let has_one_topic = |used: &UsedName| {
            let (oid, name) = used;
            let is_listed = self.listed.get(oid).is_some_and(|listed| is_routed(*oid, listed));
            is_listed && is_routed(*oid, name) && !self.skipped.contains(used)
        };

        for member in self.affected(self.doubts.keys().filter(|used| !has_one_topic(used))) {
            capture.ledger.withhold(member);
        }
    }

    /// The members that have the OID or the name of one of these doubts.
    fn affected<'a>(&self, doubts: impl Iterator<Item = &'a UsedName>) -> Vec<&Member> {
        let (oids, names): (HashSet<u32>, HashSet<&TableId>) = doubts.map(|(oid, name)| (*oid, name)).unzip();

        self.members.iter().filter(|member| oids.contains(&member.oid) || names.contains(&member.id)).collect()
    }
}

fn names_by_oid(members: &[Member]) -> HashMap<u32, TableId> {
    members.iter().map(|member| (member.oid, member.id.clone())).collect()
}
