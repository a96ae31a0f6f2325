//! The tables that the server has announced in this stream with a Relation message, and the steps from an announcement
//! to a plan.
//!
//! 1. A partition that is not captured itself may belong to a captured table: [`Query::Parents`].
//! 2. A commit is streamed before queries see it, and until then the catalog lacks what the commit has changed, such as an added
//!    column's default. So snapshots are taken until one sees the open transaction: [`Query::Snapshot`].
//! 3. The catalog supplies what the announcement lacks: [`Query::Describe`].
//!
//! An enum type gets new labels without an announcement. A row with an unknown label waits while steps 2 and 3 are
//! repeated.

use crate::{
    catalog::{TableId, TableInfo},
    cdc::machine::{
        command::{Command, MirrorQuery, Query},
        now::Now,
        state::{
            capture::Capture,
            commits::{DatabaseSnapshot, LONG_WAIT, PendingCommits},
        },
    },
    error::{Error, Result},
    pgoutput::{Message, Relation},
    table::{RowError, Table, with_text_for},
};
use levada_connector_api::Bytes;
use levada_table_sync::{Fact, Renames, StreamEvent};
use std::{collections::HashMap, sync::Arc, time::Duration};

/// Time between two snapshots of step 2.
const RETRY: Duration = Duration::from_millis(5);
/// How long a snapshot serves further lookups. Transaction ids wrap around.
const SNAPSHOT_LIFETIME: Duration = Duration::from_secs(10);

/// The message of a row that waits for its table's labels, or for the numbers of a mirrored table's columns.
#[derive(Debug)]
pub(super) struct WaitingRow {
    /// Its position.
    pub lsn: u64,
    /// The message.
    pub message: Bytes,
}

/// A table that is being looked up.
#[derive(Debug)]
struct Lookup {
    relation: Relation,
    /// The open transaction, unless queries are known to see it.
    xid: Option<u32>,
    /// When the first snapshot of step 2 was taken.
    since: Option<Duration>,
    row: Option<WaitingRow>,
}

/// The announced tables by OID.
#[derive(Debug, Default)]
pub(super) struct Relations {
    /// `None` for a table that is not captured.
    tables: HashMap<u32, Option<Arc<Table>>>,
    /// What the plans of the captured tables were built from.
    sources: HashMap<u32, (Relation, Option<TableInfo>)>,
    lookup: Option<Lookup>,
    /// The OIDs of the last two announcements since the last change.
    last_announced: [Option<u32>; 2],
    /// The last snapshot of step 2, and its time. It also sees the rest of a backlog.
    snapshot: Option<(DatabaseSnapshot, Duration)>,
}

impl Relations {
    /// The plan of a table; `None` if the table is not captured.
    pub(crate) fn table(&self, oid: u32) -> Result<Option<Arc<Table>>> {
        let table = self.tables.get(&oid).cloned();
        table.ok_or_else(|| Error::Protocol("a row of a table that it did not announce".to_owned()))
    }

    /// The plans of the captured tables.
    pub(super) fn plans(&self) -> impl Iterator<Item = &Arc<Table>> {
        self.tables.values().flatten()
    }

    /// The catalog's entry from which a table was planned.
    pub(super) fn info(&self, oid: u32) -> Option<&TableInfo> {
        self.sources.get(&oid)?.1.as_ref()
    }

    /// Takes a change of a table. Before a partition's first row, the server announces its table and then the partition,
    /// which may be dropped before any scan sees it.
    pub(super) fn note_partition(&mut self, capture: &mut Capture, oid: u32, is_row: bool) {
        if let [Some(root), Some(partition)] = std::mem::take(&mut self.last_announced)
            && is_row
            && root == oid
            && partition != oid
            && let Some(Some(table)) = self.tables.get(&oid)
            && table.is_partitioned
        {
            capture.output.note(&table.id, StreamEvent::Written(vec![Fact::Partition(partition.into())]));
        }
    }

    /// Whether a table is being looked up.
    pub(crate) fn is_looking_up(&self) -> bool {
        self.lookup.is_some()
    }

