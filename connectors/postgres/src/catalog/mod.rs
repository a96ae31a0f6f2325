//! Catalog queries for tables, types, keys, slots and publications.

mod bounds;
mod children;
mod datatypes;
mod declared;
mod files;
mod filter_parts;
mod generated;
mod holder;
mod identification;
mod identities;
mod indexes;
mod listing;
mod names;
mod publication;
mod restore;
mod revision;
mod slot;
mod tables;
mod unwritable;

pub(crate) use crate::quoting::TableId;
pub(crate) use children::{Child, children};
pub(crate) use datatypes::{load_labels, load_types};
pub(crate) use declared::{DECLARED_TYPE, default_collation, money_scale, partition_key};
pub(crate) use files::{Horizon, probe_files};
pub(crate) use filter_parts::{FilterPart, filter_parts};
pub(crate) use generated::{ExpressionId, Generation, expression};
pub(crate) use holder::Holder;
pub(crate) use identification::{Identification, identifications};
pub(crate) use identities::{
    TableIdentity, empty_relations, filled_columns, identities, identities_of, recreated, seen_position,
    server_time_ms, written_tables,
};
pub(crate) use listing::{ENTRIES, Entry, Listing, RESTRICTION_MARK, RESTRICTS, is_restricted};
pub(crate) use names::{all_names, observe_names};
pub(crate) use publication::{OWN_MARK, Publication, PublicationState, row_filters, shown};
pub(crate) use restore::{RestoreSigns, ToolSession};
pub(crate) use revision::{Revision, Revisions, revision_lifetime};
pub(crate) use slot::{FAILOVER_VERSION, Slot, SlotState, server_version};
#[cfg(test)]
pub(crate) use tables::PublishedPart;
pub(crate) use tables::{
    CatalogColumn, EVENT_KEY, TableInfo, above, all_tables, owners, table_definitions, table_info, table_infos,
    tables_named, unlogged,
};
pub(crate) use unwritable::{Cause, Unwritable, publishing_stored, unwritable};

use crate::error::{Error, Result};
use tokio_postgres::SimpleQueryRow;

/// A column of a row that must not be null.
pub(crate) fn text(row: &SimpleQueryRow, index: usize) -> Result<&str> {
    row.try_get(index)
        .ok()
        .flatten()
        .ok_or_else(|| Error::Protocol("a row without a column that was asked for".to_owned()))
}

pub(crate) fn number<T: std::str::FromStr>(row: &SimpleQueryRow, index: usize) -> Result<T> {
    text(row, index)?.parse().map_err(|_| Error::Protocol("something other than a number".to_owned()))
}

fn optional(row: &SimpleQueryRow, index: usize) -> Option<&str> {
    row.try_get(index).ok().flatten()
}

/// Parses a JSON array of strings.
fn texts(json: Option<&str>) -> Vec<String> {
    json.and_then(|json| serde_json::from_str(json).ok()).unwrap_or_default()
}
