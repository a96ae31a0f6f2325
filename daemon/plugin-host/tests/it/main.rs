//! Tests with real child processes.

mod acceptance;
mod calls;
mod children;
mod faults;
mod probe;
mod recorder;
