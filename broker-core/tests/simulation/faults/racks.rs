//! Six nodes on three racks. A whole rack loses power, and a consumer reads from followers throughout.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use levada_env::Rng;
use levada_env::time::{Duration, sleep, timeout};
use parking_lot::Mutex;

use crate::audit::Reader;
use crate::machine::Machine;
use crate::router::{Router, Target};
use crate::schedule::Schedule;
use crate::tiered;
use crate::workload::{JOURNAL, Ledger};
use crate::world::World;

/// Seeds from this one on run with racks.
pub(crate) const FIRST_SEED: u64 = 1 << 32;

/// Seeds from this one on run with racks and tiered topics.
pub(crate) const FIRST_TIERED_SEED: u64 = tiered::FIRST_SEED + FIRST_SEED;

const RACKS: [&str; 6] = ["a", "a", "b", "b", "c", "c"];

/// Loses a random rack, and then carries out the first episode of the schedule.
pub(super) fn simulate(schedule: &Schedule) {
    let mut world = World::new(schedule.seed, RACKS.len() as i32);
    for (machine, rack) in world.machines.values_mut().zip(RACKS) {
        machine.rack = Some(rack);
    }
    if schedule.seed >= FIRST_TIERED_SEED {
        world.add_bucket();
    }
    world.form_cluster("86400000");
    let consumed = Arc::new(AtomicUsize::new(0));
    world.clients.spawn(consume_from_any_replica(world.router(), world.ledger.clone(), consumed.clone()));
    world.run_until("nothing depends on one rack", survives_any_rack);
    world.expect_service();

    let lost = RACKS[world.rng.below(RACKS.len() as u64) as usize];
    tracing::info!("==== rack {lost} loses power");
    world.under_load(|world| {
        world.machines.values_mut().filter(|machine| machine.rack == Some(lost)).for_each(Machine::power_off);
    });
    world.expect_service();
    world.heal();
    world.audit();

    tracing::info!("==== {:?}", schedule.episodes[0]);
    world.expect_service();
    world.disturb_bucket();
    world.inject(schedule.episodes[0]);
    world.heal_bucket();
    world.heal();
    world.audit();
    world.run_until("nothing depends on one rack again", survives_any_rack);
    let transactions = world.ledger.lock().committed.len();
    world.run_until("the replicas have served every transaction", |_| consumed.load(Ordering::Relaxed) == transactions);
    world.machines.values_mut().for_each(Machine::power_off);
    tracing::info!(transactions, "digest");
}

fn survives_any_rack(world: &World) -> bool {
    let risks = world.machines[&1].inspect(|broker| broker.metrics().cluster.rack_risks).unwrap_or_default();
    risks.len() == 3 && risks.iter().all(|risk| !risk.stops_quorum && risk.partitions() == 0)
}

/// Follows [`JOURNAL`], with each fetch at another node. No replica may skip, repeat or expose anything.
async fn consume_from_any_replica(mut router: Router, ledger: Arc<Mutex<Ledger>>, consumed: Arc<AtomicUsize>) {
    let mut journal = Reader::new(JOURNAL, 0);
    loop {
        sleep(Duration::from_millis(100)).await;
        let node = Target::Node(1 + router.rng.below(RACKS.len() as u64) as i32);
        let Ok(records) = timeout(Duration::from_millis(90), journal.poll(&mut router, node)).await else { continue };
        for record in records.unwrap_or_else(|error| panic!("invariant 1 at {node:?}: {error}")) {
            let next = ledger.lock().committed.get(consumed.fetch_add(1, Ordering::Relaxed)).copied();
            assert_eq!(record.value, next, "invariant 6 at {node:?}: not the next committed transaction");
        }
    }
}
