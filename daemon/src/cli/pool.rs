//! Sizes and installs the node's pool for pure jobs.

use crate::config::{Settings, keys};
use levada_env::Env;
use levada_pool::Pool;
use std::time::Duration;

/// The threads of one pipeline keep fewer cores busy, so a pool would only add handovers there.
const MIN_CORES: usize = 4;
/// For tests: each pooled job is delayed by a random time up to this many milliseconds.
const DELAY_VARIABLE: &str = "LEVADA_TEST_POOL_DELAY_MS";

/// Installs the pool of a process that may use this many `cores`.
pub(super) fn install(env: &Env, settings: &Settings, cores: usize) {
    let size = match settings.get(keys::node::POOL_THREADS) {
        Some(configured) => configured as usize,
        None if cores < MIN_CORES => 0,
        None => cores,
    };
    let mut pool = Pool::new(size);

    if let Some(max_ms) = levada_env::process::variable(DELAY_VARIABLE).and_then(|text| text.parse().ok()) {
        let rng = env.rng.clone();
        pool = pool.with_delay(move || Duration::from_millis(rng.below(max_ms)));
    }
    pool.install();
}
