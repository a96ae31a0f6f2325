//! Builds the plugin library as an example for the tests, because `cargo test` builds examples but not a package's
//! `cdylib`.

#[path = "../src/lib.rs"]
mod library;
