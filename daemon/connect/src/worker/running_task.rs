//! Presents the handle of a task's thread to the herder.

use super::RunningTask;
use crate::task::{KnownState, SignalError, TaskHandle, TaskHealth, TaskMetrics};
use levada_bus::BoxFuture;
use levada_connector_api::{Progress, TaskSignal};
use levada_env::time::Duration;
use std::sync::Arc;

impl RunningTask for TaskHandle {
    fn resume(&self) {
        Self::resume(self);
    }

    fn pause(&self) {
        Self::pause(self);
    }

    fn request_stop(&self) {
        Self::request_stop(self);
    }

    fn stop(&self, graceful: Duration) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            Self::stop(self, graceful).await;
        })
    }

    fn stop_extension(&self) -> Duration {
        Self::stop_extension(self)
    }

    fn metrics(&self) -> Option<Arc<TaskMetrics>> {
        Some(Arc::clone(Self::metrics(self)))
    }

    fn health(&self) -> TaskHealth {
        Self::health(self)
    }

    fn progress(&self) -> Option<(i64, Progress)> {
        Self::progress(self)
    }

    fn state(&self) -> KnownState {
        Self::state(self)
    }

    fn demand_commit(&self) {
        Self::demand_commit(self);
    }

    fn signal(&self, signal: TaskSignal) -> Result<(), SignalError> {
        Self::signal(self, signal)
    }

    fn signal_once(&self, signal: &TaskSignal) -> Result<(), SignalError> {
        Self::signal_once(self, signal)
    }
}
