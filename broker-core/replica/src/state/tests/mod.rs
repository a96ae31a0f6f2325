//! Tests of the replica state machine.

mod examples;
mod histories;
