//! The query source against real servers.

mod checks;
mod faults;
mod health;
mod idle;
mod large;
mod modes;
mod names;
mod preview;
mod queries;
mod recreated;
mod type_table;
mod world;
mod zones;
