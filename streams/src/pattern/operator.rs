//! Sorts records by timestamp up to stream time, matches them, and expires partial matches.

use super::{
    Match, Pattern,
    machine::Outcome,
    queue::{Due, Queue},
    state::KeyState,
};
use crate::{
    error::ProcessError,
    serde::{Nullable, window_end, with_window_end},
    store::{Held, Update},
    task::{Context, Operator, Raw, Row, RowKind},
    topology::{Make, StoreId},
};
use std::{collections::HashMap, marker::PhantomData, sync::Arc};

/// The first key byte of buffered records.
const WAITING: u8 = b'q';
/// The first key byte of timers.
const TIMER: u8 = b't';
/// The maximum number of records and timers that one advance of the watermark handles before the task can send and
/// commit.
const BATCH: usize = 2_000;
/// The state of a key with more records than this stays decoded.
const CACHED_FROM: usize = 16;
/// The maximum number of keys whose state stays decoded.
const MAX_CACHED: usize = 64;

/// Creates a result from a key and a match.
pub(crate) type Select<K, V, R> = Arc<dyn Fn(&K, &Match<V>) -> R + Send + Sync>;

struct Detect<K: Nullable, V: Nullable, R> {
    pattern: Arc<Pattern<V::NonNull>>,
    names: Arc<[Arc<str>]>,
    store: StoreId,
    select: Select<K::NonNull, V::NonNull, R>,
    timed_out: Option<Select<K::NonNull, V::NonNull, R>>,
    stream_time: i64,
    waiting: Queue,
    timers: Queue,
    /// Orders buffered records with equal timestamps. It keeps increasing across restarts.
    sequence: i64,
    /// The decoded state of keys that receive a burst of records.
    cache: HashMap<Vec<u8>, KeyState<V::NonNull>>,
    types: PhantomData<fn() -> (K, V)>,
}

