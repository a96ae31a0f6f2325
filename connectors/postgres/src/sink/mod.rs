//! The sink: records into tables, under the keys of three JDBC sink connectors.
//!
//! A batch goes one way: [`event`] tells what a record asks for, [`plan`] which columns its fields go to, [`encode`] makes
//! the server's text of a value, [`steps`] and [`rows`] gather and reduce them per table, [`write`] sends them, in the one
//! transaction of [`transaction`].
//! Every value crosses as the text of its column's type, so that the server's own input functions decide what fits.
//!
//! Invariants: what `put` has taken is committed in the database (invariant 7); a bad record costs only itself; with
//! `exactly.once.mode=transaction` a record's rows and its offset are committed together or not at all; no
//! transaction commits, and no record is rejected, on an outdated description of its table ([`version`]).

pub(crate) mod check;
pub(crate) mod config;
mod culprit;
mod deferred;
mod encode;
mod failure;
mod fields;
pub(crate) mod offsets;
mod plan;
pub(crate) mod preview;
mod rows;
mod schema;
mod session;
mod steps;
pub(crate) mod task;
mod transaction;
mod write;

use levada_connector_kit::jdbc::sink::{claims, columns, event, field_selection, naming, native, typing};
