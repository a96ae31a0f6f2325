//! Tests with real child processes.

mod acceptance;
mod calls;
mod children;
mod faults;
#[path = "../host/probe.rs"]
mod probe;
mod recorder;
