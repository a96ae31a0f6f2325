//! Serves the tables of the Iceberg sinks to the node's catalog, on any worker (invariant 24).
//!
//! # One case
//! A reader loads `public.orders` from the warehouse `current`.
//!
//! 1. The sink's task has ended a round at a cut, and has reported the moment.
//! 2. On the source's owner, `repair/publisher.rs` has judged that moment. No table has held it back, so the publisher has
//!    stored it in [`status_records`], with the tables that fail at it and those that have been whole.
//! 3. [`listing`] derives the names from those status records, and [`selection`] the times at which the table is served.
//! 4. [`requests`] finds the response in its [`cache`], or else asks the sink's `Warehouse` for it.
//! 5. If the sink's own catalog does not expose its metadata files, [`earlier`] names substitutes for DuckDB.
//!
//! # Invariant 24
//! The Iceberg catalog serves all tables of a source at one moment. A table that cannot show that moment fails to load.
//!
//! - The catalog waits for such a table, or advances without it (`daemon/reconciler/src/completeness/moment/hold.rs`). A table
//!   in its first read is not listed, and a new column is left out until it has its values.
//! - A moment takes effect only after every node serves it, so a transaction that reads as of its start sees one commit
//!   (`repair/publisher.rs`). It fails for a table that was not served then (`selection.rs`).
//! - The sink keeps the snapshots and the metadata files of a served moment (`connectors/iceberg/src/moments.rs`).
//! - The catalog writes nothing, and hands out no credential (`connectors/iceberg/src/warehouse/served.rs`).
//!
//! *Exceptions:* the warehouse `SINK@stale`, values that are read from the live table, MySQL's unlogged cascades, records that a
//! user lets the sink skip, a reader whose clock is ahead, a publisher that stalls for 10 s, and those in
//! `docs/reference/iceberg-catalog.md`.

mod cache;
mod earlier;
mod error;
mod listing;
mod requests;
mod selection;
mod status_records;

pub use earlier::Wanted;
pub use error::CatalogError;
pub use levada_table_sync::target::warehouse::OpenWarehouse;
pub use listing::Listing;
pub use requests::Catalogs;
pub use selection::Reading;
pub use status_records::is_iceberg_sink;
pub(crate) use status_records::{listed_tables, output, served_moments, whole_topics};
