//! Tests of the whole connector, on a Hadoop catalog in a temporary directory.

mod announcements;
mod changes;
mod configuration;
mod current;
mod deleted_rows;
mod exactly_once;
mod faults;
mod fillers;
mod fixture;
mod history;
mod isolation;
mod mirror;
mod model;
mod moments;
mod refills;
mod renames;
mod replaced_columns;
mod requests;
mod resends;
mod schemas;
mod stored_offsets;
