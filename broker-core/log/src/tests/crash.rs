//! Invariants 1, 4 and 5 under power loss. Seeded clients write to several partitions on a disk that loses unsynced
//! data, and the machine repeatedly loses power at a random moment. After each start, every acknowledged record must be
//! at its offset, in order.
//!
//! The same check fails when syncs are switched off, and the same seed gives the same trace.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use levada_env::sim::SimEnv;
use levada_env::time::{Duration, sleep, timeout};
use levada_env::{Disk as _, Rng as _, SeededRng};

use super::support::*;
use crate::*;
use levada_broker_config::AckDurability;

const PARTITIONS: i32 = 3;
const CLIENTS: i64 = 4;
const CRASHES: usize = 3;

/// The value of each acknowledged record, by partition and offset.
type Acked = BTreeMap<(i32, i64), Vec<u8>>;

/// The last acknowledged batches of each idempotent client, by partition and client: sequence, size, offset.
type Batches = BTreeMap<(i32, i64), Vec<(i32, usize, i64)>>;

#[derive(Default)]
struct Known {
    acked: Acked,
    batches: Batches,
}

impl Known {
    fn acknowledged(&mut self, id: i64, number: i32, sequence: i32, records: usize, base_offset: i64) {
        for i in 0..records {
            let value = format!("{id}/{}", sequence + i as i32).into_bytes();
            self.acked.insert((number, base_offset + i as i64), value);
        }
        self.batches.entry((number, id)).or_default().push((sequence, records, base_offset));
    }
}

fn config() -> LogConfig {
    LogConfig { segment_bytes: 1500, index_interval_bytes: 200, retention_ms: -1, ..LogConfig::default() }
}

fn topic(number: i32) -> TopicPartition {
    TopicPartition::new("crash", number)
}

/// Opens the logs. The seed sets `syncfs_min_files` to 0, which disables `syncfs`, or to 1, 2 or 3.
async fn start(sim: &SimEnv, seed: u64) -> Result<(Arc<LogManager>, Vec<PartitionLog>), String> {
    let options = LogManagerOptions { syncfs_min_files: (seed % 4) as usize, ..options() };
    let manager = LogManager::open(sim.env(), options).await.map_err(|error| format!("open: {error}"))?;
    if let Some(loss) = manager.losses().first() {
        return Err(format!("a loss is reported where a crash took only what it may: {loss:?}"));
    }
    let mut logs = Vec::new();
    for number in 0..PARTITIONS {
        let log = manager.create(topic(number), None, config()).await.map_err(|error| format!("create: {error}"))?;
        log.update_config(config());
        logs.push(log);
    }
    Ok((manager, logs))
}

/// Appends batch after batch to random partitions and notes what is acknowledged, until the machine stops.
async fn client(id: i64, epoch: i16, rng: Rc<SeededRng>, logs: Vec<PartitionLog>, known: Rc<RefCell<Known>>) {
    let mut sequences = [0i32; PARTITIONS as usize];
    loop {
        let number = rng.below(PARTITIONS as u64) as i32;
        let log = &logs[number as usize];
        let (records, sequence) = (1 + rng.below(6) as usize, sequences[number as usize]);
        let Ok(info) = append(log, idempotent(id, epoch, sequence, records)).await else { return };
        assert!(!info.duplicate);
        sequences[number as usize] += records as i32;
        if log.wait_durable(info.last_offset + 1).await.is_err() {
            return;
        }
        known.borrow_mut().acknowledged(id, number, sequence, records, info.base_offset);
        if rng.below(4) == 0 {
            sleep(Duration::from_micros(rng.below(30_000))).await;
        }
    }
}

/// Checks the logs against the known records. Additional records become known, since consumers may have read them.
async fn verify(logs: &[PartitionLog], known: &mut Known) -> Result<(), String> {
    for (number, log) in (0..).zip(logs) {
        let end = log.log_end_offset();
        let found = try_values_from(log, 0).await.map_err(|error| format!("partition {number}: {error}"))?;
        if found.iter().map(|(offset, _)| *offset).ne(0..end) {
            let offsets: Vec<i64> = found.iter().map(|(offset, _)| *offset).collect();
            return Err(format!("partition {number} is not dense up to {end}: {offsets:?}"));
        }
        for ((_, offset), value) in known.acked.range((number, 0)..(number + 1, 0)) {
            match found.get(*offset as usize) {
                Some((_, have)) if have == value => {}
                Some((_, have)) => return Err(format!("{number}/{offset}: {value:?} became {have:?}")),
                None => return Err(format!("{number}/{offset} was acknowledged and is lost, the log ends at {end}")),
            }
        }
        known.acked.extend(found.into_iter().map(|(offset, value)| ((number, offset), value)));
    }
    Ok(())
}

