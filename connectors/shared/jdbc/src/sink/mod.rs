//! The JDBC sink, for any database that provides a driver.
//!
//! [`event`] classifies a record, [`naming`] selects its table, and [`plan`] maps its fields to columns and evolves the table.
//! [`batch`] writes the records in transactions, together with the offsets of [`ledger`]. The task retries according to [`retry`].
//!
//! A driver implements one trait for each part that needs SQL:
//!
//! | Trait | Provides |
//! |---|---|
//! | [`database::Database`] | Connections and error classification |
//! | [`plan::Catalog`] | Table descriptions, DDL and value encoders |
//! | [`batch::WritePath`] | The statements of one transaction |
//! | [`ledger::OffsetStore`] | The statements on the offset table |
//! | [`mirror::Mirroring`] | The DDL of `preset=mirror` |
//! | [`declared::DeclaredTypes`] | The types of mirrored columns |
//! | [`check::Checks`] | Privilege checks for validation |
//! | [`preview::Preview`] | Example statements |
//! | [`verify::Verify`] | Reads for `levada verify` |
//!
//! Invariants: the offsets that `pre_commit` returns are committed (invariant 7); an invalid record affects no other record; with
//! `exactly.once.mode=transaction`, a record's rows and its offset are committed atomically; no transaction commits, and no record
//! is rejected, based on an outdated table description.

#![expect(async_fn_in_trait, reason = "the futures run on the task's own thread, so they need not be Send")]

pub mod batch;
mod catalog_check;
pub mod check;
mod claims;
pub mod columns;
mod config;
mod connector;
mod cut_rejections;
mod cuts;
pub mod database;
pub mod declared;
mod dialect;
pub mod encode;
pub mod event;
pub mod field_selection;
pub mod ledger;
pub mod mirror;
pub mod naming;
pub mod native;
mod order_sensitive;
mod origins;
pub mod plan;
mod plan_cache;
mod pool;
pub mod preview;
mod refills;
mod retired;
pub mod retirement;
pub mod retry;
mod rivals;
pub mod route;
mod session;
mod shared_tables;
mod slow_tables;
mod srid;
mod task;
mod time_counts;
mod typing;
mod unfilled;
pub mod verify;
mod watchdog;
mod written;

pub use config::{ColumnTypes, FieldFilter, InsertMode, MirrorSettings, PkMode, Settings};
pub(super) use connector::JdbcSink;
pub use connector::{EntryPoints, SinkDriver};
pub use dialect::{Dialect, KeyNames};
pub use rivals::rival_mirrors;
