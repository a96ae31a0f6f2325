//! One instance of an application: starts and stops its threads.

use super::{
    IncompleteInput, StreamsConfig, StreamsError,
    assign::TaskId,
    completeness::Completeness,
    declaration,
    global::{GlobalTables, run as run_global},
    metadata::Metadata,
    metrics::Metrics,
    output_reset,
    plan::Plan,
    query::Query,
    standby::{self, Standbys},
    thread::StreamThread,
    topics::{ChangelogTopics, await_inputs, prepare, resolve_patterns},
    unread, upgrade,
    watermark::{Snapshots, WatermarkPlan, start_monitor},
};
use crate::{
    store::{DiskStores, StateStore},
    task::panic_text,
    topology::Topology,
};
use levada_client::{Admin, ClientError, ClientSecurity, Cluster, Producer, ProducerOptions, TcpOptions, Transport};
use levada_env::{Env, signal::StopSignal, thread};
use parking_lot::{Mutex, RwLock};
use std::{collections::BTreeMap, sync::Arc, thread::JoinHandle};
use tokio::sync::{mpsc, watch};

/// The state of an instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// Its threads wait for tasks, or restore their state.
    Rebalancing,
    /// Records are processed. [`KafkaStreams::incomplete_inputs`] reports whether any were missed.
    Running,
    /// It has been closed.
    NotRunning,
    /// A thread has failed, and all have stopped.
    Error,
}

/// The state that the threads of an instance share.
pub(super) struct InstanceState {
    pub topology: Arc<Topology>,
    pub config: StreamsConfig,
    pub plan: Plan,
    pub watermarks: WatermarkPlan,
    pub snapshots: Snapshots,
    pub changelog_topics: ChangelogTopics,
    pub cluster: Cluster,
    pub admin: Admin,
    pub disk: Option<DiskStores>,
    /// Stores of global tables, by store.
    pub globals: Vec<Option<Arc<RwLock<StateStore>>>>,
    pub stopped: watch::Sender<bool>,
    pub metrics: Metrics,
    pub completeness: Completeness,
    pub standbys: Standbys,
    /// Identifies the instance, so that a standby replica is not placed with its active task.
    pub instance: u64,
    /// The `application.server` of the instance that runs each task, as of the last assignment.
    pub servers: Mutex<BTreeMap<TaskId, String>>,
    pub failure: Mutex<Option<StreamsError>>,
}

impl InstanceState {
    /// A topic's name at the broker. The topology's names of internal topics lack the application id.
    pub(super) fn topic_name(&self, topic: &str) -> Arc<str> {
        if self.topology.repartition_topics.contains_key(topic) {
            self.config.internal_topic(topic).into()
        } else {
            topic.into()
        }
    }

    /// A transport with its own connections, so that a long fetch does not block other clients.
    pub(super) fn connection(&self, name: &str) -> Arc<dyn Transport> {
        Arc::new(self.cluster.for_client(&format!("{}-{name}", self.config.application_id)))
    }

    /// The producer of a thread. With `group.instance.id` its transactional id is the same after a restart, so the transaction that a crash
    /// left open is aborted at once.
    pub(super) async fn producer(&self, thread: usize) -> Result<Producer, ClientError> {
        let (config, number) = (&self.config, thread + 1);
        let instance = config.instance_id.clone().unwrap_or_else(|| format!("{:016x}", self.instance));
        let options = ProducerOptions {
            request_timeout: config.request_timeout,
            linger: config.linger,
            deliveries: true,
            transactional_id: config.exactly_once.then(|| format!("{}-{instance}-{number}", config.application_id)),
            transaction_timeout: config.transaction_timeout,
            ..config.producer.clone()
        };
        Producer::new(self.connection(&format!("producer-{number}")), options).await
    }

    /// Stops all threads. The first failure is kept.
    pub(super) fn stop(&self, failure: Option<StreamsError>) {
        if let Some(failure) = failure {
            tracing::error!(application = self.config.application_id, error = %failure, "the application is stopping");
            self.failure.lock().get_or_insert(failure);
        }
        self.stopped.send_replace(true);
    }
}

/// A running application: one of its instances. More instances with the same `application.id` share the work.
pub struct KafkaStreams {
    pub(super) shared: Arc<InstanceState>,
    pub(super) queries: Vec<mpsc::UnboundedSender<Query>>,
    threads: Vec<JoinHandle<()>>,
    /// Runs connections and heartbeats, so that a long batch of records does not delay them.
    runtime: Option<tokio::runtime::Runtime>,
}

impl KafkaStreams {
    /// Creates the internal topics and starts processing. Returns once the threads run; [`KafkaStreams::state`] reports
    /// their progress.
    pub fn start(topology: Topology, config: StreamsConfig) -> Result<Self, StreamsError> {
        let (runtime, cluster) = connect(&config)?;
        Self::start_apart(cluster, runtime, topology, config)
    }

    /// [`KafkaStreams::start`] on a cluster that is connected already; `bootstrap.servers` is not used.
    pub fn start_on_cluster(cluster: Cluster, topology: Topology, config: StreamsConfig) -> Result<Self, StreamsError> {
        config.check()?;
        Self::start_apart(cluster, runtime()?, topology, config)
    }

