//! Executes the commands of the machine's [`Snapshot`].

use super::{
    context::{Context, wall_time},
    jobs,
};
use crate::{
    catalog,
    cdc::{
        machine::{Capture, Due, Snapshot, SnapshotCommand},
        server::{self, Database, SnapshotSession},
    },
    error::Result,
    read_access::restricted_tables,
};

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
            SnapshotCommand::Describe(oids) => {
                let mut tables = database.tables_to_read(sql, &oids).await?;
                machine.postpone_denied(capture, &mut tables, &restricted_tables(&database.sql, Some(&oids)).await?)?;
                machine.described(capture, tables)
            }
            SnapshotCommand::ListSeenCommits => machine.commits_listed(capture, session.seen_commits(database).await?),
            SnapshotCommand::Lock(tables) => {
                let xmin = session.xmin().await?;
                session.lock(database.config, &tables).await?;
                machine.locked(capture, xmin, around.now())
            }
            SnapshotCommand::ReadLogEnd => machine.log_end_read(capture, database.end_of_log().await?, around.now()),
            SnapshotCommand::Plan(info) => {
                let table = database.plan(&info, &mut capture.planner).await?;
                machine.planned(capture, *info, table, wall_time())
            }
            SnapshotCommand::Check(plan) => {
                let estimate = server::estimate(sql, &plan.info).await?;
                server::check_plan(sql, &plan).await?;
                machine.checked(capture, *plan, estimate, around.now())
            }
            SnapshotCommand::Copy(mut read) => {
                around.shared.progress.begin_snapshot(capture.ledger.tables.whole_done(), &read.estimates());
                while !read.is_complete() {
                    while let Some(plan) = read.undivided(capture) {
                        around.shared.check_stop()?;
                        if session.is_outdated(plan).await? {
                            read.defer_undivided();
                            continue;
                        }

                        let heaps = server::heaps(sql, &plan.info.id, plan.info.kind == b'p').await?;
                        read.divided(capture, heaps);
                    }
                    let sessions = read.sessions;
                    Box::pin(jobs::run(around, database, &session, sessions, &mut read, capture)).await?;
                }
                session.commit().await;
                machine.copied(capture, *read, wall_time())
            }
            SnapshotCommand::Reopen(tables) => {
                let sees_upto = session.reopen(database.config, &tables).await?;

                // An excluded table may have taken one of the names (invariant 16).
                catalog::observe_names(&database.sql, capture.planner.filters(), None).await?;
                let captured = database.captured(capture.planner.filters()).await?;
                machine.reopened(capture, &captured, sees_upto)
            }
            SnapshotCommand::Checkpoint(next) => around.deliver(capture, Due::Checkpoint).await.map(|()| *next)?,
            SnapshotCommand::End => {
                around.shared.progress.end_snapshot();
                return Ok(());
            }
        };
    }
}
