//! `preset=mirror` (ADR 17): the defaults that it adds to a configuration, and the configurations that cannot carry it.
//!
//! A stored configuration stays as it was written. Whatever uses one calls [`Presets::apply`] first.

mod checks;
mod defaults;
#[cfg(test)]
mod tests;

pub(crate) use checks::{errors, warnings};
pub use defaults::Presets;
pub(crate) use defaults::{COMMIT_INTERVAL, KEY, is, is_mirror};
