//! The connectors against real HTTP servers on loopback, which each test starts for itself.

mod findings;
mod server;
mod sink;
mod source;
mod tls;
mod webhook;
