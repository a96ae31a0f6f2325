//! Rows of a worksheet in an xlsx file.
//!
//! `archive` bounds what the workbook expands to, `sheet` streams its cells, `title` and `columns` find the header and the
//! types, and `cell` converts values.
//! The library's cell reader borrows its workbook, so each open file has a thread that owns both.

mod archive;
mod cell;
mod columns;
mod headers;
mod reader;
mod sheet;
mod stream;
mod title;

pub(crate) use cell::Cell as SheetCell;
pub(crate) use reader::ExcelReader;
pub use sheet::SheetSettings;
pub(crate) use sheet::Uncalculated;
pub(crate) use stream::SheetStream;
