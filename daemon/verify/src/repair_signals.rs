//! Delivers the signals of a repair to a source's task, several at a time, so that small tables share the wait for a commit.
//!
//! The task works through its requests in order, and its offset names the last one that it has finished. If a restart loses only
//! the first signals of a group, their rows still differ, and the comparison after the repair reports them.

use crate::{
    feed::{Feed, SharedSource},
    host::Source,
    log::Log,
};
use levada_connector_api::{Result, TaskSignal};
use levada_env::{Instant, Rng, SystemRng, time::Duration};
use std::{
    cell::{Cell, RefCell},
    sync::Arc,
};

/// A group is sent once it has this many signals, which is half of what a task queues, or this many bytes.
const GROUP_SIGNALS: usize = 8;
const GROUP_BYTES: usize = 16 << 10;
/// The time after which signals are sent again, because their task may have restarted.
const RESEND: Duration = Duration::from_secs(10);

/// The signals that have not been sent yet. All are for one source.
pub(crate) struct RepairSignals<'a> {
    log: Log<'a>,
    source: Option<SharedSource>,
    waiting: Vec<TaskSignal>,
}

impl<'a> RepairSignals<'a> {
    pub(crate) fn new(log: Log<'a>) -> Self {
        Self { log, source: None, waiting: Vec::new() }
    }

    /// Requests these keys of a source table. Their events are committed by the end of [`Self::flush`].
    pub(crate) fn add(&mut self, feed: &Feed, keys: &[Vec<String>]) -> Result<()> {
        if keys.is_empty() {
            return Ok(());
        }
        if self.source.as_ref().is_some_and(|source| !Arc::ptr_eq(source, &feed.source)) {
            self.flush()?;
        }

        let id = format!("repair-{:016x}", SystemRng.next_u64());
        let text = {
            let Source { check, .. } = &*feed.source.lock();
            let text = check.repair_signal(&id, &feed.table.name, keys);
            check.take_error()?;
            text
        };
        self.source = Some(Arc::clone(&feed.source));
        self.waiting.push(TaskSignal { id, text, next: None });

        let bytes: usize = self.waiting.iter().map(|signal| signal.text.len()).sum();
        if self.waiting.len() >= GROUP_SIGNALS || bytes >= GROUP_BYTES { self.flush() } else { Ok(()) }
    }

    /// Sends the waiting signals, and waits until their events are committed.
    pub(crate) fn flush(&mut self) -> Result<()> {
        let Some(source) = self.source.take() else { return Ok(()) };
        let Source { name, check, .. } = &*source.lock();
        let host = self.log.host;
        let unfinished = RefCell::new(std::mem::take(&mut self.waiting));

        let sent_at = Cell::new(None::<Instant>);
        let prompt = || {
            if sent_at.get().is_none_or(|sent_at| sent_at.elapsed() >= RESEND) {
                sent_at.set(Some(Instant::now()));
                unfinished.borrow().iter().for_each(|signal| host.signal(name, signal.clone()));
            }
            host.demand_commit(name);
        };

        let is_finished = || {
            let position = host.source_position(name)?;
            let mut unfinished = unfinished.borrow_mut();
            let last_finished = unfinished.iter().rposition(|signal| check.has_repaired(&signal.id, &position));
            check.take_error()?;

            unfinished.drain(..last_finished.map_or(0, |last| last + 1));
            Ok(unfinished.is_empty())
        };
        self.log.wait(name, prompt, is_finished)
    }
}
