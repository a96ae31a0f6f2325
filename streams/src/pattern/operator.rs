//! Keeps partial matches in a store, by key, and those that end by time also by the time when they do.

use super::{Match, Pattern, machine::Partial};
use crate::{
    error::ProcessError,
    serde::{Nullable, Serde},
    store::{Order, StoreError},
    task::{Context, Operator, Row},
    topology::{Make, StoreId},
};
use std::{marker::PhantomData, sync::Arc};

/// First byte of rows by key.
const BY_KEY: u8 = b'k';
/// First byte of rows by time.
const BY_TIME: u8 = b't';

type Select<K, V, R> = Arc<dyn Fn(&K, &Match<V>) -> R + Send + Sync>;

struct Detect<K: Nullable, V: Nullable, R> {
    pattern: Arc<Pattern<V::NonNull>>,
    names: Arc<[Arc<str>]>,
    store: StoreId,
    select: Select<K::NonNull, V::NonNull, R>,
    stream_time: i64,
    types: PhantomData<fn() -> (K, V)>,
}

impl<K: Nullable, V: Nullable, R: 'static> Detect<K, V, R> {
    fn load(&self, ctx: Context<'_>, key: &[u8]) -> Result<Vec<Partial<V::NonNull>>, ProcessError> {
        let row = [&[BY_KEY], key].concat();
        ctx.read_store(self.store, |store| {
            let Some(row) = store.get(&row)? else { return Ok(Vec::new()) };
            read(row.value(), &self.names)
        })
    }

    fn save(
        &self,
        ctx: Context<'_>,
        key: &[u8],
        partial: &[Partial<V::NonNull>],
        timestamp: i64,
    ) -> Result<(), ProcessError> {
        let row = [&[BY_KEY], key].concat();
        ctx.write_store(self.store, |store, log| {
            if partial.is_empty() {
                return if store.get(&row)?.is_some() { store.put(log, &row, None, timestamp) } else { Ok(()) };
            }
            let written = write(partial)?;
            if store.get(&row)?.is_some_and(|before| before.value() == written) {
                return Ok(());
            }
            store.put(log, &row, Some(&written), timestamp)?;
            let waiting = partial.iter().filter(|one| self.pattern.only_waits(one)).min_by_key(|one| one.found.start);
            if let (Some(one), Some(within)) = (waiting, self.pattern.within) {
                let due = one.found.start.saturating_add(within).max(0);
                let row = [&[BY_TIME], due.to_be_bytes().as_slice(), key].concat();
                if store.get(&row)?.is_none() {
                    store.put(log, &row, Some(&[]), timestamp)?;
                }
            }
            Ok(())
        })
    }

    fn emit(
        &self,
        ctx: Context<'_>,
        row: Row<'_>,
        key: &[u8],
        found: &[Match<V::NonNull>],
    ) -> Result<(), ProcessError> {
        if found.is_empty() {
            return Ok(());
        }
        let read = || Ok::<_, StoreError>((K::NonNull::decode(key)?, K::from_record(Some(key))?));
        let (plain, own) = ctx.read_store(self.store, |_| read())?;
        for one in found {
            let result = (self.select)(&plain, one);
            ctx.forward(row.with_key(&own).with_value(&result).at(one.end()))?;
        }
        Ok(())
    }

    /// Ends the partial matches of all keys whose time is over.
    fn expire(&self, ctx: Context<'_>, row: Row<'_>) -> Result<(), ProcessError> {
        let until = [&[BY_TIME], self.stream_time.max(0).to_be_bytes().as_slice()].concat();
        let due = ctx.read_store(self.store, |store| {
            let mut due = Vec::new();
            store.range(&[BY_TIME], Some(&until), Order::Forward, &mut |row, _| {
                due.push(row.to_vec());
                Ok(true)
            })?;
            Ok(due)
        })?;
        for entry in due {
            ctx.write_store(self.store, |store, log| store.put(log, &entry, None, self.stream_time))?;
            let key = entry.get(9..).unwrap_or_default();
            let mut partial = self.load(ctx, key)?;
            let found = self.pattern.expire(&mut partial, self.stream_time);
            self.save(ctx, key, &partial, self.stream_time)?;
            self.emit(ctx, row, key, &found)?;
        }
        Ok(())
    }
}

