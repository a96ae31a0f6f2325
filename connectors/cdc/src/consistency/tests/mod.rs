//! Tests of whole transactions.

mod keys;
mod simulation;