    /// Handles the announcement of a table within transaction `xid`.
    pub(crate) fn announce(
        &mut self,
        capture: &Capture,
        relation: Relation,
        xid: Option<u32>,
        commits: &PendingCommits,
        now: Now,
    ) -> Option<Command> {
        self.last_announced = [self.last_announced[1], Some(relation.oid)];

        let oid = relation.oid;
        let is_captured = capture.planner.captures(&relation);
        let xid = xid.filter(|xid| !self.is_visible(*xid, commits, now));
        self.lookup = Some(Lookup { relation, xid, since: None, row: None });
        if !is_captured && capture.planner.publishes_roots {
            // Rows from before the publication switched to the root table still carry the partition's name.
            return Some(Command::Query(Query::Parents(oid)));
        }
        self.named(is_captured)
    }

    /// Handles a row of transaction `xid` with a label that its table's plan lacks.
    pub(crate) fn relabel(&mut self, oid: u32, xid: Option<u32>, row: WaitingRow) -> Option<Command> {
        let relation = self.sources.get(&oid)?.0.clone();
        self.lookup = Some(Lookup { relation, xid, since: None, row: Some(row) });
        self.named(true)
    }

    /// Plans a table again, because a row has a null in a column that has become NOT NULL since, or a value that needs text.
    pub(super) fn relax(&mut self, capture: &Capture, oid: u32, error: &RowError) -> Option<Arc<Table>> {
        let table = Arc::new(if let RowError::Null { column, .. } = error {
            let (relation, info) = self.sources.get_mut(&oid)?;
            info.as_mut()?.columns.iter_mut().find(|known| known.name == *column && known.not_null)?.not_null = false;
            let numbers = self.tables.get(&oid)?.as_ref()?.numbers.clone();
            let mut relaxed = capture.planner.table(relation, info.as_ref());
            relaxed.numbers = numbers;
            relaxed
        } else {
            with_text_for(self.tables.get(&oid)?.as_ref()?, error)?
        });
        self.tables.insert(oid, Some(Arc::clone(&table)));
        Some(table)
    }

    /// Looks up a mirrored table for a row of transaction `xid`. The response goes to [`Self::take_waiting`].
    pub(super) fn identify(
        &mut self,
        relation: Relation,
        xid: Option<u32>,
        row: WaitingRow,
        commits: &PendingCommits,
        now: Now,
    ) -> Command {
        let is_visible = xid.is_some_and(|xid| self.is_visible(xid, commits, now));
        let query = if is_visible { Query::Mirror(MirrorQuery::Identify(relation.clone())) } else { Query::Snapshot };
        self.lookup = Some(Lookup { relation, xid, since: None, row: Some(row) });
        Command::Query(query)
    }

    /// Whether the last snapshot has seen a transaction and all earlier commits, so that step 2 is not needed.
    fn is_visible(&self, xid: u32, commits: &PendingCommits, now: Now) -> bool {
        self.snapshot.as_ref().is_some_and(|(snapshot, at)| {
            now.elapsed < *at + SNAPSHOT_LIFETIME
                && snapshot.sees(xid)
                && commits.streamed().iter().all(|xid| snapshot.sees(*xid))
        })
    }

    /// Ends the lookup of a mirrored table, and returns its OID and the row that waited.
    pub(super) fn take_waiting(&mut self) -> Option<(u32, WaitingRow)> {
        self.lookup.take().and_then(|lookup| Some((lookup.relation.oid, lookup.row?)))
    }

    /// Handles the response of step 1.
    pub(crate) fn parents_listed(&mut self, capture: &Capture, parents: Vec<TableId>) -> Option<Command> {
        let captured = parents.into_iter().find(|id| capture.planner.filters().table(&id.schema, &id.name));
        let is_captured = captured.is_some();
        if let Some((lookup, id)) = self.lookup.as_mut().zip(captured) {
            (lookup.relation.schema, lookup.relation.name) = (id.schema, id.name);
        }
        self.named(is_captured)
    }

    /// Continues once the table's final name is known.
    fn named(&mut self, is_captured: bool) -> Option<Command> {
        if !is_captured {
            self.tables.insert(self.lookup.take()?.relation.oid, None);
            return None;
        }
        let lookup = self.lookup.as_ref()?;
        Some(if lookup.xid.is_some() {
            Command::Query(Query::Snapshot)
        } else {
            Command::Query(Query::Describe(lookup.relation.clone()))
        })
    }

