//! Tests of the whole broker: over the in-process transport, over real sockets, and on a simulated machine that crashes.

mod admin;
mod all_versions;
mod allocations;
mod backpressure;
mod cluster;
mod cluster_faults;
mod configs;
mod fetch_sessions;
mod founding;
mod groups;
mod hostile_clients;
mod idempotence;
mod losses;
mod machines;
mod metadata_log;
mod produce_fetch;
mod producer;
mod quotas;
mod reader;
mod recovery;
mod restarts;
mod simulation;
mod socket;
mod support;
mod transactional_client;
mod waits;