    fn start_apart(
        cluster: Cluster,
        runtime: tokio::runtime::Runtime,
        topology: Topology,
        config: StreamsConfig,
    ) -> Result<Self, StreamsError> {
        apart("streams-start", move || Self::start_on(cluster, runtime, topology, config))
    }

    fn start_on(
        cluster: Cluster,
        runtime: tokio::runtime::Runtime,
        mut topology: Topology,
        config: StreamsConfig,
    ) -> Result<Self, StreamsError> {
        let numbered = topology.numbered_names().join(", ");
        if config.needs_names && !numbered.is_empty() {
            return Err(StreamsError::Unnamed(numbered));
        }
        if !config.ignored.is_empty() {
            tracing::warn!(keys = config.ignored.join(", "), "these settings have no effect");
        }
        let admin = cluster.admin(config.request_timeout);
        let metadata = runtime.block_on(Metadata::open(&config, &cluster, &admin))?;
        let description = runtime.block_on(upgrade::check(&topology, &config, &cluster, &admin, &metadata))?;

        runtime.block_on(await_inputs(&topology, &config, &admin))?;
        let patterns = runtime.block_on(resolve_patterns(&mut topology, &admin))?;
        let (plan, watermarks, changelog_topics) = runtime.block_on(prepare(&topology, &config, &admin))?;
        let topology = Arc::new(topology);
        let directory = config.state_dir.join(&config.application_id);
        let uses_disk = topology.stores.iter().any(|store| store.is_on_disk(config.is_persistent));
        let disk = uses_disk.then(|| DiskStores::open(&directory, config.state_memory)).transpose()?;
        let mut globals = runtime.block_on(GlobalTables::load(&topology, &cluster, &admin, &config))?;
        let mut updates: Vec<_> = output_reset::entry(&topology, &metadata).into_iter().chain(description).collect();
        updates.insert(0, runtime.block_on(declaration::entry(&topology, &config, &admin, &metadata))?);
        runtime.block_on(metadata.update(&updates))?;

        let global_losses = globals.as_ref().map(GlobalTables::losses).unwrap_or_default();
        let completeness = Completeness::new(topology.clone(), metadata, global_losses);
        runtime.block_on(completeness.check_restored(&admin))?;

        let threads = config.threads;
        let shared = Arc::new(InstanceState {
            metrics: Metrics::new(threads),
            completeness,
            standbys: Standbys::default(),
            instance: Env::real().rng.next_u64(),
            snapshots: start_monitor(runtime.handle(), &watermarks, &cluster, &config),
            watermarks,
            topology,
            config,
            plan,
            changelog_topics,
            cluster,
            admin,
            disk,
            globals: globals.as_ref().map(GlobalTables::stores).unwrap_or_default(),
            stopped: watch::Sender::new(false),
            servers: Mutex::default(),
            failure: Mutex::new(None),
        });
        let mut streams = Self { shared, queries: Vec::new(), threads: Vec::new(), runtime: Some(runtime) };
        if let Some(tables) = globals.take() {
            let shared = streams.shared.clone();
            streams.spawn("streams-global", move |handle| handle.block_on(run_global(&shared, tables)))?;
        }
        if streams.shared.config.standbys > 0 {
            let shared = streams.shared.clone();
            streams.spawn("streams-standby", move |handle| handle.block_on(standby::run(&shared)))?;
        }
        let shared = streams.shared.clone();
        streams.spawn("streams-inputs", move |handle| handle.block_on(unread::run(&shared, &patterns)))?;
        for number in 0..threads {
            let (sender, queries) = mpsc::unbounded_channel();
            streams.queries.push(sender);
            let shared = streams.shared.clone();
            let name = format!("streams-{}", number + 1);
            streams.spawn(&name, move |handle| handle.block_on(StreamThread::run(shared, number, queries)))?;
        }
        Ok(streams)
    }

