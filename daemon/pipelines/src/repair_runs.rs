//! Keeps the running and the latest repairs of a worker for their clients.

use crate::{
    error::{PipelineError, Result},
    v1::PipelineRepair,
};
use levada_env::{Instant, time::Duration};
use levada_verify::State;
use parking_lot::Mutex;
use std::sync::Arc;

/// The repairs that a worker keeps (invariant 9).
const MAX_RUNS: usize = 64;
/// A client that has not asked for this long has left. A browser runs the timers of a hidden page once a minute.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(120);

/// One repair.
pub(crate) struct Run {
    pipeline: String,
    pub report: Mutex<PipelineRepair>,
    /// Held during operations. All repairs of a pipeline share it.
    pub turn: Arc<tokio::sync::Mutex<()>>,
    asked_at: Mutex<Instant>,
}

impl Run {
    pub(crate) fn has_client(&self) -> bool {
        self.asked_at.lock().elapsed() < CLIENT_TIMEOUT
    }
}

/// The repairs of one worker, from the oldest.
#[derive(Default)]
pub(crate) struct Runs(Mutex<Vec<Arc<Run>>>);

impl Runs {
    /// Adds a repair, if necessary in place of the oldest one that has ended.
    pub(crate) fn add(&self, pipeline: &str, report: PipelineRepair) -> Result<Arc<Run>> {
        let mut runs = self.0.lock();

        if runs.len() >= MAX_RUNS {
            let ended = runs.iter().position(|run| run.report.lock().state != State::Running);
            let full = || PipelineError::conflict(format!("{MAX_RUNS} repairs are running; try again later"));
            runs.remove(ended.ok_or_else(full)?);
        }

        let turn = runs.iter().find(|run| run.pipeline == pipeline).map(|run| Arc::clone(&run.turn));
        let run = Arc::new(Run {
            pipeline: pipeline.to_owned(),
            report: Mutex::new(report),
            turn: turn.unwrap_or_default(),
            asked_at: Mutex::new(Instant::now()),
        });
        runs.push(Arc::clone(&run));
        Ok(run)
    }

    /// The report of a pipeline's repair with this id, or of its latest one.
    pub(crate) fn report(&self, pipeline: &str, id: Option<&str>) -> Option<PipelineRepair> {
        let runs = self.0.lock();
        let mut own = runs.iter().rev().filter(|run| run.pipeline == pipeline);
        let run = own.find(|run| id.is_none_or(|id| run.report.lock().id == id))?;

        *run.asked_at.lock() = Instant::now();
        Some(run.report.lock().clone())
    }
}
