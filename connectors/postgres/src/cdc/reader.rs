//! The reading thread, as the task sees it.

use super::{
    machine::{Delivery, Restart},
    monitor,
    settings::{GAP_PROBLEM, Settings},
    shared::Shared,
    shell,
};
use crate::error::Error;
use levada_connector_debezium::{queue::Popped, refills::Refills};
use levada_table_sync::StreamGap;
use std::{
    sync::Arc,
    thread::{self, JoinHandle},
    time::Duration,
};

/// The time after a stop at which connection attempts and queries are cancelled. Long waits watch for the stop
/// themselves.
const STOP_TIMEOUT: Duration = Duration::from_secs(3);

/// The thread. Dropping it ends the thread.
pub(crate) struct Reader {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

impl Reader {
    /// Starts reading where `restart` says. The progress shows the `gap` of the last reader until this one is past it.
    pub(crate) fn start(settings: Settings, restart: Restart, gap: Option<StreamGap>) -> std::io::Result<Self> {
        let shared = Arc::new(Shared::new(&settings.config.streaming));
        shared.progress.set_gap(gap);

        let name = format!("pg-{}", settings.context.connector());
        let for_thread = Arc::clone(&shared);
        let thread = thread::Builder::new().name(name).spawn(move || run(&settings, restart, &for_thread))?;
        Ok(Self { shared, thread: Some(thread) })
    }

    /// The next records.
    pub(crate) fn pop(&self, wait: Duration) -> Popped<Delivery, Error> {
        self.shared.queue.pop(wait)
    }

    /// Records that everything up to `lsn` is stored, so the server may discard it.
    pub(crate) fn stored(&self, lsn: u64) {
        self.shared.set_stored(lsn);
    }

    /// Records which tables a change log had read in the offset that it has stored at `lsn`.
    pub(crate) fn stored_loads(&self, lsn: u64, loaded: crate::offset::Loaded, refills: Refills) {
        *self.shared.stored_loads() = Some((lsn, loaded, refills));
    }

    /// Records that a mirror has stored a scan of the catalog at `lsn`, and all changes before it.
    pub(crate) fn stored_scan(&self, lsn: u64) {
        self.shared.progress.stored(lsn);
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        self.shared.request_stop();
        if let Some(thread) = self.thread.take() {
            // The thread ends at its next wait. If it has panicked, the queue's end says so.
            let _ = thread.join();
        }
    }
}

/// Ends the queue when the thread panics.
struct EndGuard<'a>(&'a Shared);

impl Drop for EndGuard<'_> {
    fn drop(&mut self) {
        if thread::panicking() {
            self.0.queue.end(Err(Error::Protocol("something that made the reader panic".to_owned())));
        }
    }
}

fn run(settings: &Settings, restart: Restart, shared: &Shared) {
    let _guard = EndGuard(shared);
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return shared.queue.end(Err(error.into())),
    };
    let end = runtime.block_on(async {
        let failure = tokio::select! {
            end = Box::pin(shell::run(settings, shared, restart)) => return end,
            failure = Box::pin(monitor::watch(settings, shared)) => failure,
            () = async { shared.stopped().await; tokio::time::sleep(STOP_TIMEOUT).await } => return Err(Error::Stopped),
        };
        // The shell has been dropped, so the slot is free.
        if failure.drops_slot {
            monitor::drop_slot(settings).await?;
        }
        Err(failure.error)
    });
    if let Err(Error::AwaitsResumption(found)) = &end {
        settings.problems.set(GAP_PROBLEM, vec![found.report(settings.context.connector())]);
        shared.progress.set_gap(Some(found.gap));
        shared.progress.publish(&*settings.context);
    }
    shared.progress.publish_last(&*settings.context);
    shared.queue.end(end);
    runtime.shutdown_timeout(Duration::from_millis(100));
}
