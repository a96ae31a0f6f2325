//! The part of a query that fails if a Parquet file of a table is known to be missing.
//!
//! Each file's footer names the file before it (`docs/adr/0025-file-targets.md`). That one is present if a file has its
//! first position in its link or its name, or if a user has merged its rows into a file that no link describes.

use crate::{
    LogFolder,
    sql::{literal, with_columns},
};
use levada_connector_api::inventory::LINK_KEY;
use levada_table_format::records::OUTDATED_KEY;

/// The name of the relation with what a query has found out about its folder.
pub(crate) const STATE: &str = "levada_folder";

/// The variable with which a user reads what remains of a table that no source can send again.
pub(crate) const ALLOWS_MISSING: &str = "levada_allow_missing_files";

/// The preset that has written a folder.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Preset {
    Changes,
    /// The same, for a query that needs the files which a truncation has superseded.
    PastChanges,
    Table,
}

impl Preset {
    fn remedy(self) -> String {
        match self {
            Self::Changes => "Put the files back, or write the table again with `levada resync`.".to_owned(),
            Self::PastChanges => format!(
                "Put the files back. To read only what follows the last truncation, run \
                 `SET VARIABLE {ALLOWS_MISSING} = true`."
            ),
            Self::Table => format!(
                "Put the files back, or rebuild the table. To read the remaining files, which may have outdated rows, \
                 run `SET VARIABLE {ALLOWS_MISSING} = true`."
            ),
        }
    }

    fn records(self, pattern: &str, file: &str) -> String {
        // With `union_by_name`, DuckDB lists all files before it looks at the rest of the query. `refill` relies on that.
        let records =
            format!("read_parquet({pattern}, filename = '{file}', union_by_name = true, hive_partitioning = false)");
        if self != Self::Table {
            return records;
        }

        // Files from before the preset lack its columns.
        with_columns(&records, &["__offset", "__op"].map(str::to_owned))
    }
}

/// The common tables `files`, with the positions in each file of `pattern` that has rows, the `footers` of all
/// files, and the `links` in those. `file` is a name that no column has.
pub(crate) fn listing(preset: Preset, pattern: &str, file: &str) -> String {
    let records = preset.records(pattern, file);

    format!(
        "files AS MATERIALIZED (
    SELECT {file} AS file_name, min(__offset) AS low, max(__offset) AS high, list(__offset) FILTER (__op::varchar = 't') AS truncations
    FROM {records} GROUP BY {file}),
  footers AS MATERIALIZED (FROM parquet_kv_metadata({pattern}) WHERE key IN ('{LINK_KEY}', '{OUTDATED_KEY}')),
  links AS MATERIALIZED (
    SELECT file_name, try_cast(string_split(value::varchar, ' ') AS bigint[]) AS link, coalesce(link[6], 0) AS part
    FROM footers WHERE key = '{LINK_KEY}')"
    )
}

/// The position of the last truncation in a [`listing`], or -1. Only those below `end` count, unless that is NULL.
pub(crate) fn last_truncation(end: &str) -> String {
    format!(
        "(SELECT coalesce(max(cut), -1) FROM (SELECT unnest(truncations) AS cut FROM files) WHERE (cut < {end}) IS NOT FALSE)"
    )
}

/// A relation with a `message` if the files of `pattern` lack one since their last truncation, or if the query
/// `outdating` has one.
pub(crate) fn missing_files(
    preset: Preset,
    pattern: &str,
    folder: LogFolder<'_>,
    file: &str,
    outdating: Option<&str>,
) -> String {
    // A pinned query needs the files that a later truncation has superseded.
    let end = folder.extent.end_position().map_or_else(|| "NULL".to_owned(), |end| end.to_string());
    let gaps = gaps(preset, pattern, folder, &last_truncation(&end));
    let outdating = outdating.map(|query| format!("\n  UNION ALL {query}")).unwrap_or_default();

    format!("(\n  WITH {}\n  {gaps}{outdating})", listing(preset, pattern, file))
}