impl<K: Nullable, V: Nullable, R: 'static> Detect<K, V, R> {
    /// The time up to which records are due, at stream time `time`.
    fn due_at(&self, time: i64) -> i64 {
        time.saturating_sub(self.pattern.grace.unwrap_or(0))
    }

    fn load(&mut self, ctx: Context<'_>, key: &[u8]) -> Result<KeyState<V::NonNull>, ProcessError> {
        match self.cache.remove(key) {
            Some(state) => Ok(state),
            // Seed record ids from the wall clock, so that they are never reused. A changelog that a crash truncated
            // then never pairs a partial match with the wrong records.
            None => ctx.read_store(self.store, |store| KeyState::load(store, key, (ctx.now().max(0) as u64) << 16)),
        }
    }

    /// The next stream time at which something in `state` expires.
    fn deadline(&self, ctx: Context<'_>, state: &KeyState<V::NonNull>) -> Option<i64> {
        let pattern = &self.pattern;
        // Partial matches expire by stream time only in these cases. Otherwise one key may lag far behind the others,
        // and only its own records end its partial matches.
        let follows_stream_time = pattern.keeps_latest_for().is_some()
            || pattern.grace.is_some()
            || self.timed_out.is_some()
            || ctx.watermark().is_some();
        let first = state.partials.list.iter().map(|one| one.start).chain(state.latest).min()?;
        Some(first.saturating_add(pattern.within.filter(|_| follows_stream_time)?))
    }

    /// Forwards the results in `outcome`, and saves the state.
    fn finish(
        &mut self,
        ctx: Context<'_>,
        row: Row<'_>,
        key: &[u8],
        mut state: KeyState<V::NonNull>,
        outcome: Outcome,
    ) -> Result<(), ProcessError> {
        if outcome.evicted > 0 && ctx.may_warn() {
            tracing::warn!(
                operator = %ctx.name(),
                "a key has too many partial matches, so the oldest are dropped; raise `with_max_partial_matches`"
            );
        }
        for _ in 0..outcome.evicted {
            ctx.dropped("a key has too many partial matches");
        }
        let Some(plain) = row.key::<K>(ctx)?.value() else { return Ok(()) };
        let within = self.pattern.within.unwrap_or(0);
        let timed_out = self.timed_out.iter().flat_map(|select| {
            outcome.timed_out.iter().map(move |one| (select, one, one.start.saturating_add(within)))
        });
        for (select, one, time) in timed_out.chain(outcome.matches.iter().map(|one| (&self.select, one, one.end))) {
            ctx.isolated(|| {
                let result = select(plain, &state.partials.view(&self.names, one));
                ctx.forward(row.with_value(&result).at(time))
            })?;
        }
        let timer = self.deadline(ctx, &state).filter(|due| state.timer.is_none_or(|timer| *due < timer));
        state.timer = timer.or(state.timer);
        ctx.write_store(self.store, |store, _| {
            timer.map_or(Ok(()), |due| self.timers.push(store, due, key, &[], row.timestamp))?;
            state.save(store, key, row.timestamp)
        })?;
        if state.partials.records.len() > CACHED_FROM {
            if self.cache.len() >= MAX_CACHED {
                self.cache.clear();
            }
            self.cache.insert(key.to_vec(), state);
        }
        Ok(())
    }

    /// Applies a record to the partial matches of its key. Timers before `now` may have fired.
    fn apply(&mut self, ctx: Context<'_>, row: Row<'_>, key: &[u8], now: i64) -> Result<(), ProcessError> {
        let (Some(value), time) = (row.value::<V>(ctx)?.value(), row.timestamp) else { return Ok(()) };
        let mut state = self.load(ctx, key)?;
        state.window_end = window_end(row.key::<K>(ctx)?);
        let mut may_start = true;
        if let Some(kept) = self.pattern.keeps_latest_for() {
            may_start = state.latest <= Some(time) && time.saturating_add(kept) >= now;
            state.latest = state.latest.max(Some(time));
        }
        let outcome = self.pattern.advance(&mut state.partials, &self.names, (value, time), may_start);
        if outcome.is_rejected {
            ctx.dropped("it is too late to start a match");
            ctx.late::<K, V>(row)?;
        }
        self.finish(ctx, row, key, state, outcome)
    }

    /// Ends the partial matches of a key that have expired at `now`.
    fn fire(&mut self, ctx: Context<'_>, timer: &Due, now: i64) -> Result<(), ProcessError> {
        let mut state = self.load(ctx, &timer.name)?;
        state.timer.take_if(|due| *due < now);
        state.latest.take_if(|latest| latest.saturating_add(self.pattern.keeps_latest_for().unwrap_or(0)) < now);
        let outcome = self.pattern.expire(&mut state.partials, now);
        let key =
            with_window_end(ctx.read_store(self.store, |_| Ok(K::from_record(Some(&timer.name))?))?, state.window_end);
        self.finish(ctx, Row::new(&key, &(), now, Context::no_headers()), &timer.name, state, outcome)
    }

    fn hold(&mut self, ctx: Context<'_>, row: Row<'_>, key: &[u8], value: &V::NonNull) -> Result<(), ProcessError> {
        self.sequence = (self.sequence + 1).max(ctx.now() << 16);
        let (new, window_end) =
            (Some(ctx.serialized(value, |bytes| Ok(bytes.to_vec()))?), window_end(row.key::<K>(ctx)?));
        let update = Update { new, old: None, timestamp: row.timestamp, headers: row.headers.clone(), window_end };
        let held = Held { key: Vec::new(), time: row.timestamp, update, prior: None }.encode();
        let name = [&self.sequence.to_be_bytes(), key].concat();
        ctx.write_store(self.store, |store, _| self.waiting.push(store, row.timestamp, &name, &held, row.timestamp))
    }

    fn release(&mut self, ctx: Context<'_>, due: &Due) -> Result<(), ProcessError> {
        let bytes = due.name.get(8..).unwrap_or_default();
        let (key, value, update) = ctx.read_store(self.store, |_| {
            let update = Held::decode(&due.value)?.update;
            Ok((
                with_window_end(K::from_record(Some(bytes))?, update.window_end),
                V::from_record(update.new.as_deref())?,
                update,
            ))
        })?;
        let raw = Raw { key: Some(bytes), value: update.new.as_deref(), timestamp: due.time, headers: &update.headers };
        ctx.buffered(raw, || self.apply(ctx, Row::new(&key, &value, due.time, &update.headers), bytes, due.time))
    }

    /// Matches the buffered records up to `until`, then fires the timers before it. Returns false after `limit` of
    /// them, if more are due.
    fn drain(&mut self, ctx: Context<'_>, until: i64, limit: usize) -> Result<bool, ProcessError> {
        for _ in 0..limit {
            if let Some(due) = ctx.write_store(self.store, |store, _| self.waiting.pop(store, until))? {
                self.release(ctx, &due)?;
                continue;
            }
            match ctx.write_store(self.store, |store, _| self.timers.pop(store, until.saturating_sub(1)))? {
                Some(timer) => self.fire(ctx, &timer, until)?,
                None => return Ok(true),
            }
        }
        Ok(false)
    }
}

