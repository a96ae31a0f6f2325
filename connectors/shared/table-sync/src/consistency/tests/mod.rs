//! Tests of whole transactions.

mod cuts;
mod keys;
mod simulation;
