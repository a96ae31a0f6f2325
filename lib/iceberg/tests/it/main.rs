//! The table format, on local files through the Hadoop catalog.

mod commits;
mod files;
mod fixture;
mod foreign_files;
mod maintenance;
mod metadata;
mod version_3;