impl<K: Nullable, V: Nullable, R: 'static> Operator for Detect<K, V, R> {
    fn process(&mut self, ctx: Context<'_>, row: Row<'_>) -> Result<(), ProcessError> {
        let (Some(key), Some(value)) = (row.key::<K>(ctx)?.value(), row.value::<V>(ctx)?.value()) else {
            ctx.dropped("a record for a pattern has a null key or value");
            return Ok(());
        };
        let before = self.stream_time;
        ctx.note_miscounted(|kind| {
            kind == RowKind::ReadWithoutTime || (kind == RowKind::Read && row.timestamp < self.due_at(before))
        });

        self.stream_time = ctx.time_after(before, row.timestamp);
        let due = self.due_at(self.stream_time);
        if self.pattern.grace.is_some() && row.timestamp < self.due_at(ctx.lateness_time(self.stream_time)) {
            ctx.dropped("it is later than the pattern's grace period");
            ctx.late::<K, V>(row)?;
        } else if row.timestamp <= due {
            self.drain(ctx, row.timestamp, usize::MAX)?;
            ctx.serialized(key, |key| self.apply(ctx, row, key, due))?;
        } else {
            ctx.serialized(key, |key| self.hold(ctx, row, key, value))?;
        }
        if self.stream_time > before {
            self.drain(ctx, due, usize::MAX)?;
        }
        Ok(())
    }

    fn advance(&mut self, ctx: Context<'_>) -> Result<bool, ProcessError> {
        self.stream_time = ctx.advanced_time(self.stream_time);
        self.drain(ctx, self.due_at(self.stream_time), BATCH)
    }

    fn window_time(&self) -> Option<(StoreId, i64)> {
        Some((self.store, self.stream_time))
    }

    fn resume(&mut self, _ctx: Context<'_>, time: i64) -> Result<(), ProcessError> {
        self.stream_time = time;
        Ok(())
    }
}

/// An operator that forwards the result of `select` for each match, and that of `timed_out` for each expired partial
/// match.
pub(crate) fn detect<K: Nullable, V: Nullable, R: 'static>(
    pattern: Pattern<V::NonNull>,
    store: StoreId,
    select: Select<K::NonNull, V::NonNull, R>,
    timed_out: Option<Select<K::NonNull, V::NonNull, R>>,
) -> Make<dyn Operator> {
    let (names, pattern) = (pattern.names(), Arc::new(pattern));
    Arc::new(move || {
        Box::new(Detect::<K, V, R> {
            pattern: pattern.clone(),
            names: names.clone(),
            store,
            select: select.clone(),
            timed_out: timed_out.clone(),
            stream_time: -1,
            waiting: Queue::new(WAITING),
            timers: Queue::new(TIMER),
            sequence: 0,
            cache: HashMap::new(),
            types: PhantomData,
        })
    })
}
