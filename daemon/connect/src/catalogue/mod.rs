//! The catalogue of reports: the rules of each kind that this build can raise, looked up by its name.
//!
//! Each crate declares its kinds in a table, and the binary joins the tables. A library can add its own when it is
//! scanned. For the kinds of other plugins, the fields of their reports decide.

mod api_kinds;
mod lookup;

pub use lookup::{add_from_library, ends, install, is_notable, spec, tables};
