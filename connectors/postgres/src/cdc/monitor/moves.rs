//! Renews the stream after a partitioned table has moved into a schema of `FOR TABLES IN SCHEMA`.
//!
//! The server's session remembers that a partition is not published, and its root's move does not correct that. So it omits
//! all later changes. A session that begins after the move sends them, and a comparison finds those in between.

use crate::{
    catalog::TableId,
    cdc::{server::LogEnd, settings::Settings, shared::Shared},
    error::Result,
    net::Sql,
};

/// The moves that the present stream may not know.
#[derive(Debug, Default)]
pub(super) struct Moves {
    tables: Vec<TableId>,
    /// A position after all of them.
    until: u64,
}

impl Moves {
    /// Takes the tables that have `moved` since the last listing.
    pub(super) async fn observe(&mut self, sql: &Sql, moved: Vec<TableId>) -> Result<()> {
        if !moved.is_empty() {
            self.until = LogEnd::read(sql).await?.flush(sql).await?.0;
            self.tables.extend(moved);
        }
        Ok(())
    }

    /// Returns whether the stream has to be renewed now, and if so has the moved tables compared. A stream that began
    /// before a move could omit the same changes again.
    pub(super) fn conclude(&mut self, settings: &Settings, shared: &Shared) -> bool {
        if self.tables.is_empty() || shared.stored() < self.until {
            return false;
        }

        for table in self.tables.drain(..) {
            settings.table_changes.misrouted(&table);
        }
        true
    }
}
