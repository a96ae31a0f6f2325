//! Marks the table of a source table that has no row yet. It is a stored format. Pure.
//!
//! Such a table is *provisional*: it loses nothing if its columns are replaced.

use levada_iceberg::TableMetadata;

/// The table property that marks it.
pub(crate) const MARK: &str = "levada.provisional";

/// Another writer, or an earlier release, leaves the mark when it commits.
pub(crate) fn is_provisional(metadata: &TableMetadata) -> bool {
    metadata.properties.contains_key(MARK) && metadata.snapshots.is_empty()
}
