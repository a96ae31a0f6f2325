//! The child's side for libraries and built-in connectors: runs the node's requests against the traits of `connector-api`.

mod context;
mod dispatch;
mod log;
mod objects;
mod plugins;

pub use dispatch::serve;
pub use plugins::{NewConnector, Plugins};
