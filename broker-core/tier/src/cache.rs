//! The footers and chunks that were downloaded, in a bounded amount of memory (invariant 9).
//!
//! A download outlives the fetch that started it, so a slow store still makes progress. Its result stays until it is
//! read to its end. While unread items fill the cache, the partitions of one consumer take turns instead of evicting each
//! other. But no consumer waits for one that holds more than itself.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use levada_env::Instant;
use levada_env::time::{Duration, sleep_until, timeout_at};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::error::TierError;
use crate::object::Footer;

/// How long an unread item is safe from a consumer that would otherwise get nothing.
const PIN: Duration = Duration::from_secs(3);
/// An unread item that nobody has asked for in this time counts as read.
const ABANDONED: Duration = Duration::from_secs(20);
/// A consumer is starved once it has asked for this long without a pause, and has got nothing.
const STARVED: Duration = Duration::from_secs(1);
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

/// One of the readers between which the cache is shared.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Consumer(u64);

impl Consumer {
    /// Stands for all readers of footers, and for all searches by time. They use an item only once.
    pub(crate) const SHARED: Self = Self(0);

    /// The consumer that `identity` distinguishes from the others in this process.
    pub fn new(identity: impl Hash) -> Self {
        Self(BuildHasherDefault::<DefaultHasher>::default().hash_one(identity))
    }
}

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
    /// Who has last asked for it, and how urgently.
    consumer: Consumer,
    need: Need,
    /// When it was last asked for, or its download ended.
    used: Instant,
    loaded: Instant,
}

impl Slot {
    /// Whether its consumer is expected to return for it.
    fn is_pinned(&self, now: Instant) -> bool {
        match self.state {
            State::Loading { .. } => true,
            State::Ready { is_unread, .. } => is_unread && now < self.used + ABANDONED,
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
    /// The first and the last time that a consumer has found no space since it got an item. Locked after `slots`.
    waiting: Mutex<BTreeMap<Consumer, (Instant, Instant)>>,
}

impl Cache {
    pub(crate) fn new(capacity: usize) -> Arc<Self> {
        Arc::new(Self { capacity, slots: Mutex::default(), waiting: Mutex::default() })
    }

    /// The bytes in use. They exceed the capacity only for a single item that is larger.
    pub(crate) fn used(&self) -> usize {
        self.slots.lock().values().map(|slot| slot.bytes).sum()
    }

    pub(crate) fn release_idle(&self) {
        let now = Instant::now();
        self.slots.lock().retain(|_, slot| slot.is_pinned(now) || now < slot.used + IDLE);
        self.waiting.lock().retain(|_, (_, last)| now < *last + STARVED);
    }

    /// Returns an item of `bytes`, or starts its download if there is space.
    pub(crate) fn get(
        self: &Arc<Self>,
        consumer: Consumer,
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
                        (*is_unread, slot.consumer, slot.need) = (false, consumer, need);
                        self.waiting.lock().remove(&consumer);
                    }
                    slot.used = now;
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
        if !self.make_space(&mut slots, consumer, bytes, need, now) {
            return Err(Pending::later(failure));
        }
        let (sender, done) = watch::channel(());
        let state = State::Loading { done: done.clone(), failure: failure.clone() };
        slots.insert(key, Slot { state, bytes, consumer, need, used: now, loaded: now });
        drop(slots);
        let (cache, download) = (Arc::clone(self), download());
        tokio::spawn(async move {
            let (state, bytes) = match download.await {
                Ok(item) => (State::Ready { item, is_unread: true }, bytes),
                Err(error) => (State::Failed(error), MIN_BYTES),
            };
            let now = Instant::now();
            cache.slots.lock().insert(key, Slot { state, bytes, consumer, need, used: now, loaded: now });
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

    /// Notes that only pinned items are left to evict. Returns whether `consumer` is starved.
    fn note_waiting(&self, consumer: Consumer, now: Instant) -> bool {
        let mut waiting = self.waiting.lock();
        let since = waiting.get(&consumer).filter(|(_, last)| now < *last + STARVED).map_or(now, |(since, _)| *since);
        waiting.insert(consumer, (since, now));
        now >= since + STARVED
    }

    /// Evicts items until `bytes` fit, and returns whether they do. Reading ahead may pin half of the cache.
    fn make_space(
        &self,
        slots: &mut BTreeMap<Key, Slot>,
        consumer: Consumer,
        bytes: usize,
        need: Need,
        now: Instant,
    ) -> bool {
        let limit = if need == Need::Now { self.capacity } else { self.capacity / 2 };
        let counts = |slot: &Slot| slot.is_pinned(now) && (need == Need::Now || slot.need == Need::Soon);
        loop {
            let (mut shares, mut counted) = (BTreeMap::<Consumer, usize>::new(), 0);
            for slot in slots.values().filter(|slot| slot.is_pinned(now)) {
                *shares.entry(slot.consumer).or_default() += slot.bytes;
                counted += if counts(slot) { slot.bytes } else { 0 };
            }
            let pinned: usize = shares.values().sum();
            if (counted + bytes <= limit && pinned + bytes <= self.capacity) || (pinned == 0 && need == Need::Now) {
                break;
            }
            let share = |consumer| shares.get(&consumer).copied().unwrap_or(0);
            let is_starved = need == Need::Now && self.note_waiting(consumer, now);
            let must_yield = |slot: &Slot| {
                // With more consumers than the cache has items, they take turns too.
                let pinned_since = if share(consumer) == 0 { slot.loaded } else { slot.used };
                share(slot.consumer) >= share(consumer) + bytes + slot.bytes
                    || (is_starved && now >= pinned_since + PIN)
            };
            let ready = slots.iter().filter(|(_, slot)| counts(slot) && matches!(slot.state, State::Ready { .. }));
            let victim =
                ready.filter(|(_, slot)| must_yield(slot)).min_by_key(|(_, slot)| (slot.need == Need::Now, slot.used));
            let Some(key) = victim.map(|(key, _)| *key) else { return false };
            slots.remove(&key);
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