    fn spawn(
        &mut self,
        name: &str,
        body: impl FnOnce(&tokio::runtime::Handle) -> Result<(), StreamsError> + Send + 'static,
    ) -> Result<(), StreamsError> {
        let Some(runtime) = &self.runtime else { return Ok(()) };
        let (handle, shared) = (runtime.handle().clone(), self.shared.clone());
        let run = move || {
            // If the application's code panics, the instance stops with the panic as its error.
            let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| body(&handle)));
            match result {
                Ok(Ok(())) => {}
                Ok(Err(error)) => shared.stop(Some(error)),
                Err(panic) => shared.stop(Some(StreamsError::Thread(panic_text(&*panic)))),
            }
        };
        let started = thread::spawn(name, run).map_err(|error| StreamsError::Thread(error.to_string()))?;
        self.threads.push(started);
        Ok(())
    }

    /// The current state of the instance.
    pub fn state(&self) -> State {
        if self.shared.failure.lock().is_some() {
            State::Error
        } else if *self.shared.stopped.borrow() {
            State::NotRunning
        } else if self.shared.metrics.all_running() {
            State::Running
        } else {
            State::Rebalancing
        }
    }

    /// The inputs of which the application has missed records, so that its results can be wrong. It keeps running,
    /// because the repair arrives through the same topics.
    ///
    /// A report survives restarts, and reaches the other instances within `metadata.max.age.ms`. That of a CDC table
    /// ends with the table's next truncation, with which `levada resync` begins.
    pub fn incomplete_inputs(&self) -> Vec<IncompleteInput> {
        self.shared.completeness.reports()
    }

    /// Ends the current reports about a topic, once you have repaired or accepted the loss. A deleted topic is reported
    /// for as long as it is missing.
    pub fn dismiss_incomplete_input(&self, topic: &str) -> Result<(), StreamsError> {
        let Some(runtime) = &self.runtime else { return Ok(()) };
        let handle = runtime.handle().clone();
        let shared = self.shared.clone();
        let topic = topic.to_owned();
        apart("streams-dismiss", move || Ok(handle.block_on(shared.completeness.dismiss(&topic))?))
    }

    /// Counters in Prometheus' text format: processed and late records of each operator, dropped records, lag, watermarks, restore progress.
    pub fn metrics(&self) -> String {
        self.shared.metrics.text(&self.shared.config.application_id, &self.incomplete_inputs())
    }

    /// Commits and stops all threads. Returns the error that stopped the instance earlier, if any.
    pub fn close(mut self) -> Result<(), StreamsError> {
        self.shared.stop(None);
        self.join()
    }

    /// Waits until the instance stops by itself, which is when a thread fails.
    pub fn wait(mut self) -> Result<(), StreamsError> {
        self.join()
    }

    /// Runs until the process gets SIGTERM or Ctrl+C, then commits and stops. Fails when a thread fails.
    pub fn run_until_signal(self) -> Result<(), StreamsError> {
        self.wait_for_signal()?;
        self.close()
    }

    /// Blocks until the process gets SIGTERM or Ctrl+C, or the instance stops. Other threads can query the stores and read metrics
    /// meanwhile. [`KafkaStreams::close`] then commits, and returns the failure if there was one.
    pub fn wait_for_signal(&self) -> Result<(), StreamsError> {
        let Some(runtime) = &self.runtime else { return Ok(()) };
        let entered = runtime.enter();
        let mut signal = StopSignal::install().map_err(|error| StreamsError::Thread(error.to_string()))?;
        drop(entered);
        let (application, mut stopped) = (self.shared.config.application_id.clone(), self.shared.stopped.subscribe());
        let (done, waiting) = std::sync::mpsc::channel::<()>();
        runtime.spawn(async move {
            tokio::select! {
                signal = signal.recv() => tracing::info!(application, signal, "the application is stopping"),
                _ = stopped.wait_for(|stopped| *stopped) => {}
            }
            drop(done);
        });
        let _ = waiting.recv();
        Ok(())
    }

    /// Asks all threads to commit and stop, without waiting for them. Ends [`KafkaStreams::wait_for_signal`].
    pub fn stop(&self) {
        self.shared.stop(None);
    }

    fn join(&mut self) -> Result<(), StreamsError> {
        for thread in self.threads.drain(..) {
            if let Err(panic) = thread.join() {
                return Err(StreamsError::Thread(panic_text(&*panic)));
            }
        }
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
        self.shared.failure.lock().take().map_or(Ok(()), Err)
    }
}

impl Drop for KafkaStreams {
    fn drop(&mut self) {
        self.shared.stop(None);
        if let Err(error) = self.join() {
            tracing::error!(%error, "the application had failed");
        }
    }
}

impl std::fmt::Debug for KafkaStreams {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("KafkaStreams")
            .field("state", &self.state())
            .field("incomplete_inputs", &self.incomplete_inputs())
            .finish_non_exhaustive()
    }
}

/// Runs `work` on a separate thread, because the caller may be inside an async runtime, which must not block.
fn apart<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> Result<T, StreamsError> + Send + 'static,
) -> Result<T, StreamsError> {
    let started = thread::spawn(name, work).map_err(|error| StreamsError::Thread(error.to_string()))?;
    started.join().map_err(|panic| StreamsError::Thread(panic_text(&*panic)))?
}

/// Creates a runtime and connects to the configured cluster.
pub(super) fn connect(config: &StreamsConfig) -> Result<(tokio::runtime::Runtime, Cluster), StreamsError> {
    config.check()?;
    let ClientSecurity { tls, login } = config.security()?;
    let runtime = runtime()?;
    let options = TcpOptions {
        client_id: config.application_id.clone(),
        request_timeout: config.request_timeout,
        tls,
        login,
        ..Default::default()
    };
    let cluster = Cluster::connect(runtime.handle(), &config.bootstrap, options);
    Ok((runtime, cluster))
}

fn runtime() -> Result<tokio::runtime::Runtime, StreamsError> {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let built = builder.worker_threads(1).thread_name("streams-io").enable_all().build();
    built.map_err(|error| StreamsError::Thread(error.to_string()))
}
