//! The polling source.

mod dialects;
mod errors;
mod pages;
mod secrets;
pub(crate) mod world;
