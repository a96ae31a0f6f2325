//! Executes the commands of the machine's [`Snapshot`], and copies the rows.
//!
//! All sessions run on one thread and fill one batch. They deliver it in turns, so that no offset overtakes the rows before it.

use super::context::{Context, wall_time};
use crate::{
    cdc::{
        machine::{Capture, Due, FullRead, Snapshot, SnapshotCommand},
        server::{self, Database, SnapshotSession},
    },
    error::Result,
};
use futures_util::future::try_join_all;
use std::{
    cell::RefCell,
    sync::{Arc, atomic::Ordering},
};
use tokio::sync::Mutex;

/// Reads a snapshot in the transaction that the `session` has begun.
pub(super) async fn read(
    around: Context<'_>,
    database: &Database<'_>,
    session: SnapshotSession,
    mut machine: Snapshot,
    capture: &mut Capture,
) -> Result<()> {
    let (sql, mut command) = (&session.sql, machine.begin());
    loop {
        command = match command {
            SnapshotCommand::Describe(oids) => machine.described(capture, database.tables_to_read(sql, &oids).await?),
            SnapshotCommand::ListSeenCommits => machine.commits_listed(capture, session.seen_commits(database).await?),
            SnapshotCommand::Lock(tables) => {
                let xmin = session.xmin().await?;
                session.lock(database.config, &tables).await?;
                machine.locked(capture, xmin, around.now())
            }
            SnapshotCommand::Plan(info) => {
                let table = database.plan(&info, &mut capture.planner).await?;
                machine.planned(capture, *info, table, wall_time())
            }
            SnapshotCommand::Check(plan) => {
                let estimate = server::estimate(sql, &plan.info).await?;
                server::check_plan(sql, &plan).await?;
                machine.checked(capture, *plan, estimate, around.now())
            }
            SnapshotCommand::Copy(mut read, sessions) => {
                around.shared.progress.begin_snapshot(capture.ledger.tables.whole_done(), &read.estimates());
                let companions = session.companions(database, sessions).await?;
                let copying = Copying { around, machine: RefCell::new((&mut read, capture)), turn: Mutex::new(()) };
                try_join_all([&session].into_iter().chain(&companions).map(|session| copying.work(session))).await?;
                machine.copied(capture, *read, wall_time())
            }
            SnapshotCommand::Checkpoint(next) => around.deliver(capture, Due::Checkpoint).await.map(|()| *next)?,
            SnapshotCommand::End => {
                around.shared.progress.end_snapshot();
                return Ok(());
            }
        };
    }
}

/// What the sessions share while they copy rows.
struct Copying<'a> {
    around: Context<'a>,
    machine: RefCell<(&'a mut FullRead, &'a mut Capture)>,
    turn: Mutex<()>,
}

impl Copying<'_> {
    /// Reads one table after the other, until none is left or the task stops.
    async fn work(&self, session: &SnapshotSession) -> Result<()> {
        while let Some(mut table) = self.step(|read, capture| read.next_table(capture, wall_time())) {
            self.around.shared.check_stop()?;
            let (plan, name) = (Arc::clone(&table.plan), table.plan.info.id.to_string());
            let rows = self.around.shared.progress.begin_table(&name, plan.estimate);
            while let Some(range) = table.range() {
                let each = async |line| {
                    rows.fetch_add(1, Ordering::Relaxed);
                    self.deliver(self.step(|read, capture| read.row(capture, &mut table, &line, wall_time()))?).await
                };
                session.copy(&plan, range, each).await?;
                self.deliver(self.step(|read, capture| read.end_range(capture, &mut table, self.around.now()))).await?;
            }
            self.around.shared.progress.end_table(&name);
        }
        session.commit().await;
        Ok(())
    }

    fn step<T>(&self, step: impl FnOnce(&mut FullRead, &mut Capture) -> T) -> T {
        let (read, capture) = &mut *self.machine.borrow_mut();
        let result = step(read, capture);
        self.around.report(capture);
        result
    }

    async fn deliver(&self, due: Option<Due>) -> Result<()> {
        let Some(due) = due else { return Ok(()) };
        let (_turn, shared) = (self.turn.lock().await, self.around.shared);
        let Some(delivery) = self.step(|_, capture| capture.take_rows(due, shared.published_numbers())) else {
            return Ok(());
        };
        shared.push(delivery).await
    }
}