/// Checks that each client's newest acknowledged batches are still recognized as duplicates (invariant 5).
async fn verify_duplicates(logs: &[PartitionLog], known: &Known, epoch: i16) -> Result<(), String> {
    for ((number, id), batches) in &known.batches {
        let newest = &batches[batches.len().saturating_sub(2)..];
        for (sequence, records, offset) in newest {
            let result = append(&logs[*number as usize], idempotent(*id, epoch, *sequence, *records)).await;
            match result {
                Ok(info) if info.duplicate && info.base_offset == *offset => {}
                result => return Err(format!("batch {sequence} of {id} at {number}/{offset} repeated: {result:?}")),
            }
        }
    }
    Ok(())
}

/// The result of one schedule: the digest of its trace, and the number of `syncfs` calls.
type Ran = ((u64, u64), u64);

async fn run(seed: u64, ignore_syncs: bool) -> Result<Ran, String> {
    let mut sim = SimEnv::new(seed);
    let mut together = 0;
    sim.disk.faults(|faults| (faults.ignore_syncs, faults.short_writes) = (ignore_syncs, seed.is_multiple_of(3)));
    let rng = Rc::new(SeededRng::new(seed ^ 0x5eed));
    let known = Rc::new(RefCell::new(Known::default()));
    for round in 0..CRASHES {
        let (manager, logs) = start(&sim, seed).await?;
        let mut before = known.take();
        verify(&logs, &mut before).await?;
        if round > 0 {
            verify_duplicates(&logs, &before, round as i16 - 1).await?;
        }
        before.batches.clear();
        known.replace(before);
        manager.start_background();
        let tasks = tokio::task::LocalSet::new();
        for id in 0..CLIENTS {
            tasks.spawn_local(client(id, round as i16, rng.clone(), logs.clone(), known.clone()));
        }
        let work = async {
            loop {
                sleep(Duration::from_micros(rng.below(200_000))).await;
                manager.checkpoint().await;
            }
        };
        let _ = timeout(Duration::from_micros(rng.below(250_000)), tasks.run_until(work)).await;
        if rng.below(5) == 0 {
            drop(tasks);
            manager.shutdown().await;
        }
        together += logs[0].log_dir().sync_counts().together;
        sim = sim.crash();
    }
    let (_manager, logs) = start(&sim, seed).await?;
    let mut known = known.take();
    verify(&logs, &mut known).await?;
    verify_duplicates(&logs, &known, CRASHES as i16 - 1).await?;
    Ok((sim.disk.trace_digest(), together))
}

fn run_seed(seed: u64, ignore_syncs: bool) -> Result<Ran, String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    runtime.block_on(run(seed, ignore_syncs))
}

fn check_seeds(seeds: std::ops::Range<u64>) {
    let mut together = 0;
    for seed in seeds {
        match run_seed(seed, false) {
            Ok((_, times)) => together += times,
            Err(violation) => panic!("seed {seed}: {violation}"),
        }
    }
    assert!(together > 100, "the whole file system was synced {together} times only");
}

#[test]
fn no_acknowledged_record_is_lost_in_200_power_loss_schedules() {
    check_seeds(0..200);
}

#[test]
#[ignore = "long: run with --ignored"]
fn no_acknowledged_record_is_lost_in_5000_power_loss_schedules() {
    check_seeds(200..5200);
}

#[test]
fn the_check_notices_when_syncs_do_nothing() {
    let noticed = (0..20).filter(|seed| run_seed(*seed, true).is_err()).count();
    assert!(noticed >= 15, "only {noticed} of 20 schedules showed the loss");
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    for seed in [1, 2, 3] {
        assert_eq!(run_seed(seed, false), run_seed(seed, false));
    }
    assert_ne!(run_seed(1, false), run_seed(2, false));
}

/// Page-cache topics may lose acknowledged records at a power loss, but the rest stay in order, contiguous and
/// well-formed.
#[tokio::test(start_paused = true)]
async fn page_cache_topics_lose_only_their_tail() {
    let mut lost = 0;
    for seed in 0..30 {
        let page_cache = LogConfig { ack_durability: AckDurability::PageCache, ..config() };
        let (sim, manager, log) = sim(seed, page_cache).await;
        for i in 0..40 {
            append(&log, idempotent(1, 0, i, 1)).await.unwrap();
        }
        log.wait_durable(40).await.unwrap();
        let sim = sim.crash();
        drop(manager);
        let manager = open(&sim.env()).await;
        // The directory itself may be lost. The replica layer would recreate it.
        let log = manager.create(partition(), None, config()).await.unwrap();
        let found = values_from(&log, 0).await;
        let expected: Vec<_> = (0..log.log_end_offset()).map(|i| (i, format!("1/{i}").into_bytes())).collect();
        assert_eq!(found, expected);
        lost += usize::from(found.len() < 40);
        assert!(sim.disk.exists(std::path::Path::new(DIR)));
    }
    assert!(lost > 3, "the simulated disk must lose something");
}
