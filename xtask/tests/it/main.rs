//! Checks of the workspace as Cargo resolves it.

mod features;
