//! Generates the DuckDB queries that return a table's rows from a sink's files. Pure.

mod conversion;
mod folder;
mod links;
mod sql;
mod table;
mod unscanned;

pub use folder::LogFolder;
pub use table::LogQuery;

use sql::quoted;
use std::fmt;

/// The columns that a change log adds to every table.
const ADDED: [&str; 3] = ["__op", "__commit_time", "__offset"];

/// The formats that DuckDB reads without an extension.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileFormat {
    /// Parquet.
    Parquet,
    /// JSON Lines, compressed or not.
    Json,
}

impl FileFormat {
    fn reader(self) -> &'static str {
        match self {
            Self::Parquet => "read_parquet",
            Self::Json => "read_json",
        }
    }
}

/// How a folder stores its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FolderFormat {
    /// In files at any depth.
    Files(FileFormat),
    /// As an Iceberg table.
    Iceberg,
}

/// A query, with the statements that must run before it. It is displayed as all of them.
#[derive(Clone, Debug)]
pub struct Query {
    variables: Vec<String>,
    select: String,
    /// Whether it may fail on files that are written after its variables were set.
    pub has_fixed_files: bool,
}

impl Query {
    /// The statements that create it as a view.
    pub fn view(&self, name: &str) -> String {
        format!("{}CREATE OR REPLACE VIEW {} AS\n{};", self.variables.concat(), quoted(name), self.select)
    }
}

impl fmt::Display for Query {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}{};", self.variables.concat(), self.select)
    }
}
