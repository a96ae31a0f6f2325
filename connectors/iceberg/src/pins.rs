//! Finds the snapshots that show the tables of `preset=changes` at one commit of their database. Nothing is changed.
//!
//! A view names its snapshot by id, because DuckDB returns no rows, and no error, for a time whose snapshot has expired.

use crate::{
    config::{Mode, Settings},
    directory::{self, Directory},
    doctor::Impatient,
    offsets::{self, Offsets},
    provisional::is_provisional,
    refill::Refill,
    round::TABLES_AT_A_TIME,
    route::table_of_topic,
};
use levada_connector_api::{
    Result, TopicPartition,
    inventory::{Pin, PinRequest, TopicEnd},
};
use levada_iceberg::{
    MAIN_BRANCH, TableMetadata,
    catalog::{Catalog, TableIdent},
    parallel,
};
use parking_lot::Mutex;
use std::sync::Arc;

/// Why a table cannot show a moment.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Obstacle {
    #[error("its Iceberg table does not exist, or lacks its changes")]
    Missing,
    #[error("its snapshot of that moment has expired")]
    Expired,
    #[error("its Iceberg table was rolled back or replaced")]
    RolledBack,
    #[error("its topic was recreated")]
    RecreatedTopic,
    #[error("it is being resynchronized")]
    Refilling,
}

/// The pin of each table of `request`, on the main branch.
pub(crate) fn of_tables(settings: &Settings, request: &PinRequest) -> Result<Vec<Pin>> {
    if !settings.keys.mode().is_change_log() || (settings.keys.mode() == Mode::Current && request.snapshot_ms.is_none())
    {
        return Ok(Vec::new());
    }

    let catalog = settings.catalog.open(Arc::new(Impatient))?;
    let directory = Mutex::default();
    parallel::try_map(&request.ends, TABLES_AT_A_TIME, |end| {
        if end.end_offset == 0 {
            return Ok(Pin::Empty);
        }

        let pin = match (load(&*catalog, &directory, settings, end)?, request.snapshot_ms) {
            (None, _) => Err(Obstacle::Missing),
            (Some(metadata), _) if is_provisional(&metadata) => Ok(Pin::Empty),
            (Some(metadata), Some(time_ms)) if settings.keys.mode() == Mode::Current => {
                of_current(&metadata, end, time_ms)
            }
            (Some(metadata), _) => of_history(&metadata, end),
        };
        Ok(pin.unwrap_or_else(|obstacle| Pin::Unavailable(obstacle.to_string())))
    })
}

fn load(
    catalog: &dyn Catalog,
    directory: &Mutex<Directory>,
    settings: &Settings,
    end: &TopicEnd,
) -> Result<Option<Arc<TableMetadata>>> {
    let name = table_of_topic(&settings.routing, &end.routed_topic);
    let Some(table) = name.and_then(|name| TableIdent::parse(&name).ok()) else { return Ok(None) };

    Ok(directory::read(directory, catalog, &table, None)?.map(|loaded| loaded.metadata))
}

fn of_current(metadata: &TableMetadata, end: &TopicEnd, time_ms: i64) -> Result<Pin, Obstacle> {
    let position = offsets_of_head(metadata, end)?.get(&partition(end));

    match snapshot_at(metadata, time_ms) {
        // Up to that moment, the topic had only announcements.
        Err(Obstacle::Expired) if position.is_some_and(|position| position.first >= end.end_offset) => Ok(Pin::Empty),
        found => Ok(Pin::Snapshot { id: found?, end_position: None }),
    }
}

/// The head has every change of the moment. Naming it keeps the view right through a later migration.
fn of_history(metadata: &TableMetadata, end: &TopicEnd) -> Result<Pin, Obstacle> {
    let base = offsets_of_head(metadata, end)?.numbering.unwrap_or_default().base;
    let head = metadata.head(MAIN_BRANCH).ok_or(Obstacle::Missing)?;

    Ok(Pin::Snapshot { id: head.snapshot_id, end_position: Some(base.saturating_add(end.end_offset)) })
}

