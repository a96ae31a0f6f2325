//! The part of a query that returns a table's previous rows while a refill is being written (invariant 23).
//!
//! Until a refill ends, each file's link has the position at which it began as a seventh number. If the newest file has
//! one, the query stops there. The refill's last file has none, or is followed by a file without rows.
//!
//! That position is a truncation's, or that of an announcement which no file has. The query needs no row at it, and
//! ignores the truncations after it, so it treats both alike.
//!
//! Each part of a query lists the folder by itself, so the parts can see different files. The listing that decides is
//! taken first. Files appear in order, so all later listings have its newest file and every file before that one.
//!
//! An Iceberg history needs none of this, because its sink writes a refill to a branch.

use crate::{
    LogFolder,
    links::{Preset, STATE, gaps, last_truncation, listing},
    outdated::outdating_footer,
    sql::literal,
    table::{LogQuery, Rekeying},
};

/// The columns of [`Files::state`].
pub(crate) const STATE_COLUMNS: [&str; 3] = ["message", "refill", "end_position"];

/// The `start` of [`Files::state`] for a table's current rows.
pub(crate) const SINCE_TRUNCATION: &str = "(SELECT truncation FROM extent)";

/// The condition that a folder with this `state` has an unfinished refill.
pub(crate) fn is_unfinished(state: &str) -> String {
    format!("EXISTS (FROM {state} WHERE refill IS NOT NULL)")
}

/// The condition that the Iceberg table at `path` has a later snapshot than its current one.
pub(crate) fn is_staged(path: &str) -> String {
    let path = literal(path);
    format!(
        "(SELECT max(sequence_number) FROM iceberg_snapshots({path})) \
         > (SELECT max(manifest_sequence_number) FROM iceberg_metadata({path}))"
    )
}

/// The Parquet files of a change log.
#[derive(Clone, Copy)]
pub(crate) struct Files<'a> {
    pub pattern: &'a str,
    /// A name that no column has.
    pub file: &'a str,
}

impl Files<'_> {
    /// A relation with one row: the `message` if a file is missing or outdates the query of `table`, the position of an
    /// unfinished `refill`, and the `end_position` of the changes that count. The files after the position `start` are needed,
    /// which may read `extent`.
    pub(crate) fn state(self, folder: LogFolder<'_>, table: &LogQuery, preset: Preset, start: &str) -> String {
        let mut faults = gaps(preset, self.pattern, folder, start);
        faults.extend(outdating_footer(folder, table).map(|query| format!("\n  UNION ALL {query}")));

        self.with_extent(&format!(
            "SELECT refill, end_position, (SELECT min(message) FROM ({faults})) AS message FROM extent"
        ))
    }

    /// A relation with the `end_position`, and with the position of the last `truncation` that has taken effect, or -1.
    pub(crate) fn extent(self) -> String {
        self.with_extent("SELECT end_position, truncation FROM extent")
    }

    /// A relation with the position of an unfinished `refill`, if a column has several types in it and the previous rows.
    pub(crate) fn retyping_refill(self) -> String {
        self.with_extent(&format!(
            "SELECT refill FROM extent WHERE EXISTS (
    SELECT name FROM (
      SELECT file_name, name, list_sort(list(DISTINCT (type, converted_type, logical_type, scale)::varchar)) AS types
      FROM parquet_schema({}) SEMI JOIN (FROM files, extent WHERE high >= truncation) USING (file_name) GROUP BY ALL)
    GROUP BY name HAVING count(DISTINCT types) > 1)",
            self.pattern
        ))
    }

    /// The relation of `select`, which reads the common table `extent`.
    ///
    /// A file that a user has merged has no link that describes it, and so ends the wait if it has the newest row. The
    /// files of directories interleave, so the changes end after those of the newest file's predecessors too.
    fn with_extent(self, select: &str) -> String {
        let listing = listing(Preset::Changes, self.pattern, self.file);
        let truncation = last_truncation("refill");

        format!(
            "(
  WITH {listing},
  newest AS (
    SELECT max(high) AS high, arg_max_null(own, coalesce(own[1], high)) AS own FROM (
      SELECT high, if(link[1] <= low AND high <= link[2], link, NULL) AS own FROM files LEFT JOIN links USING (file_name))),
  extent AS MATERIALIZED (
    SELECT refill, coalesce(refill, greatest(high + 1, own[4])) AS end_position, {truncation} AS truncation FROM (
      SELECT *, if(EXISTS (FROM links WHERE link[2] < link[1] AND link[3] = own[1]), NULL, own[7]) AS refill FROM newest))
  {select})"
        )
    }
}

/// Those of the `changes` that count according to `state`, whose name is [`STATE`]. It comes first, and so is listed first.
pub(crate) fn whole_changes(state: &str, changes: &str) -> String {
    format!("(SELECT records.* FROM {state}, {changes} AS records WHERE records.__offset < {STATE}.end_position)")
}

/// A relation with a `message` if a refill `is_unfinished`, and the previous rows in `changes` are from before the table's
/// `rekeying`. The new key could merge them.
pub(crate) fn other_key(changes: &str, is_unfinished: &str, rekeying: Rekeying, label: &str) -> String {
    let message = literal(&format!(
        "{label} is being resynchronized, and its previous rows have another key. Query it again when that has ended."
    ));
    let (place, limit) = match rekeying {
        Rekeying::Offset(offset) => ("__offset", offset),
        Rekeying::Time(time_ms) => ("epoch_ms(__commit_time)", time_ms),
    };

    format!(
        "(SELECT {message} AS message FROM {changes}
  HAVING coalesce(arg_max({place}, __offset) FILTER (__op = 't'), min({place})) < {limit} AND {is_unfinished})"
    )
}

/// A relation with the `message` once the refill at the position `retyping` is no longer unfinished.
pub(crate) fn has_ended(state: &str, retyping: &str, message: &str) -> String {
    format!(
        "(SELECT {message} AS message FROM {state} WHERE {retyping} IS NOT NULL AND refill IS DISTINCT FROM {retyping})"
    )
}
