//! The key with which a source's tables can be larger than the node's disk, and the reports that recommend it.

use crate::kinds::LARGER_THAN_DISK;
use levada_connector_api::{Config, Diagnostic, Remedy};

/// The source's key that lets a node delete the consumed records of its topics.
pub const KEY: &str = "topic.trim.consumed";

/// Whether a source has turned [`KEY`] on.
pub fn is_enabled(config: &Config) -> bool {
    config.get(KEY).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}

/// The command that turns [`KEY`] on.
pub fn remedy(source: &str) -> Remedy {
    Remedy::set("To let the node delete the records that all consumers have committed, run", source, &[(KEY, "true")])
}

/// The warning for a source whose first read may not fit on the disk.
pub fn warning(config: &Config, table_bytes: u64, free_bytes: u64) -> Option<Diagnostic> {
    let mode = config.get("snapshot.mode").map_or("", |mode| mode.trim());
    let only_streams = ["never", "no_data", "schema_only"].iter().any(|name| mode.eq_ignore_ascii_case(name));
    if table_bytes <= free_bytes || only_streams || is_enabled(config) {
        return None;
    }

    let text = format!(
        "the tables have about {} MB, but the node's disk has only {} MB free, so reading them may fill it",
        table_bytes / 1_000_000,
        free_bytes / 1_000_000
    );
    let source = config.get("name").map_or("SOURCE", String::as_str);
    Some(Diagnostic::note(text).with_kind(LARGER_THAN_DISK).with_key(KEY).with_remedy(remedy(source)))
}
