//! The broker's network layer: listeners, connections, and the limits that protect it from untrusted clients (invariant
//! 9).

mod bootstrap_listener;
mod budget;
mod connection;
mod frame_reader;
mod listener;
mod output;
mod pending;
mod session;
mod stream;
#[cfg(test)]
mod tests;
mod tls;

pub(crate) use bootstrap_listener::serve_bootstrap_listener;
pub(crate) use listener::{BindError, BoundListener, Server, bind};
