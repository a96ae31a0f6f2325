//! Queries the evidence of whether a server that has restarted still has the WAL that was streamed.

use super::database::Database;
use crate::{
    catalog::SlotState,
    cdc::machine::{Continuation, Replay, ServerFacts, Startup},
    error::{Error, Result},
    lsn::Lsn,
    net::{PG_EPOCH_MICROS, Sql, identifier, literal},
    offset::Position,
};
use levada_connector_api::ErrorKind;

/// The most WAL that is decoded for a replay. The server buffers the result, and the stream waits meanwhile.
const MAX_REPLAY_BYTES: u64 = 256 << 20;
const REPLAY_TIMEOUT: &str = "20s";

/// How a primary's restart relates to a position from before it.
pub(super) async fn continuation(
    database: &Database<'_>,
    server: &ServerFacts,
    slot: Option<&SlotState>,
    position: &Position,
) -> Result<Continuation> {
    let stored = Lsn(position.resume().from);
    let by_startup = read_startup(&database.sql, slot).await?.continuation(position.resume());

    // Only a preset acts on a doubt. The positions of earlier releases do not name their last change.
    let can_replay = database.config.preset.name.is_some() && position.started_micros.is_some() && stored <= server.end;
    let Some(slot) = slot.filter(|_| can_replay && by_startup != Continuation::Restored) else { return Ok(by_startup) };
    let Some(confirmed) = slot.confirmed.filter(|confirmed| *confirmed < stored) else { return Ok(by_startup) };

    let decoded_bytes = u64::try_from(slot.retained).unwrap_or(0).saturating_sub(server.end.0 - stored.0);
    if decoded_bytes > MAX_REPLAY_BYTES {
        return Ok(by_startup);
    }

    let expected = position.log.last_change.map(Lsn).filter(|end| confirmed < *end && *end <= stored);
    match read_replay(database, expected.unwrap_or(confirmed), stored).await {
        Ok(replay) => Ok(replay.continuation(expected, server.started_micros)),
        Err(error) if error.kind() == ErrorKind::Cancelled => Err(error),
        Err(error) => {
            tracing::info!(%error, "the slot does not show whether the server was restored");
            Ok(by_startup)
        }
    }
}

/// Reads the slot's commits that end between two positions, without consuming them.
async fn read_replay(database: &Database<'_>, from: Lsn, until: Lsn) -> Result<Replay> {
    let slot = literal(database.slot.name());
    let publication = literal(&identifier(database.publication.name()));

    // A commit's message begins with `C`, and has its time in the bytes 19 to 26.
    let query = format!(
        "SET LOCAL statement_timeout = '{REPLAY_TIMEOUT}'; \
         SELECT min(lsn - '0/0'), max(('x' || encode(substr(data, 19, 8), 'hex'))::bit(64)::bigint) \
         FROM pg_logical_slot_peek_binary_changes({slot}, '{until}', NULL, \
              'proto_version', '1', 'publication_names', {publication}) \
         WHERE substr(data, 1, 1) = 'C' AND lsn BETWEEN '{from}' AND '{until}'"
    );

    // The output plugin keeps its caches for as long as its session lasts.
    let row = database.connect().await?.row("the slot can't be replayed", &query).await?;
    let value = |index| row.as_ref()?.get(index);

    Ok(Replay {
        first: value(0).and_then(|end| end.parse().ok()).map(Lsn),
        latest_micros: value(1).and_then(|micros| micros.parse::<i64>().ok()?.checked_add(PG_EPOCH_MICROS)),
    })
}

async fn read_startup(sql: &Sql, slot: Option<&SlotState>) -> Result<Startup> {
    // A checkpoint shows where the WAL has ended only if the server is known not to have recovered.
    let Some([end_of_recovery, _]) = optional_values(sql, "SELECT pg_last_wal_replay_lsn(), NULL").await? else {
        return Ok(Startup::default());
    };

    // A running server logs its transactions between the start of a checkpoint and its record.
    let query = "SELECT checkpoint_lsn, redo_lsn = checkpoint_lsn FROM pg_control_checkpoint()";
    let [checkpoint, is_from_shutdown] = optional_values(sql, query).await?.unwrap_or_default();

    Ok(Startup {
        end_of_recovery: end_of_recovery.and_then(|lsn| lsn.parse().ok()),
        checkpoint: checkpoint.and_then(|lsn| lsn.parse().ok()),
        is_shutdown_checkpoint: is_from_shutdown.as_deref() == Some("t"),
        confirmed: slot.and_then(|slot| slot.confirmed),
    })
}

/// The two values of a query about the server's start. `None` if the server rejects it, as some managed ones do.
async fn optional_values(sql: &Sql, query: &str) -> Result<Option<[Option<String>; 2]>> {
    match sql.row("the server's start can't be read", query).await {
        Ok(row) => Ok(Some([0, 1].map(|index| row.as_ref()?.get(index).map(str::to_owned)))),
        Err(error @ Error::Server { .. }) if error.kind() != ErrorKind::Retriable => Ok(None),
        Err(error) => Err(error),
    }
}
