//! The catalogue of reports: the rules of each kind that this build can raise, looked up by its name.
//!
//! Each crate declares its kinds in a table, and the binary joins the tables. A plugin's own kinds are in none of them,
//! so the fields of their reports decide.

mod api_kinds;
mod lookup;

pub use lookup::{ends, install, is_notable, spec, tables};
