//! Files that are dropped into a directory, each read once as a whole: SpoolDir's connectors and `DirectorySource`.
//!
//! `directory` finds files and moves them, `reading` reads one with `levada-connector-importer`, and `task` drives both.
//! `changes` handles the files that change after they were read, and `reports` those that cannot be imported.

mod changes;
mod config;
mod connector;
mod directory;
mod headers;
mod preview;
mod reading;
mod renames;
mod reports;
mod sample;
mod task;

pub use connector::SpoolDir;
