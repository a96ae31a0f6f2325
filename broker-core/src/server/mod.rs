//! The broker on the network: listeners, connections, and the limits that keep strangers from harming it (invariant 9).

mod budget;
mod connection;
mod frame_reader;
mod listener;
mod lobby;
mod output;
mod pending;
#[cfg(test)]
mod sasl_tests;
mod session;
mod stream;
mod tls;

pub(crate) use listener::{BindError, BoundListener};
pub use listener::{Server, bind};
pub(crate) use lobby::serve_lobby;
