//! Tests of the reconciler.

mod change_log;
mod decisions;
mod mirror;
mod plain;
mod simulation;
mod status;
mod world;
