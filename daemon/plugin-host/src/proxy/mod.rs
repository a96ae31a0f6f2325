//! The traits of `connector-api`, implemented by calls to a child.

mod connector;
mod create;
mod object;
mod sink;
mod source;
mod stage;

pub use stage::Stage;
