//! Sources and sinks against real PostgreSQL servers, which the tests start themselves.

mod alongside;
mod before_snapshot;
mod blocking;
mod capture;
mod conditions;
mod ddl;
mod doctor;
mod failover;
mod faults;
mod gaps;
mod health;
mod json;
mod large;
mod locked;
mod new_tables;
mod partitions;
mod postgis;
mod progress;
mod proxy;
mod publications;
mod query;
mod readme;
mod reselect;
mod restart;
mod security;
mod server;
mod signals;
mod sink;
mod snapshot;
#[cfg(target_os = "linux")]
mod threads;
mod values;
mod versions;
mod world;