/// The stored offsets, provided that the table still has all that was written from this topic.
fn offsets_of_head(metadata: &TableMetadata, end: &TopicEnd) -> Result<Offsets, Obstacle> {
    if Refill::of_branch(metadata, MAIN_BRANCH).is_some() {
        return Err(Obstacle::Refilling);
    }

    let key = offsets::last_writer(metadata, MAIN_BRANCH).ok_or(Obstacle::Missing)?;
    let offsets = Offsets::read_history(metadata, MAIN_BRANCH, key).or(Err(Obstacle::RolledBack))?;
    if offsets.is_of_former_topic(&end.topic, end.topic_id.as_deref()) {
        return Err(Obstacle::RecreatedTopic);
    }

    let position = offsets.get(&partition(end)).ok_or(Obstacle::Missing)?;
    if position.lost_until.is_some() {
        return Err(Obstacle::RolledBack);
    }
    Ok(offsets)
}

fn partition(end: &TopicEnd) -> TopicPartition {
    TopicPartition { topic: end.topic.as_str().into(), partition: 0 }
}

/// The snapshot that was the head at a time. Expiry removes the log up to each expired snapshot, so that has no holes.
pub(crate) fn snapshot_at(metadata: &TableMetadata, time_ms: i64) -> Result<i64, Obstacle> {
    // Another engine's clock may be behind, so an entry with an earlier time can follow a later one.
    let entry = metadata.snapshot_log.iter().take_while(|entry| entry.timestamp_ms <= time_ms).last();
    let id = entry.ok_or(Obstacle::Expired)?.snapshot_id;

    if metadata.ancestors(MAIN_BRANCH).all(|snapshot| snapshot.snapshot_id != id) {
        return Err(if metadata.snapshot(id).is_some() { Obstacle::RolledBack } else { Obstacle::Expired });
    }
    Ok(id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// A table with these snapshots, each with its parent, and this log of ids and times. The last entry is the head.
    fn table(snapshots: &[(i64, i64)], log: &[(i64, i64)]) -> TableMetadata {
        let snapshot = |(id, parent): &(i64, i64)| json!({"snapshot-id": id, "parent-snapshot-id": parent, "sequence-number": id, "timestamp-ms": 0});
        let entry = |(id, time_ms): &(i64, i64)| json!({"snapshot-id": id, "timestamp-ms": time_ms});

        let metadata = json!({
            "format-version": 2, "table-uuid": "u", "location": "/t", "last-sequence-number": 9, "last-updated-ms": 0,
            "last-column-id": 0, "schemas": [], "current-schema-id": 0, "partition-specs": [], "default-spec-id": 0,
            "current-snapshot-id": log.last().map(|(id, _)| id),
            "snapshots": snapshots.iter().map(snapshot).collect::<Vec<_>>(),
            "snapshot-log": log.iter().map(entry).collect::<Vec<_>>(),
        });
        serde_json::from_value(metadata).unwrap()
    }

    #[test]
    fn a_time_selects_its_own_snapshot_or_none() {
        let snapshots = [(2, 1), (3, 2), (4, 3)];
        let plain = table(&snapshots, &[(2, 20), (3, 30), (4, 40)]);
        assert_eq!(
            [19, 20, 39, 99].map(|time| snapshot_at(&plain, time)),
            [Err(Obstacle::Expired), Ok(2), Ok(3), Ok(4)]
        );

        let skewed = table(&snapshots, &[(2, 20), (3, 30), (4, 22)]);
        assert_eq!(snapshot_at(&skewed, 25), Ok(2));

        let rolled_back = table(&snapshots, &[(2, 20), (3, 30), (4, 40), (2, 50)]);
        assert_eq!(snapshot_at(&rolled_back, 35), Err(Obstacle::RolledBack));
    }
}
