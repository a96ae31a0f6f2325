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
mod title;

pub(super) use reader::ExcelReader;
pub(super) use sheet::SheetSettings;
