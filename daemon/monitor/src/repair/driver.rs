//! Connects the reconciler with its facts and its executor.

use super::{executor::Executor, facts::Sinks, host::RepairHost, renames::RenamedTables};
use levada_reconciler::Reconciler;
use parking_lot::Mutex;

/// The repairs of one worker.
pub(super) struct Driver {
    pub host: RepairHost,
    pub executor: Executor,
    pub reconciler: Mutex<Reconciler>,
    /// Held from the gathering of facts until their commands are executed, so that no decision misses an earlier one.
    pub turn: tokio::sync::Mutex<()>,
}

impl Driver {
    /// Whether the reconciler has to follow a connector.
    pub(super) fn is_followed(&self, name: &str) -> bool {
        let is_candidate =
            self.host.monitor.profiles.cdc_prefix(name).is_some() || self.reconciler.lock().has_run(name);
        is_candidate && self.host.owns(name)
    }

    /// Does everything that these sources need now. It must not be cancelled, because the reconciler would wait for ever
    /// for the responses that it has taken, and for those of the commands that it has not executed.
    pub(super) async fn step(&self, sources: &[String]) {
        let _turn = self.turn.lock().await;

        let mut sinks = None;
        for source in sources {
            let renamed = RenamedTables::of(&self.host.offsets().tables.all(source));

            renamed.follow_verdicts(&self.host, source).await;
            self.step_one(source, &mut sinks).await;
            renamed.follow_dismissals(&self.host, source).await;
        }
    }

    /// `sinks` has the facts that an earlier source has gathered in this turn, if any.
    async fn step_one(&self, source: &str, sinks: &mut Option<Sinks>) {
        loop {
            // The facts have to include the effects of whatever has responded.
            let responses = self.executor.inbox.take(source);
            if !responses.is_empty() {
                *sinks = None;
            }
            let pipeline = sinks.get_or_insert_with(|| Sinks::list(&self.host)).pipeline(&self.host, source).await;

            let commands = self.reconciler.lock().step(&pipeline, &responses, self.host.now());
            if !self.executor.execute(source, commands).await {
                return;
            }
            *sinks = None;
        }
    }

    /// Ends all work for a source that this worker no longer owns.
    pub(super) async fn forget(&self, source: &str) {
        let _turn = self.turn.lock().await;

        let commands = self.reconciler.lock().forget(source);
        self.executor.execute(source, commands).await;
        self.host.forget(source);
    }
}
