//! Executes the queries of a mirror.

use super::{
    context::{Context, wall_time},
    jobs,
};
use crate::{
    catalog::{self, Revision, TableId},
    cdc::{
        machine::{Capture, LockedTable, MirrorQuery, MirrorRead, MirrorResponse, MirrorScan, ReadOutcome},
        server::{self, Database, SnapshotSession},
    },
    error::Result,
    event::Moment,
};
use levada_connector_cdc::mirror::{Observation, Phase};
use std::collections::HashSet;

/// Executes a query.
pub(super) async fn run(
    around: Context<'_>,
    database: &mut Database<'_>,
    capture: &mut Capture,
    query: MirrorQuery,
) -> Result<MirrorResponse> {
    database.reconnect_if_closed().await?;
    Ok(match query {
        MirrorQuery::Identify(relation) => {
            database
                .load_new_types(relation.columns.iter().map(|column| column.type_oid), &mut capture.planner)
                .await?;
            MirrorResponse::Identified(
                database.identify(&database.sql, relation.oid, &mut capture.planner).await?.map(Box::new),
            )
        }
        MirrorQuery::Scan(known) => MirrorResponse::Scanned(scan(database, capture, known).await?),
        MirrorQuery::Read(oid, moment) => {
            let outcome = Box::pin(read(around, database, capture, oid, moment)).await;
            around.shared.progress.end_snapshot();
            MirrorResponse::Read(oid, outcome)
        }
    })
}

async fn scan(database: &Database<'_>, capture: &mut Capture, known: Option<Revision>) -> Result<MirrorScan> {
    // A scan runs only when no read is due.
    drop(database.spare.take());
    let (from, revision) = (database.end_of_log().await?.0, Revision::load(&database.sql, database.version).await?);
    let observation = if known.as_ref() == Some(&revision) { None } else { Some(observe(database, capture).await?) };
    Ok(MirrorScan { observation, revision, from, until: database.end_of_log().await?.0 })
}

async fn observe(database: &Database<'_>, capture: &mut Capture) -> Result<Observation> {
    let (Database { config, sql, version, publication, .. }, planner) = (database, &mut capture.planner);
    let signals = config.snapshot.source_table();
    let is_captured = |id: &TableId| planner.filters().table(&id.schema, &id.name) && signals.as_ref() != Some(id);
    let mut identities = catalog::identities(sql, *version, publication.name(), true, is_captured).await?;
    catalog::observe_names(sql, planner.filters(), None).await?;
    identities.retain(|table| planner.filters().table_with_id(table.oid, &table.schema, &table.name));
    let published: HashSet<_> = identities.iter().map(|table| table.oid).collect();
    let selected = publication.candidates(sql, *version).await?.into_iter().filter(|(_, id)| is_captured(id));
    let unpublished = selected
        .map(|(oid, id)| (id.to_string(), u64::from(oid)))
        .filter(|(_, oid)| !published.contains(oid))
        .collect();
    let types = identities.iter().flat_map(|table| &table.columns).map(|column| column.type_oid);
    database.load_new_types(types, planner).await?;
    let tables: Vec<_> = identities.into_iter().map(|table| planner.see(table).0).collect();
    let empty = catalog::empty_relations(sql, &planner.copies.relations_to_probe(&tables)).await?;
    Ok(Observation {
        recreated: catalog::recreated(sql, &planner.copies.successions(&tables)).await?,
        tables,
        unpublished,
        empty,
        replaces_targets: config.preset.replaces_targets,
        ..Observation::default()
    })
}

async fn read(
    around: Context<'_>,
    database: &mut Database<'_>,
    capture: &mut Capture,
    oid: u32,
    moment: Moment,
) -> Result<ReadOutcome> {
    let is_first = capture.planner.copies.fed_by(oid.into()).is_some_and(|copy| copy.read.is_none());
    if is_first && !database.writers.have_ended(&database.sql, oid).await? {
        return Ok(ReadOutcome::Written);
    }
    let Some(locked) = catalog::table_info(&database.sql, oid).await? else { return Ok(ReadOutcome::NotReady) };
    let (session, point) = match SnapshotSession::begin_locked(database, &locked).await {
        // undefined_table
        Err(error) if error.code() == Some("42P01") => return Ok(ReadOutcome::NotReady),
        other => other?,
    };
    // Another table may have taken the name before it was locked.
    let info = database.tables_to_read(&session.sql, &[oid]).await?.pop().filter(|info| info.id == locked.id);
    let identity = database.identify(&session.sql, oid, &mut capture.planner).await?;
    let Some((info, (seen, true))) = info.zip(identity.map(|table| capture.planner.see(table))) else {
        return Ok(ReadOutcome::NotReady);
    };
    let (estimate, copies) = (server::estimate(&session.sql, &info).await?, &capture.planner.copies);
    let mut estimates = vec![estimate];
    estimates.resize(copies.pending().count().max(1), 0);
    let done = copies.fed().filter(|copy| copy.phase == Phase::Following).count();
    around.shared.progress.begin_snapshot(done, &estimates);
    let table = LockedTable { info, seen, estimate, point };
    let Some(mut read) = MirrorRead::begin(capture, table, moment, around.now()) else {
        return Ok(ReadOutcome::NotReady);
    };
    let copied = Box::pin(copy(around, database, &session, &mut read, capture)).await;
    if copied.is_ok() {
        session.commit_and_keep(database).await;
        database.writers.forget(oid);
    }
    read.end(capture, copied, wall_time())
}

async fn copy(
    around: Context<'_>,
    database: &Database<'_>,
    session: &SnapshotSession,
    read: &mut MirrorRead,
    capture: &mut Capture,
) -> Result<()> {
    if read.plan.is_divisible(database.version) {
        let parts = session.parts(&read.plan.info).await?;
        read.divided(parts, database.version);
    }
    jobs::run(around, database, session, read.sessions, read, capture).await
}
