//! Loads connector definitions from files and directories: JSON, YAML, or the properties of Connect's standalone worker.

mod definition;
mod parse;
#[cfg(test)]
mod tests;
mod walk;
mod yaml;

pub(crate) use definition::{Definition, LoadError, parse_state, state_name};
pub(crate) use walk::{EmptyFiles, load, load_one};
