//! Reads tables whole: the first snapshot and blocking ones.
//!
//! All sessions run on one thread and fill one batch. They deliver it in turns, so that no offset overtakes the rows before it.

use super::surroundings::{Surroundings, wall_time};
use crate::{
    catalog::{self, TableId, TableInfo},
    error::Result,
    event::{Moment, SnapshotMark},
    lsn::Lsn,
    net::Replication,
    reading::{
        machine::{Capture, TablePlan, TableRead, WholeRead},
        server::{self, Database, SnapshotSession},
    },
};
use futures_util::future::try_join_all;
use levada_connector_api::Bytes;
use std::{
    cell::RefCell,
    collections::VecDeque,
    sync::{Arc, atomic::Ordering},
};
use tokio::sync::Mutex;

/// Where the stream behind a first snapshot begins.
pub enum Slot<'a> {
    /// At this position of a slot that is there. The snapshot may have changes behind it too.
    Existing(Lsn),
    /// At a slot that this session makes. The snapshot reads exactly the state at its beginning.
    New(&'a mut Replication),
    /// Nothing is streamed, so no slot is made: nobody would ever advance it.
    Unused,
}

/// Reads the first snapshot, or goes on with an interrupted one.
pub async fn first_snapshot(
    around: Surroundings<'_>,
    database: &Database<'_>,
    capture: &mut Capture,
    slot: Slot<'_>,
    captured: &[(u32, TableId)],
) -> Result<()> {
    let session = SnapshotSession::open(database).await?;
    let tx_id = session.transaction_id().await?;
    let streams = !matches!(slot, Slot::Unused);
    let (start, exported) = match slot {
        Slot::Existing(confirmed) => (confirmed, None),
        Slot::Unused => (session.log_position().await?, None),
        Slot::New(replication) => {
            let made = database.slot.make_anew(&database.sql, replication, database.version, true).await?;
            (made.start, made.snapshot)
        }
    };
    // Asked before the snapshot is taken, so that a table's change in between is announced and not missed.
    let upto = if exported.is_some() { start } else { session.log_position().await? };
    session.begin(exported.as_deref()).await?;
    let is_resumed = capture.ledger.tables.has_whole_progress();
    let moment = capture.ledger.begin_snapshot(start, tx_id, wall_time());
    around.checkpoint(capture).await?;
    let tables = tables_to_read(&session, capture, captured).await?;
    // A resumed snapshot sees all that its first try saw, so what that try covered stays true.
    if !is_resumed {
        capture.ledger.covered = None;
        if streams
            && exported.is_none()
            && let Some(snapshot) = session.snapshot(database.version).await?
        {
            let until = database.end_of_log().await?;
            capture.ledger.covered = Some(WholeRead::covered(capture, &tables, snapshot, until.0));
        }
    }
    Box::pin(read_tables(around, database, capture, session, tables, (moment, Some(upto)))).await?;
    capture.ledger.end_snapshot(wall_time());
    around.checkpoint(capture).await?;
    around.shared.progress.end_snapshot();
    Ok(())
}

/// Reads the tables that signals have asked for, while the stream stands at `moment`.
pub async fn blocking_snapshot(
    around: Surroundings<'_>,
    database: &Database<'_>,
    capture: &mut Capture,
    moment: Moment,
) -> Result<()> {
    let captured = database.captured(capture.planner.filters()).await?;
    let session = SnapshotSession::open(database).await?;
    let tx_id = session.transaction_id().await?;
    session.begin(None).await?;
    around.checkpoint(capture).await?;
    let tables = tables_to_read(&session, capture, &captured).await?;
    let moment = Moment { tx_id, origin: None, mark: SnapshotMark::Snapshot, ..moment };
    // The stream announces shapes when it comes to them.
    read_tables(around, database, capture, session, tables, (moment, None)).await
}

async fn tables_to_read(
    session: &SnapshotSession,
    capture: &mut Capture,
    captured: &[(u32, TableId)],
) -> Result<Vec<(TableInfo, Option<String>)>> {
    let chosen = WholeRead::choose(capture, captured);
    let oids: Vec<_> = chosen.iter().map(|(oid, _)| *oid).collect();
    // A table that was dropped meanwhile is not among them.
    let infos = catalog::table_infos(&session.sql, &oids).await?;
    Ok(WholeRead::order(capture, chosen, infos))
}

