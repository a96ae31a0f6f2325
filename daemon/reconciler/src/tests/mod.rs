//! Tests of the reconciler.

mod application;
mod change_log;
mod decisions;
mod empty_tables;
mod kept_topics;
mod mirror;
mod new_target;
mod plain;
mod planner;
mod renames;
mod simulation;
mod status;
mod world;
