//! Files that are dropped into a directory, each read once as a whole: SpoolDir's connectors and `DirectorySource`.
//!
//! `directory` finds files and moves them, `levada-connector-importer` reads one, and `task` drives both. `changes`
//! handles the files that change after they were read.

mod changes;
mod config;
mod connector;
mod directory;
mod headers;
mod preview;
mod renames;
mod sample;
mod task;

pub use connector::SpoolDir;