/// Reads tables as of `moment`. Their shapes are announced if `upto` says up to where the session sees everything.
async fn read_tables(
    around: Surroundings<'_>,
    database: &Database<'_>,
    capture: &mut Capture,
    session: SnapshotSession,
    tables: Vec<(TableInfo, Option<String>)>,
    (moment, upto): (Moment, Option<Lsn>),
) -> Result<()> {
    let config = &database.config.snapshot;
    let xmin = session.xmin().await?;
    session.lock(config, &tables).await?;
    let mut waiting = VecDeque::with_capacity(tables.len());
    for (info, filter) in tables {
        let table = database.plan(&info, &mut capture.planner).await?;
        if let Some(upto) = upto {
            capture.output.emitter.set_time(wall_time().0);
            capture.shapes.before_snapshot(&info, upto.0, &moment, &capture.planner, &mut capture.output);
        }
        if capture.output.is_full() {
            around.checkpoint(capture).await?;
        }
        let estimate = server::estimate(&session.sql, &info).await?;
        let plan = TablePlan::new(info, table, filter, &capture.planner);
        server::check_plan(&session.sql, &plan).await?;
        waiting.push_back((plan, estimate));
    }
    let estimates: Vec<_> = waiting.iter().map(|(_, estimate)| *estimate).collect();
    around.shared.progress.begin_snapshot(capture.ledger.tables.whole_done(), &estimates);
    let threads = usize::try_from(config.max_threads).unwrap_or(1).min(waiting.len());
    let sessions = session.multiply(database, threads).await?;
    let copying = Copying {
        around,
        machine: RefCell::new((WholeRead::new(moment, xmin, database.version), capture)),
        waiting: RefCell::new(waiting),
        turn: Mutex::new(()),
    };
    try_join_all(sessions.iter().map(|session| copying.work(session))).await?;
    let (read, capture) = copying.machine.into_inner();
    read.end(capture);
    Ok(())
}

/// What the sessions share while they copy rows.
struct Copying<'a> {
    around: Surroundings<'a>,
    machine: RefCell<(WholeRead, &'a mut Capture)>,
    /// Tables that no session has begun, with their estimated rows.
    waiting: RefCell<VecDeque<(TablePlan, u64)>>,
    turn: Mutex<()>,
}

impl Copying<'_> {
    fn step<T>(&self, step: impl FnOnce(&mut WholeRead, &mut Capture) -> T) -> T {
        let (read, capture) = &mut *self.machine.borrow_mut();
        step(read, capture)
    }

    /// Reads one table after the other, until none is left or the task stops.
    async fn work(&self, session: &SnapshotSession) -> Result<()> {
        loop {
            self.around.shared.check_stop()?;
            let next = self.waiting.borrow_mut().pop_front();
            let Some((plan, estimate)) = next else { break };
            self.table(session, &Arc::new(plan), estimate).await?;
        }
        session.commit().await;
        Ok(())
    }

    async fn table(&self, session: &SnapshotSession, plan: &Arc<TablePlan>, estimate: u64) -> Result<()> {
        let name = plan.info.id.to_string();
        let rows = self.around.shared.progress.begin_table(&name, estimate);
        let mut table = self.step(|read, capture| read.begin_table(capture, Arc::clone(plan), wall_time()));
        while let Some(range) = table.range() {
            let each = async |line: Bytes| {
                rows.fetch_add(1, Ordering::Relaxed);
                if self.row(&mut table, &line)? { self.deliver(false).await } else { Ok(()) }
            };
            session.copy(plan, range, each).await?;
            if self.step(|read, capture| read.end_range(capture, &mut table)) {
                self.deliver(true).await?;
            }
        }
        self.around.shared.progress.end_table(&name);
        Ok(())
    }

    /// Takes a row, and says whether the batch is full.
    fn row(&self, table: &mut TableRead, line: &Bytes) -> Result<bool> {
        self.step(|read, capture| {
            read.row(capture, table, line, wall_time())?;
            if !capture.output.notices.is_empty() {
                self.around.report(capture);
            }
            Ok(capture.output.is_full())
        })
    }

    async fn deliver(&self, with_offset: bool) -> Result<()> {
        let _turn = self.turn.lock().await;
        self.around.push(self.step(|_, capture| self.around.take_rows(capture, with_offset))).await
    }
}
