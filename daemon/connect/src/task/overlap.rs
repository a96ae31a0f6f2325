//! Runs one call into a connector on a second thread, while the task's own thread converts records.
//!
//! Calls never overlap each other: every access to the connector first waits for the call in progress.

use super::SharedTaskState;
use levada_env::crash::ThreadLabel;
use parking_lot::{Mutex, MutexGuard};
use std::{
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    sync::{
        Arc,
        mpsc::{self, Receiver, Sender},
    },
    thread,
    time::Duration,
};

/// A call shorter than this is not worth the hand-over between threads.
pub(crate) const MIN_OVERLAP: Duration = Duration::from_millis(1);

type Job<R> = Box<dyn FnOnce() -> R + Send>;

struct Helper<R> {
    jobs: Sender<Job<R>>,
    results: Receiver<thread::Result<R>>,
}

/// A connector's task `T`, whose background calls return `R`.
pub(crate) struct Overlapped<T: ?Sized, R> {
    shared: Arc<SharedTaskState>,
    task: Arc<Mutex<Box<T>>>,
    helper: Option<Helper<R>>,
    is_running: bool,
    result: Option<R>,
}

impl<T: ?Sized + Send + 'static, R: Send + 'static> Overlapped<T, R> {
    pub(crate) fn new(shared: Arc<SharedTaskState>, task: Box<T>) -> Self {
        Self { shared, task: Arc::new(Mutex::new(task)), helper: None, is_running: false, result: None }
    }

    /// Waits for any background call, and then locks the task. The result of that call is kept for [`Self::finish`].
    pub(crate) fn lock(&mut self) -> MutexGuard<'_, Box<T>> {
        self.join();
        self.task.lock()
    }

    /// Runs a monitored call on this thread.
    pub(crate) fn call<V>(&mut self, name: &'static str, call: impl FnOnce(&mut T) -> V) -> V {
        self.join();
        let _call = self.shared.calling(name);
        call(&mut self.task.lock())
    }

    /// Starts a monitored call on the second thread, or runs it on this thread if no thread can be started. The result
    /// of the previous call must have been taken.
    pub(crate) fn start(&mut self, name: &'static str, call: impl FnOnce(&mut T) -> R + Send + 'static) {
        assert!(!self.is_pending(), "the result of the previous background call would be lost");
        let (shared, task) = (Arc::clone(&self.shared), Arc::clone(&self.task));
        let job: Job<R> = Box::new(move || {
            let _call = shared.calling(name);
            call(&mut task.lock())
        });
        if self.helper.is_none() {
            self.helper = Helper::start(&self.shared);
        }
        let unsent = match &self.helper {
            Some(helper) => helper.jobs.send(job).err().map(|unsent| unsent.0),
            None => Some(job),
        };
        self.is_running = unsent.is_none();
        self.result = unsent.map(|job| job());
    }

    /// Whether [`Self::finish`] has a result to return.
    pub(crate) fn is_pending(&self) -> bool {
        self.is_running || self.result.is_some()
    }

    /// Waits for the result of the background call, if there is one.
    pub(crate) fn finish(&mut self) -> Option<R> {
        self.join();
        self.result.take()
    }

    /// Ends the second thread until the next background call.
    pub(crate) fn release_thread(&mut self) {
        self.join();
        self.helper = None;
    }

    /// Waits for the background call. If it panicked, the panic resumes on this thread (invariant 10).
    fn join(&mut self) {
        if std::mem::take(&mut self.is_running)
            && let Some(helper) = &self.helper
        {
            let result = helper.results.recv().unwrap_or_else(|ended| Err(Box::new(ended.to_string())));
            self.result = Some(result.unwrap_or_else(|payload| resume_unwind(payload)));
        }
    }
}

impl<T: ?Sized, R> Drop for Overlapped<T, R> {
    /// Waits for the background call, even if the task's own thread panics. Otherwise the task's successor could write
    /// concurrently with that call (invariant 8), and the supervisor would no longer notice a hang.
    fn drop(&mut self) {
        if self.is_running
            && let Some(helper) = &self.helper
        {
            // Dropping the result may panic too.
            let _ = catch_unwind(AssertUnwindSafe(|| drop(helper.results.recv())));
        }
    }
}

impl<R: Send + 'static> Helper<R> {
    fn start(shared: &SharedTaskState) -> Option<Self> {
        let ((jobs, queued), (done, results)) = (mpsc::channel::<Job<R>>(), mpsc::channel());
        let connector = shared.id.connector.clone();
        let thread = levada_env::thread::spawn(&shared.thread_name, move || {
            let _label = ThreadLabel::new(&connector);
            for job in queued {
                let _ = done.send(catch_unwind(AssertUnwindSafe(job)));
            }
        });
        thread.ok().map(|_| Self { jobs, results })
    }
}
