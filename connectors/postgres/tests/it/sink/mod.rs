//! The sink against real PostgreSQL servers.

mod altered;
mod bad_rows;
mod checks;
mod connection;
mod exactly_once;
mod first_load;
mod health;
mod large_values;
mod mirror;
mod modes;
mod names;
mod native_types;
mod preview;
mod round_trip;
mod tables;
mod world;
