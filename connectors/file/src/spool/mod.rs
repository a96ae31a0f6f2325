//! Files that are dropped into a directory, each read once as a whole and then moved away: SpoolDir's connectors.
//!
//! `directory` finds files and moves them, `reader` opens one in its format, and `task` drives both. `schema`,
//! `convert` and `dates` turn strings into typed values.

mod config;
mod connector;
mod convert;
mod dates;
mod directory;
mod excel;
mod headers;
mod input;
mod item;
mod json;
mod preview;
mod reader;
mod schema;
mod table;
mod task;

pub use connector::SpoolDir;
