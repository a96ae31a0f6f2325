//! `levada`, the command.

use std::process::ExitCode;

const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), " (", env!("LEVADA_BUILT_FROM"), ")");

#[global_allocator]
static ALLOCATOR: levada_allocator::Allocator = levada_allocator::Allocator;

fn main() -> ExitCode {
    levada_allocator::install();
    levada_daemon::cli::main(std::env::args_os(), VERSION)
}
