//! Unifies Cargo features across development builds.
//!
//! Cargo resolves features for the selected packages only, so `--package A` and `--package B` would each compile their own variant
//! of a shared dependency. `scripts/cargo-dev.sh` also selects this crate, whose manifest enables every feature that the workspace
//! uses. No crate depends on it, so it affects neither release builds nor the users of the public crates.
//!
//! `xtask/tests/it/features.rs` fails when the manifest lacks a feature.
