//! Where a PostgreSQL target stores a cutover: in a constraint of the offset table, which rejects the connector's rows.
//!
//! Every transaction of a mirroring sink updates one of those rows. So the server itself fences a task that is frozen, that has
//! had its offsets reset, or that runs an earlier release. The constraint's comment has the details.

use super::Settings;
use crate::TableId;
use levada_connector_api::Result;
use levada_table_sync::cutover::Retirement;

/// The constraint that retires one sink.
#[derive(Debug)]
pub struct Fence {
    /// The offset table, quoted.
    pub table: String,
    /// The constraint's name, which needs no quotes.
    pub name: String,
}

fn name(connector: &str) -> String {
    format!("levada_cutover_{:016x}", const_fnv1a_hash::fnv1a_hash_str_64(connector))
}

impl Fence {
    /// Returns `None` if the sink has no offset table.
    pub fn new(settings: &Settings, connector: &str) -> Result<Option<Self>> {
        Ok(settings.offsets_table_name()?.map(|table| Self {
            table: TableId { schema: table.schema.unwrap_or_default(), name: table.name }.quoted(),
            name: name(connector),
        }))
    }

    /// A query that returns the comment if the constraint exists. It names no table, so that no key of the sink can hide it.
    pub fn query(connector: &str) -> String {
        format!("SELECT obj_description(oid, 'pg_constraint') FROM pg_constraint WHERE conname = '{}'", name(connector))
    }

    /// The retirement in a comment. The constraint also counts without one, as after a dump without comments.
    pub fn parse(comment: &str) -> Retirement {
        serde_json::from_str(comment).unwrap_or_default()
    }
}
