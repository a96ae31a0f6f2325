//! The footers and chunks that were downloaded, in a bounded amount of memory (invariant 9).
//!
//! A download outlives the fetch that started it, so a slow store still makes progress. Its result stays until it is
//! read to its end, or for [`PIN`] after its last use. While pinned entries fill the cache, further downloads wait instead of evicting them.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use levada_env::Instant;
use levada_env::time::{Duration, sleep_until, timeout_at};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::error::TierError;
use crate::object::Footer;

const PIN: Duration = Duration::from_secs(3);
/// How long a failure is returned without another request.
const RETRY: Duration = Duration::from_secs(1);
/// When a reader checks again without a download to wait for.
const POLL: Duration = Duration::from_millis(50);
/// An entry that nobody has used for this long is freed.
const IDLE: Duration = Duration::from_secs(60);
/// What an entry costs at least, which bounds their number.
const MIN_BYTES: usize = 8 << 10;

/// A downloaded part of an object.
#[derive(Debug, Clone)]
pub(crate) enum Item {
    Footer(Arc<Footer>),
    Chunk(Bytes),
    /// The [`first_open_offset`](levada_broker_log::first_open_offset) of the producer snapshot.
    FirstOpen(i64),
}

/// The random id of an object, and the position of the part in it.
pub(crate) type Key = (i64, u64);

pub(crate) type Download = Pin<Box<dyn Future<Output = Result<Item, TierError>> + Send>>;

/// Whether a reader waits for an item, or will probably need it soon.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Need {
    Now,
    Soon,
}

/// A read that cannot complete yet.
#[derive(Debug, Clone)]
pub struct Pending {
    /// Why the last attempt has failed, if it has.
    pub failure: Option<TierError>,
    /// Closed when the download ends.
    download: Option<watch::Receiver<()>>,
    retry_at: Instant,
}

impl Pending {
    /// A read without a download to wait for.
    pub fn later(failure: Option<TierError>) -> Self {
        Self { failure, download: None, retry_at: Instant::now() + POLL }
    }

    /// Resolves when the read should be attempted again.
    pub async fn ready(self) {
        match self.download {
            Some(mut download) => drop(timeout_at(self.retry_at, download.changed()).await),
            None => sleep_until(self.retry_at).await,
        }
    }
}

#[derive(Debug)]
enum State {
    Loading { done: watch::Receiver<()>, failure: Option<TierError> },
    Ready { item: Item, is_unread: bool },
    Failed(TierError),
}

#[derive(Debug)]
struct Slot {
    state: State,
    bytes: usize,
    /// When it was last read, or its download ended.
    used: Instant,
}

impl Slot {
    fn is_pinned(&self, now: Instant) -> bool {
        match self.state {
            State::Loading { .. } => true,
            State::Ready { is_unread, .. } => is_unread && now < self.used + PIN,
            State::Failed(_) => now < self.used + RETRY,
        }
    }
}

/// The caches of a node. A read needs a footer and a chunk at once, so neither may evict the other.
#[derive(Debug, Clone)]
pub(crate) struct Caches {
    pub footers: Arc<Cache>,
    pub chunks: Arc<Cache>,
}

impl Caches {
    pub(crate) fn new(capacity: usize) -> Self {
        let for_footers = capacity / 16;
        Self { footers: Cache::new(for_footers), chunks: Cache::new(capacity - for_footers) }
    }
}

/// The items of one kind.
#[derive(Debug)]
pub(crate) struct Cache {
    capacity: usize,
    slots: Mutex<BTreeMap<Key, Slot>>,
}

impl Cache {
    pub(crate) fn new(capacity: usize) -> Arc<Self> {
        Arc::new(Self { capacity, slots: Mutex::default() })
    }

    /// The bytes in use. They exceed the capacity only for a single item that is larger.
    pub(crate) fn used(&self) -> usize {
        self.slots.lock().values().map(|slot| slot.bytes).sum()
    }

    pub(crate) fn release_idle(&self) {
        let now = Instant::now();
        self.slots.lock().retain(|_, slot| slot.is_pinned(now) || now < slot.used + IDLE);
    }

    /// Returns an item of `bytes`, or starts its download if there is space.
    pub(crate) fn get(
        self: &Arc<Self>,
        key: Key,
        bytes: u64,
        need: Need,
        download: impl FnOnce() -> Download,
    ) -> Result<Item, Pending> {
        let (now, mut slots) = (Instant::now(), self.slots.lock());
        let wait_for = |done, failure| Pending { failure, download: Some(done), retry_at: now + RETRY };
        let mut failure = None;
        if let Some(slot) = slots.get_mut(&key) {
            match &mut slot.state {
                State::Ready { item, is_unread } => {
                    if need == Need::Now {
                        (*is_unread, slot.used) = (false, now);
                    }
                    return Ok(item.clone());
                }
                State::Loading { done, failure } => return Err(wait_for(done.clone(), failure.clone())),
                State::Failed(error) if now < slot.used + RETRY => {
                    return Err(Pending { failure: Some(error.clone()), download: None, retry_at: slot.used + RETRY });
                }
                State::Failed(error) => failure = Some(error.clone()),
            }
        }
        let bytes = (bytes as usize).max(MIN_BYTES);
        if !self.make_space(&mut slots, bytes, need, now) {
            return Err(Pending::later(failure));
        }
        let (sender, done) = watch::channel(());
        let state = State::Loading { done: done.clone(), failure: failure.clone() };
        slots.insert(key, Slot { state, bytes, used: now });
        drop(slots);
        let (cache, download) = (Arc::clone(self), download());
        tokio::spawn(async move {
            let (state, bytes) = match download.await {
                Ok(item) => (State::Ready { item, is_unread: true }, bytes),
                Err(error) => (State::Failed(error), MIN_BYTES),
            };
            cache.slots.lock().insert(key, Slot { state, bytes, used: Instant::now() });
            drop(sender);
        });
        Err(wait_for(done, failure))
    }

    /// Pins an item again, because its reader will return for the rest.
    pub(crate) fn keep(&self, key: Key) {
        if let Some(Slot { state: State::Ready { is_unread, .. }, .. }) = self.slots.lock().get_mut(&key) {
            *is_unread = true;
        }
    }

    /// Evicts the least recently used items until `bytes` fit. Reading ahead may pin half of the cache.
    fn make_space(&self, slots: &mut BTreeMap<Key, Slot>, bytes: usize, need: Need, now: Instant) -> bool {
        let pinned: usize = slots.values().filter(|slot| slot.is_pinned(now)).map(|slot| slot.bytes).sum();
        let fits = match need {
            Need::Now => pinned == 0 || pinned + bytes <= self.capacity,
            Need::Soon => pinned + bytes <= self.capacity / 2,
        };
        if !fits {
            return false;
        }
        let mut used: usize = slots.values().map(|slot| slot.bytes).sum();
        while used + bytes > self.capacity {
            let victim = slots.iter().filter(|(_, slot)| !slot.is_pinned(now)).min_by_key(|(_, slot)| slot.used);
            let Some(evicted) = victim.map(|(key, _)| *key).and_then(|key| slots.remove(&key)) else { break };
            used -= evicted.bytes;
        }
        true
    }
}