/// The query for a `message` on each file after the position `truncation` that a [`listing`] lacks. No link names the
/// folder's last file, so that is expected too.
pub(crate) fn gaps(preset: Preset, pattern: &str, folder: LogFolder<'_>, truncation: &str) -> String {
    let LogFolder { last_file, label, .. } = folder;
    let subject = literal(&format!("{label} lacks rows: its file that begins at offset "));
    let remedy = literal(&format!(" was moved or deleted. {}", preset.remedy()));

    let named = start_in_name("file");
    let last = last_file.filter(|name| name.ends_with(".parquet")).map(|name| start_in_name(&literal(name)));
    let last =
        last.map(|start| format!("\n    UNION ALL SELECT {start} AS start, start + 1, NULL")).unwrap_or_default();

    format!(
        "SELECT {subject} || start || {remedy} AS message
  FROM (SELECT link[3] AS start, link[4] AS stop, part AS wanted FROM links{last})
  ANTI JOIN links ON start = link[1] AND (part = wanted) IS NOT FALSE
  ANTI JOIN (FROM glob({pattern}) LEFT JOIN links ON file = file_name)
    ON start = {named} AND (part = wanted) IS NOT FALSE
  ANTI JOIN (FROM files LEFT JOIN links USING (file_name) WHERE link IS NULL OR low < link[1] OR high > link[2])
    ON low < stop AND start <= high
  WHERE start >= 0 AND stop > {truncation}"
    )
}

/// The query that replaces [`missing_files`] in a folder without any file.
pub(crate) fn all_files_missing(preset: Preset, label: &str) -> String {
    let message =
        format!("{label} lacks rows: its folder has no files. {} Then run the script again.", preset.remedy());
    format!("SELECT {} AS message", literal(&message))
}

/// The query `rows`, which has this many `columns`, but failing with the message of [`missing_files`]. DuckDB would skip a
/// mere condition if the statistics of the remaining files show that none has a wanted row.
///
/// Below a materialized check, DuckDB 1.5 reads all columns. If the query `skips_unused_columns`, the check runs twice
/// instead, and each run must fail by itself. Both `rows` and `missing` may read the relation `state` as [`STATE`].
pub(crate) fn unless_missing(
    rows: &str,
    columns: usize,
    state: Option<&str>,
    missing: &str,
    skips_unused_columns: bool,
) -> String {
    let errors = vec!["error(message)"; columns].join(", ");
    let (evaluation, is_whole) = if skips_unused_columns {
        ("NOT MATERIALIZED", "(SELECT if(count(*) = 0, true, error(min(message))) FROM missing)")
    } else {
        ("MATERIALIZED", "NOT EXISTS (FROM missing)")
    };

    let state = state.map(|state| format!("{STATE} AS MATERIALIZED (FROM {state}),\n")).unwrap_or_default();
    format!(
        "WITH {state}missing AS {evaluation} (FROM {missing})
SELECT * FROM (
{rows})
WHERE {is_whole}
UNION ALL SELECT {errors} FROM missing WHERE error(message)"
    )
}

/// Like [`unless_missing`], for the `rows` of `preset=table`. Only their files know their columns.
pub(crate) fn keyed_unless_missing(rows: &str, missing: &str) -> String {
    format!(
        "WITH missing AS MATERIALIZED (FROM {missing} WHERE getvariable('{ALLOWS_MISSING}') IS NOT TRUE),
present AS NOT MATERIALIZED (
{rows})
SELECT * FROM present WHERE NOT EXISTS (FROM missing)
UNION ALL SELECT if(COLUMNS(blank.*) IS NULL, error(missing.message), NULL)
FROM missing LEFT JOIN (FROM present LIMIT 0) AS blank ON true WHERE error(missing.message)"
    )
}

fn start_in_name(name: &str) -> String {
    format!("try_cast(regexp_extract({name}, '([0-9]+)([.][a-z][a-z0-9]*)+$', 1) AS bigint)")
}
