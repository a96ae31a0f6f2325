//! Integration tests of the streams library, in one executable.

mod application;
mod driver;
mod examples;
mod golden;
