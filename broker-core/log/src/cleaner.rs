//! Compaction: of closed segments, each record is dropped whose key has a later one. Offsets never change, and the active segment is never
//! touched (invariant 4).
//!
//! Two passes: the newest offset per key of the dirty part goes into a map (`key_map`); then every segment in front of the map's end is
//! written again without what the map outdates (`clean_segment`). Only what the recovery-point checkpoint covers is cleaned, since recovery
//! takes gaps past it for losses. One log of a directory is cleaned at a time: the map and one unpacked batch are all the memory it takes.
//! What does not fit the map waits for the next pass.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use levada_wire::records::{BatchHeader, TimestampType};
use parking_lot::Mutex;

use super::clean_transactions::CleanedTransactions;
use super::key_map::{KeyMap, keys_in};
use super::partition_log::Inner;
use super::segment::{Segment, is_damage};
use super::timestamps::read_batch;
use super::{LogConfig, LogError};

/// Most bytes a batch may unpack to, as at the produce path.
pub(super) const DECOMPRESSED_LIMIT: usize = 128 << 20;

/// Records may come with times that are long over: their segments are closed no more often than this for it.
const ROLL_EVERY_MS: i64 = 600_000;

/// What compaction of a log directory shares.
#[derive(Debug)]
pub(super) struct Cleaning {
    /// Held by the one log being compacted.
    pub(super) busy: Mutex<()>,
    /// The node stops: a pass under way is given up.
    stopped: AtomicBool,
    /// Most keys that one pass holds.
    keys: usize,
}

impl Cleaning {
    /// Compaction with `bytes` of memory for keys.
    pub(super) fn new(bytes: usize) -> Self {
        Self { busy: Mutex::default(), stopped: AtomicBool::new(false), keys: keys_in(bytes) }
    }

    /// Ends the pass under way and begins no other.
    pub(super) fn stop(&self) {
        self.stopped.store(true, Ordering::Release);
    }

    /// An error once the node stops.
    pub(super) fn check(&self) -> Result<(), LogError> {
        if self.stopped.load(Ordering::Acquire) { Err(LogError::Closed) } else { Ok(()) }
    }
}

/// What a pass did.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Cleaned {
    /// Segments written again.
    pub(super) segments: usize,
    /// Keys did not fit: another pass has work at once.
    pub(super) more: bool,
}

#[cfg(test)]
impl super::PartitionLog {
    /// Compacts now if anything is dirty, whatever the dirty ratio. The number of segments rewritten is the answer.
    pub(super) async fn compact(&self) -> Result<usize, LogError> {
        let clean = |inner: &Arc<Inner>| inner.clean(0.0, inner.log_dir.cleaning.keys);
        self.run(levada_env::IoClass::Maintenance, clean).await?.map(|cleaned| cleaned.segments)
    }
}

/// What is to be done: segments up to `end` are candidates, those from `dirty_from` on are not cleaned yet.
struct Plan {
    dirty_from: i64,
    end: i64,
    dirty_bytes: u64,
    clean_bytes: u64,
    /// Time of the oldest record that was never cleaned; `i64::MAX` where nobody asks for it.
    oldest_dirty_ms: i64,
}

impl Inner {
    /// Compacts if the topic's settings say it is time.
    pub(super) fn clean_if_due(self: &Arc<Self>) -> Result<Cleaned, LogError> {
        self.roll_overdue()?;
        self.roll_grown()?;
        self.clean(self.config.load().min_cleanable_dirty_ratio, self.log_dir.cleaning.keys)
    }

    /// Closes the active segment when its first record is older than `max.compaction.lag.ms`: nobody may write for long.
    fn roll_overdue(self: &Arc<Self>) -> Result<(), LogError> {
        let limit = self.config.load().max_compaction_lag_ms;
        let overdue = |segment: &Segment| {
            let since = segment.first_timestamp().unwrap_or(segment.created_ms);
            let older_than = |time: i64, limit| self.env.clock.wall_ms().saturating_sub(time) > limit;
            segment.size() > 0 && older_than(since, limit) && older_than(segment.created_ms, limit.min(ROLL_EVERY_MS))
        };
        if limit == i64::MAX || !overdue(&self.active()) {
            return Ok(());
        }
        self.check_usable()?;
        let mut writer = self.writer.lock();
        if overdue(&self.active()) { self.roll(&mut writer, self.log_end()) } else { Ok(()) }
    }

