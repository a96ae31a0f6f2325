//! The names of new files. Each records its table and the time of its creation, so that orphans can be recognized. Pure.

use uuid::Uuid;

const INFIX: &str = "-levada-";
const DAY_MS: i64 = 86_400_000;
/// A file that is older than this is never added to a table.
pub(crate) const MAX_COMMIT_AGE_MS: i64 = DAY_MS;
/// A file that is older than this and in no snapshot is an orphan. The two days between these limits allow for commits
/// in flight and for clocks that differ.
pub(crate) const MIN_ORPHAN_AGE_MS: i64 = 3 * DAY_MS;

/// Tables can share a directory, so the marker has the start of the table's UUID.
fn marker(table_uuid: &str) -> String {
    let table: String = table_uuid.chars().filter(char::is_ascii_hexdigit).take(12).collect();
    format!("{INFIX}{}-", table.to_ascii_lowercase())
}

/// A unique name without an extension. It begins with its random part, which spreads the keys of an object store.
pub(crate) fn new(table_uuid: &str, now_ms: i64) -> String {
    format!("{}{}{now_ms}", Uuid::new_v4().simple(), marker(table_uuid))
}

/// Whether a location ends with a name from [`new`].
pub(crate) fn is_unique(location: &str) -> bool {
    of(location).contains(INFIX)
}

/// The last segment of a location.
pub(crate) fn of(location: &str) -> &str {
    location.rsplit('/').next().unwrap_or(location)
}

/// When a file was begun, if this crate created it for this table.
pub(crate) fn created_ms(location: &str, table_uuid: &str) -> Option<i64> {
    // Hadoop's checksum files are hidden, and named after the files that they belong to.
    let name = Some(of(location)).filter(|name| !name.starts_with('.'))?;
    let (_, rest) = name.split_once(&marker(table_uuid))?;
    rest.split(['-', '.']).next()?.parse().ok()
}
