//! The key `preset`: the defaults that it adds to a configuration, and the configurations that cannot carry it.
//!
//! A stored configuration stays as it was written. Whatever uses one calls [`Presets::apply`] first.

mod checks;
mod defaults;
mod kind;
pub mod spellings;
#[cfg(test)]
mod tests;

pub use crate::kept_formats::KeptFormats;
pub(crate) use checks::{errors, warnings};
pub(crate) use defaults::{COMMIT_INTERVAL, is, is_mirror};
pub use defaults::{Effective, Presets, imports_files, supplied_keys};
pub use kind::PresetKind;
pub use spellings::present_key;
pub(crate) use spellings::{modernized, setting};
