//! Tests of the client, the binary log decoder and the types against real servers. Those on MySQL are ignored by default,
//! because it takes long to start.

mod access;
mod charsets;
mod events;
mod server;
mod values;
