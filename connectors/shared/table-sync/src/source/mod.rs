//! The source's side of a mirror: which table feeds which copy, and when a table is read.

mod copies;
mod copy_state;
mod layout;
mod migration;
mod numbering;
mod observation;
pub mod reader;
pub mod scheduler;
mod stored_copy;
mod successor;
mod table_copy;
pub mod table_pattern;
pub(crate) mod topics;
pub mod trimming;

pub use copies::{Copies, Resync};
pub use copy_state::Phase;
pub use layout::{Announced, Layout, LayoutColumn};
pub use migration::Migration;
pub use numbering::number_columns;
pub use observation::Observation;
pub use successor::{is_successor, mark_as_successor};
pub use table_copy::{ReadPoint, SeenTable, TableCopy};
