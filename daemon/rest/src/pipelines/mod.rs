//! The routes of pipelines, mirrors and leftovers, and the implementations of the interfaces that `levada-pipelines` needs.

mod control;
pub(crate) mod leftovers;
mod log_admin;
pub(crate) mod mirrors;
pub(crate) mod routes;

pub use control::own_context;
pub(crate) use control::{OwnRoutes, RoutedControl};