impl<K: Nullable, V: Nullable, R: 'static> Operator for Detect<K, V, R> {
    fn process(&mut self, ctx: Context<'_>, row: Row<'_>) -> Result<(), ProcessError> {
        let (Some(key), Some(value)) = (row.key::<K>(ctx)?.value(), row.value::<V>(ctx)?.value()) else {
            ctx.dropped("a record for a pattern has a null key or value");
            return Ok(());
        };
        if row.timestamp > self.stream_time {
            self.stream_time = row.timestamp;
            if self.pattern.ends_by_time() {
                self.expire(ctx, row)?;
            }
        }
        ctx.serialized(key, |key| {
            let mut partial = self.load(ctx, key)?;
            let mut found = self.pattern.expire(&mut partial, row.timestamp);
            found.extend(self.pattern.advance(&mut partial, &self.names, value, row.timestamp));
            self.save(ctx, key, &partial, row.timestamp)?;
            self.emit(ctx, row, key, &found)
        })
    }
}

/// An operator that forwards what `select` makes of each match.
pub(crate) fn detect<K: Nullable, V: Nullable, R: 'static>(
    pattern: Pattern<V::NonNull>,
    store: StoreId,
    select: impl Fn(&K::NonNull, &Match<V::NonNull>) -> R + Send + Sync + 'static,
) -> Make<dyn Operator> {
    let (names, pattern, select): (_, _, Select<_, _, R>) = (pattern.names(), Arc::new(pattern), Arc::new(select));
    Arc::new(move || {
        let (pattern, names, select) = (pattern.clone(), names.clone(), select.clone());
        Box::new(Detect::<K, V, R> { pattern, names, store, select, stream_time: -1, types: PhantomData })
    })
}

/// Step, count, whether a record has passed, start and end, and the records with their steps.
fn write<V: Serde>(partial: &[Partial<V>]) -> Result<Vec<u8>, StoreError> {
    let mut out = Vec::new();
    for one in partial {
        out.extend_from_slice(&(one.step as u16).to_be_bytes());
        out.extend_from_slice(&one.count.to_be_bytes());
        out.push(u8::from(one.has_passed));
        out.extend_from_slice(&one.found.start.to_be_bytes());
        out.extend_from_slice(&one.found.end.to_be_bytes());
        out.extend_from_slice(&(one.found.records.len() as u32).to_be_bytes());
        for (step, value) in &one.found.records {
            out.extend_from_slice(&step.to_be_bytes());
            let at = out.len();
            out.extend_from_slice(&[0; 4]);
            value.encode(&mut out)?;
            let length = (out.len() - at - 4) as u32;
            out[at..at + 4].copy_from_slice(&length.to_be_bytes());
        }
    }
    Ok(out)
}

fn read<V: Serde>(mut bytes: &[u8], names: &Arc<[Arc<str>]>) -> Result<Vec<Partial<V>>, StoreError> {
    fn number<const N: usize>(bytes: &mut &[u8]) -> Result<[u8; N], StoreError> {
        let damaged = || StoreError("a partial match is damaged".to_owned());
        let (number, rest) = bytes.split_first_chunk::<N>().ok_or_else(damaged)?;
        *bytes = rest;
        Ok(*number)
    }
    let bytes = &mut bytes;
    let mut partial = Vec::new();
    while !bytes.is_empty() {
        let step = usize::from(u16::from_be_bytes(number(bytes)?));
        let count = u32::from_be_bytes(number(bytes)?);
        let has_passed = number::<1>(bytes)? == [1];
        let (start, end) = (i64::from_be_bytes(number(bytes)?), i64::from_be_bytes(number(bytes)?));
        let mut records = Vec::new();
        for _ in 0..u32::from_be_bytes(number(bytes)?) {
            let step = u16::from_be_bytes(number(bytes)?);
            let length = u32::from_be_bytes(number(bytes)?) as usize;
            let damaged = || StoreError("a partial match is damaged".to_owned());
            let (value, rest) = bytes.split_at_checked(length).ok_or_else(damaged)?;
            *bytes = rest;
            records.push((step, V::decode(value)?));
        }
        partial.push(Partial { step, count, has_passed, found: Match { names: names.clone(), records, start, end } });
    }
    Ok(partial)
}
