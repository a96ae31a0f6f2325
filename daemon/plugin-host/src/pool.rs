//! Threads for work that may block, started on demand.

use parking_lot::{Condvar, Mutex, MutexGuard};
use std::{collections::VecDeque, io, sync::Arc, time::Duration};

/// How long a thread waits for another job.
const IDLE: Duration = Duration::from_secs(3);

/// Starts each job at once, on an idle thread or a new one. The caller bounds the number of jobs.
#[derive(Clone, Default)]
pub(crate) struct Pool(Arc<Shared>);

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    queued: Condvar,
}

#[derive(Default)]
struct State {
    jobs: VecDeque<Box<dyn FnOnce() + Send>>,
    /// The number of threads that will check `jobs` before they exit. It is never less than the number of queued jobs.
    available: usize,
}

impl Pool {
    /// Fails if no thread can be started.
    pub(crate) fn run(&self, job: impl FnOnce() + Send + 'static) -> io::Result<()> {
        let mut state = self.0.state.lock();
        if state.jobs.len() >= state.available {
            let shared = Arc::clone(&self.0);
            levada_env::thread::spawn("plugin-call", move || shared.work())?;
            state.available += 1;
        }
        state.jobs.push_back(Box::new(job));
        self.0.queued.notify_one();
        Ok(())
    }
}

impl Shared {
    fn work(&self) {
        let mut state = self.state.lock();
        loop {
            if let Some(job) = state.jobs.pop_front() {
                state.available -= 1;
                MutexGuard::unlocked(&mut state, job);
                state.available += 1;
            } else if self.queued.wait_for(&mut state, IDLE).timed_out() && state.jobs.is_empty() {
                state.available -= 1;
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Barrier;

    #[test]
    fn blocked_jobs_do_not_delay_others() {
        let pool = Pool::default();
        for jobs in [3, 8, 2] {
            let (barrier, (done, results)) = (Arc::new(Barrier::new(jobs)), std::sync::mpsc::channel());
            for _ in 0..jobs {
                let (barrier, done) = (Arc::clone(&barrier), done.clone());
                pool.run(move || done.send(barrier.wait().is_leader()).unwrap()).unwrap();
            }
            assert_eq!(results.iter().take(jobs).filter(|is_leader| *is_leader).count(), 1);
        }
    }
}
