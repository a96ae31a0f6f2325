//! Wakes the task when the operating system says that a watched directory changed.
//!
//! A hint only: events get lost, and network mounts send none, so the tracker looks anyway from time
//! to time. No event is needed for anything to be right.
//!
//! All tasks of the process share one watcher: each costs a thread, and Linux gives a user only 128 by default.

use notify::{Event, RecommendedWatcher, RecursiveMode, Watcher};
use std::{
    collections::HashMap,
    path::{Path, PathBuf},
    sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, Weak},
    time::Duration,
};

/// Most directories that a task watches; the kernel's own limit is shared by all programs of a user.
const MOST: usize = 256;

/// The watcher, while a task uses it.
static SHARED: Mutex<Weak<Shared>> = Mutex::new(Weak::new());

/// Called for each hint.
type Wake = Arc<dyn Fn() + Send + Sync>;

/// The flags of the tasks by the canonical path of the directory: the kernel has one watch for all its names.
type Listeners = Mutex<HashMap<PathBuf, Vec<Arc<Flag>>>>;

struct Flag {
    raised: Mutex<bool>,
    changed: Condvar,
    wake: Option<Wake>,
}

impl Flag {
    fn raise(&self) {
        *lock(&self.raised) = true;
        self.changed.notify_all();
        if let Some(wake) = &self.wake {
            wake();
        }
    }
}

struct Shared {
    /// Its calls wait for its thread, and that thread locks `listeners`. So nobody calls it with `listeners` locked.
    watcher: Mutex<RecommendedWatcher>,
    listeners: Arc<Listeners>,
}

impl Shared {
    fn get() -> Option<Arc<Self>> {
        let mut known = lock(&SHARED);
        if let Some(shared) = known.upgrade() {
            return Some(shared);
        }
        let listeners = Arc::new(Listeners::default());
        let of_thread = Arc::clone(&listeners);
        let watcher = notify::recommended_watcher(move |event: notify::Result<Event>| {
            if let Some(event) = event.ok().filter(|event| !event.kind.is_access()) {
                raise(&of_thread, &event);
            }
        });
        let shared = Arc::new(Self { watcher: Mutex::new(watcher.ok()?), listeners });
        *known = Arc::downgrade(&shared);
        Some(shared)
    }

    /// The directory's canonical path, or `None` if it can't be watched.
    fn add(&self, directory: &Path, flag: &Arc<Flag>) -> Option<PathBuf> {
        // Before the lock: a mount that hangs holds up this task alone.
        let directory = directory.canonicalize().ok()?;
        let mut watcher = lock(&self.watcher);
        // Also where others watch it already: the directory may have been made anew.
        watcher.watch(&directory, RecursiveMode::NonRecursive).ok()?;
        lock(&self.listeners).entry(directory.clone()).or_default().push(Arc::clone(flag));
        Some(directory)
    }

    fn remove(&self, directory: &Path, flag: &Arc<Flag>) {
        let mut watcher = lock(&self.watcher);
        let mut listeners = lock(&self.listeners);
        let Some(flags) = listeners.get_mut(directory) else { return };
        if let Some(place) = flags.iter().position(|known| Arc::ptr_eq(known, flag)) {
            flags.swap_remove(place);
        }
        if flags.is_empty() {
            listeners.remove(directory);
            drop(listeners);
            // A directory that is gone is no longer watched already.
            let _ = watcher.unwatch(directory);
        }
    }
}

/// An event names a watched directory or a file in it. One without a path says that events were lost.
fn raise(listeners: &Listeners, event: &Event) {
    let listeners = lock(listeners);
    if event.paths.is_empty() {
        listeners.values().flatten().for_each(|flag| flag.raise());
    }
    let directories = event.paths.iter().flat_map(|path| path.ancestors().take(2));
    directories.filter_map(|directory| listeners.get(directory)).flatten().for_each(|flag| flag.raise());
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The watched directories of a task.
pub(crate) struct Notifications {
    flag: Arc<Flag>,
    shared: Option<Arc<Shared>>,
    /// The canonical path of each.
    watched: HashMap<PathBuf, PathBuf>,
}

impl Notifications {
    /// Without a watched directory yet. Where the system has no watches to give, there are no hints.
    pub(crate) fn new(wake: Option<Wake>) -> Self {
        let flag = Arc::new(Flag { raised: Mutex::new(false), changed: Condvar::new(), wake });
        Self { flag, shared: Shared::get(), watched: HashMap::new() }
    }

    /// Watches these directories and no others.
    pub(crate) fn watch(&mut self, directories: &[PathBuf]) {
        let Some(shared) = &self.shared else { return };
        let mut former = std::mem::take(&mut self.watched);
        for directory in directories.iter().take(MOST) {
            if !self.watched.contains_key(directory) {
                // One that can't be watched is looked at from time to time, as all are.
                let canonical = former.remove(directory).or_else(|| shared.add(directory, &self.flag));
                self.watched.extend(canonical.map(|canonical| (directory.clone(), canonical)));
            }
        }
        for gone in former.values() {
            shared.remove(gone, &self.flag);
        }
    }

    /// Waits for a hint, at most for `most`.
    pub(crate) fn wait(&self, most: Duration) {
        let raised = lock(&self.flag.raised);
        drop(self.flag.changed.wait_timeout_while(raised, most, |raised| !*raised));
    }

    /// Returns a function that raises a hint.
    pub(super) fn raiser(&self) -> Wake {
        let flag = Arc::clone(&self.flag);
        Arc::new(move || flag.raise())
    }

    /// Whether there was a hint that was not taken yet.
    pub(crate) fn is_raised(&self) -> bool {
        *lock(&self.flag.raised)
    }

    /// Whether there was a hint since the last call.
    pub(crate) fn take(&self) -> bool {
        std::mem::take(&mut *lock(&self.flag.raised))
    }
}

impl Drop for Notifications {
    fn drop(&mut self) {
        self.watch(&[]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_keeps_its_hints_when_another_leaves_the_directory() {
        let (directory, elsewhere) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (mut staying, mut leaving, mut other) =
            (Notifications::new(None), Notifications::new(None), Notifications::new(None));
        staying.watch(&[directory.path().join(".")]);
        leaving.watch(&[directory.path().to_owned()]);
        other.watch(&[elsewhere.path().to_owned()]);
        drop(leaving);
        std::fs::write(directory.path().join("file"), "line").unwrap();
        staying.wait(Duration::from_secs(60));
        assert!(staying.take() && !other.take());
    }
}
