//! Judges an offset that a user has given a sink of a change log.

/// Whether a sink that continues at `offset` leaves out changes, if its target has all records below `written`.
///
/// One offset is no proof. It may be a transaction's marker, or the foreign record that a remedy has told the user to skip.
pub fn skips_changes(written: i64, offset: i64) -> bool {
    offset > written.saturating_add(1)
}
