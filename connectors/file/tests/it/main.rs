//! The file connectors on a real file system, driven step by step.

mod acceptance;
mod contents;
mod directory;
mod directory_types;
mod doubts;
mod errors;
mod import;
mod import_types;
mod known_target;
mod locales;
mod logrotate;
mod logs;
mod model;
mod moved_output;
mod refills;
mod renames;
mod rotation;
mod sink;
mod small_files;
mod source;
mod spool;
mod spool_formats;
mod versions;
mod world;
