//! Wakes the task when the operating system says that a watched directory changed.
//!
//! An event is only a hint. Events get lost and network mounts send none, so the tracker also scans periodically.
//! Correctness never depends on an event.
//!
//! All tasks of the process share one watcher: each costs a thread, and Linux gives a user only 128 by default.

use notify::{Event, RecommendedWatcher, RecursiveMode, Watcher};
use std::{
    collections::HashMap,
    path::{Path, PathBuf},
    sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, Weak},
    time::Duration,
};

/// The maximum number of directories that a task watches. All programs of a user share the kernel's limit.
const MAX_WATCHED_DIRECTORIES: usize = 256;

/// The watcher, while a task uses it.
static SHARED: Mutex<Weak<Shared>> = Mutex::new(Weak::new());

/// Called for each hint.
type Wake = Arc<dyn Fn() + Send + Sync>;

/// The flags of the listening tasks, by canonical directory path. The kernel has one watch per directory, even if
/// several paths lead to it.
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
    /// The watcher's methods wait for its event thread, which locks `listeners`. Never call them while holding that
    /// lock.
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
        // Do this before taking the lock, so that a hanging mount blocks only this task.
        let directory = directory.canonicalize().ok()?;
        let mut watcher = lock(&self.watcher);
        // Watch it even if other tasks already do, because the directory may have been recreated.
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
            // This fails harmlessly if the directory was deleted.
            let _ = watcher.unwatch(directory);
        }
    }
}

/// Notifies the tasks that watch the event's directory. An event names a watched directory or a file in it; an event
/// without a path means that events were lost.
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
    /// Starts without watched directories. If the system has no watches left, there are no hints.
    pub(crate) fn new(wake: Option<Wake>) -> Self {
        let flag = Arc::new(Flag { raised: Mutex::new(false), changed: Condvar::new(), wake });
        Self { flag, shared: Shared::get(), watched: HashMap::new() }
    }

    /// Watches these directories and no others.
    pub(crate) fn watch(&mut self, directories: &[PathBuf]) {
        let Some(shared) = &self.shared else { return };
        let mut former = std::mem::take(&mut self.watched);
        for directory in directories.iter().take(MAX_WATCHED_DIRECTORIES) {
            if !self.watched.contains_key(directory) {
                // A directory that cannot be watched is still covered by the periodic scan.
                let canonical = former.remove(directory).or_else(|| shared.add(directory, &self.flag));
                self.watched.extend(canonical.map(|canonical| (directory.clone(), canonical)));
            }
        }
        for gone in former.values() {
            shared.remove(gone, &self.flag);
        }
    }

    /// Waits up to `max` for a hint.
    pub(crate) fn wait(&self, max: Duration) {
        let raised = lock(&self.flag.raised);
        drop(self.flag.changed.wait_timeout_while(raised, max, |raised| !*raised));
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