    /// Handles the response of step 2. The wait for a commit that a synchronous standby holds back is limited.
    pub(crate) fn snapshot_taken(
        &mut self,
        capture: &mut Capture,
        snapshot: &DatabaseSnapshot,
        commits: &PendingCommits,
        now: Now,
    ) -> Vec<Command> {
        let Some(lookup) = &mut self.lookup else { return Vec::new() };
        if let Some(xid) = lookup.xid.filter(|xid| !snapshot.sees(*xid) || commits.any_streamed()) {
            if now.elapsed <= *lookup.since.get_or_insert(now.elapsed) + LONG_WAIT {
                return vec![Command::Sleep(RETRY), Command::Query(Query::Snapshot)];
            }
            capture.output.warn(format!(
                "transaction {xid} is in the log, and other sessions do not see it after {} seconds: a column that it added \
                 may lack its default until the task restarts. Is a synchronous standby offline?",
                LONG_WAIT.as_secs()
            ));
        }
        self.snapshot = Some((snapshot.clone(), now.elapsed));
        let relation = lookup.relation.clone();
        let is_mirror = capture.config.preset.is_mirror();
        vec![Command::Query(if is_mirror {
            Query::Mirror(MirrorQuery::Identify(relation))
        } else {
            Query::Describe(relation)
        })]
    }

    /// Handles the response of step 3, and plans the table. Returns the row that waited for it.
    pub(crate) fn described(&mut self, capture: &mut Capture, info: Option<TableInfo>) -> Result<Option<WaitingRow>> {
        let Some(Lookup { relation, row, .. }) = self.lookup.take() else { return Ok(None) };
        // The catalog may have shown that it is an excluded table under another name (invariant 16).
        if !capture.planner.captures(&relation) {
            self.tables.insert(relation.oid, None);
            return Ok(row);
        }
        let oid = relation.oid;
        let Planned { mut table, info: planned_info, scanned_names } = plan(capture, &relation, info.as_ref());
        self.sources.insert(oid, (relation.clone(), planned_info));
        if let Some(row) = &row {
            if let Message::Insert(_, cells) | Message::Update(_, _, cells) = Message::parse(&row.message)? {
                table.labels.learn(cells);
            }
        } else {
            if let Some(warning) = capture.planner.withheld(&relation) {
                capture.output.warn(warning);
            }
            capture.ledger.members.use_name(&table.id.to_string());

            // The key is partly the catalog's, so it is unknown for a dropped table. A partition's is not its table's.
            let key = capture.planner.own_info(&table, info.as_ref()).map(|_| table.written_key());
            let facts = table.written_columns().chain(key).map(|fact| fact.renamed(&scanned_names));
            capture.output.note(&table.id, StreamEvent::Written(facts.collect()));
            capture.table_schemas.announce(relation, info);
        }
        self.tables.insert(oid, Some(Arc::new(table)));
        Ok(row)
    }
}

/// The plan for an announcement.
struct Planned {
    table: Table,
    /// The catalog's entry, with the names that the announcement has for its columns.
    info: Option<TableInfo>,
    /// The names that the last scan has for renamed columns.
    scanned_names: Renames,
}

/// Plans a table. In a change log, a column that was renamed since the announcement keeps its constraints and its key.
fn plan(capture: &mut Capture, relation: &Relation, info: Option<&TableInfo>) -> Planned {
    let Capture { announcements, planner, .. } = capture;
    let mut table = planner.table(relation, info);
    if !announcements.announcer.is_enabled() {
        return Planned { table, info: info.cloned(), scanned_names: Renames::new() };
    }

    let outline = planner.streamed_outline(&table, info);
    let (numbers, scanned_names) = announcements.with(|announcer, histories| {
        (announcer.column_numbers(histories, &outline), announcer.scanned_names(histories, &outline))
    });

    let own = planner.own_info(&table, info);
    let earlier = own.zip(numbers.as_ref()).and_then(|(info, numbers)| info.with_names(&numbers.names));
    if earlier.is_some() {
        table = planner.table(relation, earlier.as_ref());
    }

    table.numbers = numbers.filter(|_| own.is_some());
    Planned { table, info: earlier.or_else(|| info.cloned()), scanned_names }
}
