//! The queue in front of a partition's append job: callers queue validated batches, one job per partition writes all that is queued.
//!
//! A queued append completes even if its caller is dropped, so it cannot use the caller's memory budget. Each batch
//! holds a permit of its log directory's queue ([`crate::PartitionLog::reserve`]) until it is written. Callers wait for
//! the permit before they queue.

use std::collections::VecDeque;
use std::future::Future;
use std::sync::Arc;

use levada_env::IoClass;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::append::Appender;
use crate::append_request::{AppendInfo, AppendPermit, AppendRequest, Queued};
use crate::error::LogError;
use crate::partition_context::PartitionContext;

/// The maximum size of one group, so that the partitions of a log directory take turns.
const GROUP_BYTES: usize = 4 << 20;
/// Each batch needs two slices, and one `pwritev` accepts 1024.
const GROUP_BATCHES: usize = 500;

/// Appends that wait for the partition's append job.
#[derive(Debug, Default)]
struct Pending {
    queue: VecDeque<Queued>,
    running: bool,
}

/// Takes the log directory offline if the append job panics, so that no caller hangs and nothing is written on top of
/// an unknown state.
struct PanicGuard<'a>(&'a AppendQueue);

impl Drop for PanicGuard<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let error = std::io::Error::other("the append thread panicked");
            let failed = self.0.context.log_dir.fail("append", &error);
            for queued in std::mem::take(&mut self.0.pending.lock().queue) {
                let _ = queued.reply.send(Err(failed.clone()));
            }
        }
    }
}

/// Queues the appends of one partition, and runs at most one append job for them.
#[derive(Debug)]
pub(super) struct AppendQueue {
    context: Arc<PartitionContext>,
    pending: Mutex<Pending>,
    appender: Appender,
}

impl AppendQueue {
    pub(super) fn new(context: &Arc<PartitionContext>, appender: Appender) -> Self {
        Self { context: Arc::clone(context), pending: Mutex::default(), appender }
    }

    pub(super) fn append(
        self: &Arc<Self>,
        request: AppendRequest,
        permit: AppendPermit,
    ) -> impl Future<Output = Result<AppendInfo, LogError>> + Send + use<> {
        let (reply, result) = oneshot::channel();
        match self.context.check_usable() {
            Err(error) => {
                let _ = reply.send(Err(error));
            }
            Ok(()) => self.enqueue(Queued { request, reply, permit }),
        }
        async move { result.await.unwrap_or(Err(LogError::Closed)) }
    }

    fn enqueue(self: &Arc<Self>, queued: Queued) {
        let mut pending = self.pending.lock();
        pending.queue.push_back(queued);
        if !std::mem::replace(&mut pending.running, true) {
            drop(pending);
            self.submit_append_job();
        }
    }

    fn submit_append_job(self: &Arc<Self>) {
        let queue = Arc::clone(self);
        self.context
            .env
            .disk
            .submit(IoClass::Append { lane: self.context.log_dir.lane }, Box::new(move || queue.run_append_job()));
    }

    fn take_group(&self) -> Vec<Queued> {
        let mut pending = self.pending.lock();
        let (mut bytes, mut batches, mut count) = (0, 0, 0);
        for queued in &pending.queue {
            bytes += queued.request.batches.size();
            batches += queued.request.batches.headers.len();
            if count > 0 && (bytes > GROUP_BYTES || batches > GROUP_BATCHES) {
                break;
            }
            count += 1;
        }
        pending.queue.drain(..count).collect()
    }

    fn run_append_job(self: &Arc<Self>) {
        let _guard = PanicGuard(self);
        let group = self.take_group();
        self.appender.append(group);
        self.context.log_dir.count_append_job();
        let mut pending = self.pending.lock();
        pending.running = !pending.queue.is_empty();
        if pending.running {
            drop(pending);
            self.submit_append_job();
        }
    }
}
