//! A simulated store in memory, whose requests fail, hang, lose their response or take effect late, as a seed decides.

use std::collections::BTreeMap;
use std::ops::{Bound, Range};
use std::sync::Arc;

use bytes::Bytes;
use levada_env::time::{Duration, sleep};
use levada_env::{Rng, SeededRng};
use parking_lot::Mutex;

use crate::store::{Listing, ObjectStore, StoreError, StoreFuture};

/// Small, so that tests see listings of several pages.
const PAGE_KEYS: usize = 20;
/// A late request takes effect within this many later requests.
const LATE_REQUESTS: u64 = 40;

/// The faults of a [`SimStore`]. Each percentage is a share of all requests.
#[derive(Debug, Clone, Copy, Default)]
pub struct StoreFaults {
    /// The longest time before a request takes effect, and again before its response arrives.
    pub max_delay: Duration,
    /// Requests that fail without an effect.
    pub fail_percent: u64,
    /// Requests that never complete, with or without an effect.
    pub hang_percent: u64,
    /// Requests that take effect and then fail.
    pub lost_response_percent: u64,
    /// Requests that fail, and take effect later, even if their sender has ended by then.
    pub late_percent: u64,
    /// Whether a write replaces an existing object, as in a store that ignores `If-None-Match`.
    pub overwrites: bool,
}

/// A simulated store. Its clones share the objects, and may be used from different runtimes.
#[derive(Debug, Clone)]
pub struct SimStore(Arc<Mutex<State>>);

#[derive(Debug)]
struct State {
    rng: SeededRng,
    faults: StoreFaults,
    objects: BTreeMap<String, Bytes>,
    requests: u64,
    /// The late changes, each with the number of the request before which it takes effect.
    late: Vec<(u64, Change)>,
}

#[derive(Debug, Clone)]
enum Change {
    Create(String, Bytes),
    Delete(String),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fate {
    Fails,
    Hangs { takes_effect: bool },
    LosesResponse,
    IsLate,
    Succeeds,
}

impl State {
    fn apply(&mut self, change: Change) -> Result<(), StoreError> {
        match change {
            Change::Create(key, _) if self.objects.contains_key(&key) && !self.faults.overwrites => {
                return Err(StoreError::Exists(key));
            }
            Change::Create(key, content) => self.objects.insert(key, content),
            Change::Delete(key) => self.objects.remove(&key),
        };
        Ok(())
    }

    fn apply_late(&mut self, up_to: u64) {
        let (due, later) = std::mem::take(&mut self.late).into_iter().partition(|(at, _)| *at <= up_to);
        self.late = later;
        for (_, change) in due {
            let _ = self.apply(change);
        }
    }

    /// Counts a request, and draws its fate and its two delays.
    fn begin(&mut self) -> (Fate, [Duration; 2]) {
        self.requests += 1;
        self.apply_late(self.requests);
        let shares = [
            (self.faults.fail_percent, Fate::Fails),
            (self.faults.hang_percent, Fate::Hangs { takes_effect: self.rng.below(2) == 0 }),
            (self.faults.lost_response_percent, Fate::LosesResponse),
            (self.faults.late_percent, Fate::IsLate),
        ];
        let (drawn, mut bound) = (self.rng.below(100), 0);
        let fate = shares.into_iter().find_map(|(percent, fate)| {
            bound += percent;
            (drawn < bound).then_some(fate)
        });
        let delay = || Duration::from_millis(self.rng.below(self.faults.max_delay.as_millis() as u64 + 1));
        (fate.unwrap_or(Fate::Succeeds), [delay(), delay()])
    }
}

impl SimStore {
    /// An empty store without faults.
    pub fn new(seed: u64) -> Self {
        let (rng, faults) = (SeededRng::new(seed), StoreFaults::default());
        Self(Arc::new(Mutex::new(State { rng, faults, objects: BTreeMap::new(), requests: 0, late: Vec::new() })))
    }

    /// Sets the faults of the requests that begin from now on.
    pub fn set_faults(&self, faults: StoreFaults) {
        self.0.lock().faults = faults;
    }

    /// Lets all late requests take effect now.
    pub fn settle(&self) {
        self.0.lock().apply_late(u64::MAX);
    }

    /// The number of requests so far.
    pub fn requests(&self) -> u64 {
        self.0.lock().requests
    }

    /// Inspects or changes the objects without a request.
    pub fn with_objects<T>(&self, visit: impl FnOnce(&mut BTreeMap<String, Bytes>) -> T) -> T {
        visit(&mut self.0.lock().objects)
    }

    fn request<T: Send + 'static>(
        &self,
        change: Option<Change>,
        respond: impl FnOnce(&State) -> Result<T, StoreError> + Send + 'static,
    ) -> StoreFuture<T> {
        let shared = Arc::clone(&self.0);
        Box::pin(async move {
            let (fate, [there, back]) = shared.lock().begin();
            sleep(there).await;
            let failure = || Err(StoreError::failed("the simulated store has failed"));
            let result = {
                let mut state = shared.lock();
                match fate {
                    Fate::Fails | Fate::Hangs { takes_effect: false } => failure(),
                    Fate::IsLate => {
                        let due = state.requests + 1 + state.rng.below(LATE_REQUESTS);
                        state.late.extend(change.map(|change| (due, change)));
                        failure()
                    }
                    _ => change.map_or(Ok(()), |change| state.apply(change)).and_then(|()| respond(&state)),
                }
            };
            sleep(back).await;
            match fate {
                Fate::Hangs { .. } => std::future::pending().await,
                Fate::LosesResponse => failure(),
                _ => result,
            }
        })
    }
}

impl ObjectStore for SimStore {
    fn create(&self, key: &str, content: Bytes) -> StoreFuture<()> {
        self.request(Some(Change::Create(key.to_owned(), content)), |_| Ok(()))
    }

    fn read(&self, key: &str, range: Range<u64>) -> StoreFuture<Bytes> {
        let key = key.to_owned();
        self.request(None, move |state| {
            let content = state.objects.get(&key).ok_or(StoreError::NotFound(key))?;
            let end = range.end.min(content.len() as u64);
            Ok(content.slice(range.start.min(end) as usize..end as usize))
        })
    }

    fn list(&self, prefix: &str, after: &str) -> StoreFuture<Listing> {
        let (prefix, after) = (prefix.to_owned(), after.max(prefix).to_owned());
        self.request(None, move |state| {
            let later = state.objects.range((Bound::Excluded(after), Bound::Unbounded));
            let mut found = later.take_while(|(key, _)| key.starts_with(&prefix));
            let (keys, sizes) =
                found.by_ref().take(PAGE_KEYS).map(|(key, it)| (key.clone(), Some(it.len() as u64))).unzip();
            Ok(Listing { keys, sizes, is_truncated: found.next().is_some() })
        })
    }

    fn delete(&self, key: &str) -> StoreFuture<()> {
        self.request(Some(Change::Delete(key.to_owned())), |_| Ok(()))
    }
}
