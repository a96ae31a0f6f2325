//! The library again, for the tests: Cargo builds a package's examples for them, but not its `cdylib`.

#[path = "../src/lib.rs"]
mod library;
