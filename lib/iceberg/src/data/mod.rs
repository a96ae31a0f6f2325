//! Parquet data files and position delete files.

mod cell;
mod check;
mod columns;
mod cursor;
mod metrics;
mod projection;
mod reader;
mod writer;

pub use cell::Cell;
pub use check::check_row;
pub use reader::RowReader;
pub use writer::DataWriter;
