//! The machines, the clients' host and the network, which advance in lockstep.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use levada_broker::quorum::{MetadataImage, PartitionImage};
use levada_env::sim::SimNetwork;
use levada_env::time::Duration;
use levada_env::{Rng, SeededRng};
use parking_lot::Mutex;

use crate::logging;
use crate::machine::{Machine, Process};
use crate::monitor::Monitor;
use crate::router::{Directory, Router};
use crate::tiered::Bucket;
use crate::workload::Ledger;

/// Packets arrive between steps. A step is short after one has arrived, because a response is likely.
const BUSY_STEP: Duration = Duration::from_millis(2);
const IDLE_STEP: Duration = Duration::from_millis(10);

/// Time between two samples of the brokers' state.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);

/// The timeout for each expected step of the cluster, in simulated time.
const TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) struct World {
    pub rng: SeededRng,
    pub network: SimNetwork,
    pub machines: BTreeMap<i32, Machine>,
    pub ledger: Arc<Mutex<Ledger>>,
    pub clients: Process,
    pub now: Duration,
    /// Set if the topics are tiered.
    pub bucket: Option<Bucket>,
    directory: Arc<Mutex<Directory>>,
    monitor: Monitor,
    next_sample: Duration,
    next_step: Duration,
    addresses_used: u8,
}

impl World {
    /// Machines that are off and empty.
    pub(crate) fn new(seed: u64, nodes: i32) -> Self {
        let rng = SeededRng::new(!seed);
        let network = SimNetwork::new(rng.next_u64());
        let mut world = Self {
            clients: Process::new(network.power_on([10, 0, 1, 1].into()), Duration::ZERO),
            rng,
            network,
            machines: BTreeMap::new(),
            ledger: Arc::default(),
            now: Duration::ZERO,
            bucket: None,
            directory: Arc::default(),
            monitor: Monitor::default(),
            next_sample: Duration::ZERO,
            next_step: BUSY_STEP,
            addresses_used: 0,
        };
        for id in 1..=nodes {
            let machine = Machine::new(id, world.unused_address(), world.network.clone(), world.rng.next_u64());
            world.machines.insert(id, machine);
        }
        world
    }

    pub(crate) fn unused_address(&mut self) -> SocketAddr {
        self.addresses_used += 1;
        ([10, 0, 0, self.addresses_used], 9092).into()
    }

    pub(crate) fn node(&mut self, id: i32) -> &mut Machine {
        self.machines.get_mut(&id).unwrap()
    }

    pub(crate) fn ids(&self) -> Vec<i32> {
        self.machines.keys().copied().collect()
    }

    pub(crate) fn router(&self) -> Router {
        let mut router = Router::new(self.directory.clone(), self.rng.next_u64());
        router.is_tiered = self.bucket.is_some();
        router
    }

    fn step(&mut self) {
        let (from, to) = (self.now, self.now + self.next_step);
        for machine in self.machines.values_mut() {
            machine.run(from, to);
        }
        logging::set_context(from, 0);
        self.clients.run(from, to);
        self.now = to;
        self.next_step = if self.network.advance(self.next_step) > 0 { BUSY_STEP } else { IDLE_STEP };
        if self.now >= self.next_sample {
            self.next_sample = self.now + SAMPLE_INTERVAL;
            *self.directory.lock() = self.images().collect();
            for machine in self.machines.values() {
                machine.inspect(|broker| self.monitor.check(broker));
                if let Some(bucket) = &mut self.bucket {
                    machine.inspect(|broker| bucket.check(broker, &self.ledger.lock()));
                }
            }
        }
    }

    pub(crate) fn run_for(&mut self, duration: Duration) {
        let end = self.now + duration;
        while self.now < end {
            self.step();
        }
    }

    /// Runs for a random time below `limit_ms`.
    pub(crate) fn run_up_to(&mut self, limit_ms: u64) {
        self.run_for(Duration::from_millis(self.rng.below(limit_ms)));
    }

    pub(crate) fn run_until(&mut self, what: &str, is_so: impl Fn(&Self) -> bool) {
        let end = self.now + TIMEOUT;
        while !is_so(self) {
            assert!(self.now < end, "timed out waiting until {what}; {}", self.describe());
            self.step();
        }
    }

    /// Runs a task on the clients' host until it ends.
    pub(crate) fn complete(&mut self, what: &str, task: impl Future<Output = ()> + Send + 'static) {
        let task = self.clients.spawn(task);
        self.run_until(what, |_| task.is_finished());
    }

    fn images(&self) -> impl Iterator<Item = Arc<MetadataImage>> {
        self.machines.values().filter_map(|machine| machine.inspect(|broker| broker.image()))
    }

    /// The newest metadata that a ready broker has.
    pub(crate) fn image(&self) -> Arc<MetadataImage> {
        self.images().max_by_key(|image| image.offset).unwrap_or_default()
    }

    /// Whether all brokers are ready and have the same metadata, in which all replicas are in sync.
    pub(crate) fn is_healthy(&self) -> bool {
        let image = self.image();
        let is_current = |machine: &Machine| machine.inspect(|broker| broker.image().offset) == Some(image.offset);
        let is_in_sync = |partition: &PartitionImage| {
            partition.leader != -1 && partition.replicas.len() == 3 && partition.isr.len() == 3
        };
        self.machines.values().all(|machine| is_current(machine) && image.is_active(machine.id))
            && image.topics().all(|topic| topic.partitions.iter().all(is_in_sync))
    }

    fn describe(&self) -> String {
        let image = self.image();
        let node = |machine: &Machine| {
            let state = image.brokers.get(&machine.id).map(|broker| broker.state);
            let view = machine.inspect(|broker| (broker.image().offset, broker.metrics().cluster.is_active_controller));
            format!("node {}: {state:?}, (metadata offset, is controller) {view:?}", machine.id)
        };
        let topics = image.topics().map(|topic| format!("{}: {:?}", topic.name, topic.partitions));
        self.machines.values().map(node).chain(topics).collect::<Vec<_>>().join("; ")
    }
}
