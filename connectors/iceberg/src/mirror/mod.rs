//! How a table follows its source with `preset=mirror` (ADR 17). `table::mirror` carries these decisions out.
//!
//! A record has the `shape` of the source table at its time. A `layout` binds the source's columns to field ids, and is
//! part of the `state` that the table stores. The [`crate::directory`] finds the table of a topic by that state.

mod layout;
mod shape;
mod state;

pub(crate) use layout::{Followed, Layout, Rules};
pub(crate) use shape::{Shape, Shapes, guessed_name, table_name};
pub(crate) use state::{Owner, Resyncing, State, Tracked};
