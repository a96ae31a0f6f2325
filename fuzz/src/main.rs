//! One libFuzzer binary for all targets. `FUZZ_TARGET` selects one, and its seeds are written to `FUZZ_CORPUS`. Without a
//! target the binary lists them.

#![no_main]

#[cfg(feature = "all-targets")]
mod binary;
#[cfg(feature = "all-targets")]
mod formats;
#[cfg(feature = "all-targets")]
mod java;
mod plugins;

use std::{env, fs, path::Path, process, sync::LazyLock};

/// A parser under test.
struct Target {
    name: &'static str,
    /// Valid inputs to start from.
    seeds: fn() -> Vec<Vec<u8>>,
    /// Panics if the input shows a defect.
    run: fn(&[u8]),
}

#[cfg(not(feature = "all-targets"))]
const TARGETS: &[Target] = &[plugins::BATCH, plugins::POLLS];

#[cfg(feature = "all-targets")]
const TARGETS: &[Target] = &[
    binary::KAFKA_FRAME,
    binary::RECORD_BATCH,
    formats::AVRO_DATA,
    formats::AVRO_BLOCKS,
    formats::AVRO_SCHEMA,
    formats::JSON,
    formats::CSV,
    binary::PGOUTPUT,
    binary::BINLOG,
    plugins::BATCH,
    plugins::POLLS,
    binary::JKS,
    java::REGEX,
    java::DATE,
];

static SELECTED: LazyLock<&Target> = LazyLock::new(|| {
    let name = env::var("FUZZ_TARGET").ok();
    TARGETS.iter().find(|target| Some(target.name) == name.as_deref()).unwrap_or_else(|| {
        TARGETS.iter().for_each(|target| println!("{}", target.name));
        process::exit(i32::from(name.is_some()))
    })
});

fn write_seeds() {
    let seeds = (SELECTED.seeds)();
    let Some(corpus) = env::var_os("FUZZ_CORPUS") else { return };
    for (number, seed) in seeds.iter().enumerate() {
        fs::write(Path::new(&corpus).join(format!("seed-{number}")), seed).expect("the corpus is writable");
    }
}

#[cfg(feature = "all-targets")]
fn seeds_of(seeds: &[impl AsRef<[u8]>]) -> Vec<Vec<u8>> {
    seeds.iter().map(|seed| seed.as_ref().to_vec()).collect()
}

libfuzzer_sys::fuzz_target!(init: write_seeds(), |input: &[u8]| (SELECTED.run)(input));