    /// Compacts where at least `min_ratio` of the log is dirty, as far as `room` keys reach.
    pub(super) fn clean(self: &Arc<Self>, min_ratio: f64, room: usize) -> Result<Cleaned, LogError> {
        let _one_at_a_time = self.log_dir.cleaning.busy.lock();
        self.check_usable()?;
        let truncations = self.truncations.load(Ordering::Acquire);
        let config = self.config.load();
        let now_ms = self.env.clock.wall_ms();
        if self.sync.flushed() > self.checkpointed.load(Ordering::Acquire) {
            self.log_dir.checkpoint_now();
        }
        let plan = self.plan(&config, now_ms).map_err(LogError::io("compaction"))?;
        let Some(plan) = plan else { return Ok(Cleaned::default()) };
        let ratio = plan.dirty_bytes as f64 / (plan.dirty_bytes + plan.clean_bytes).max(1) as f64;
        let overdue = now_ms.saturating_sub(plan.oldest_dirty_ms) > config.max_compaction_lag_ms;
        if ratio < min_ratio && !overdue {
            return Ok(Cleaned::default());
        }
        let mut transactions = CleanedTransactions::new(&self.aborted_on_disk(0, plan.end)?);
        let map = self.build_map(&plan, &transactions, room, truncations)?;
        let mut cleaned = Cleaned { segments: 0, more: map.end < plan.end };
        for segment in self.segments().iter().filter(|segment| segment.base_offset < map.end) {
            self.check_usable()?;
            if segment.base_offset < self.active().base_offset
                && self.clean_segment(segment, &map, &mut transactions, now_ms)?
            {
                cleaned.segments += 1;
            }
        }
        let _writer = self.writer.lock();
        if self.truncations.load(Ordering::Acquire) == truncations {
            self.cleaned_to.store(map.end, Ordering::Release);
        }
        tracing::debug!(partition = %self.topic_partition, rewritten = cleaned.segments, cleaned_to = map.end, "compacted");
        Ok(cleaned)
    }

    fn plan(&self, config: &LogConfig, now_ms: i64) -> io::Result<Option<Plan>> {
        let segments = self.segments();
        let bound = [&self.high_watermark, &self.checkpointed].map(|offset| offset.load(Ordering::Acquire));
        let bound = self.transactions.last_stable_offset(bound.into_iter().min().unwrap_or(0));
        let dirty_from = self.cleaned_to.load(Ordering::Acquire).max(self.log_start());
        let mut plan = Plan { dirty_from, end: 0, dirty_bytes: 0, clean_bytes: 0, oldest_dirty_ms: i64::MAX };
        for pair in segments.windows(2) {
            let [segment, next] = pair else { continue };
            let lag = config.min_compaction_lag_ms;
            // Without a lag timestamps say nothing: they may lie in the future.
            let is_young = lag > 0 && segment.max_timestamp()? > now_ms.saturating_sub(lag);
            if next.base_offset > bound || is_young {
                break;
            }
            if next.base_offset <= dirty_from {
                plan.clean_bytes += segment.size();
            } else {
                plan.dirty_bytes += segment.size();
                if config.max_compaction_lag_ms < i64::MAX {
                    plan.oldest_dirty_ms = plan.oldest_dirty_ms.min(time_at(segment, dirty_from)?);
                }
            }
            plan.end = next.base_offset;
        }
        Ok((plan.dirty_bytes > 0).then_some(plan))
    }

    /// An error of reading a segment that is cleaned. Damage is noted, and the next pass leaves it as it is.
    pub(super) fn cannot_clean(segment: &Segment, error: io::Error) -> LogError {
        if is_damage(&error) {
            // Where even that fails, the next pass meets the damage again.
            let _ = segment.find_damage();
        }
        Self::read_failed(segment, error)
    }

    fn build_map(
        &self,
        plan: &Plan,
        transactions: &CleanedTransactions,
        room: usize,
        truncations: u64,
    ) -> Result<KeyMap, LogError> {
        let mut map = KeyMap::new(plan.dirty_from..plan.end, room, truncations);
        let segments = self.segments();
        let first = segments.partition_point(|segment| segment.base_offset <= plan.dirty_from).saturating_sub(1);
        for segment in segments.iter().skip(first).take_while(|segment| segment.base_offset < plan.end) {
            let failed = |error| Self::cannot_clean(segment, error);
            for found in segment.scan(0, segment.size()).map_err(failed)? {
                self.log_dir.cleaning.check()?;
                let found = found.map_err(failed)?;
                if found.header.next_offset() <= plan.dirty_from {
                    continue;
                }
                if !found.header.is_control() && !transactions.is_aborted(&found.header) {
                    let batch = read_batch(segment, &found).map_err(failed)?;
                    if !map.add_keys(&batch).map_err(failed)? {
                        return Ok(map);
                    }
                }
                map.end = found.header.next_offset();
            }
        }
        map.end = plan.end;
        Ok(map)
    }
}

/// Time of the segment's first batch that is not wholly below `offset`; `i64::MAX` where it has none or says no time.
fn time_at(segment: &Segment, offset: i64) -> io::Result<i64> {
    let found = segment.around_damage(|| segment.find_offset(offset.max(segment.base_offset), segment.size()))?;
    Ok(found.map(|found| first_time(&found.header)).filter(|time| *time >= 0).unwrap_or(i64::MAX))
}

fn first_time(header: &BatchHeader) -> i64 {
    // With a delete horizon that stands where the first record's time was.
    let is_first = header.timestamp_type() == TimestampType::CreateTime && header.delete_horizon_ms().is_none();
    if is_first { header.base_timestamp } else { header.max_timestamp }
}
