//! The rows that hold a key's partial matches. No row grows with a burst: each record has a row of its own, and partial matches, which
//! refer to records by id, are spread over pages.
//!
//! The prefix bytes are ordered so that a row reaches the changelog before the rows that refer to it.

use super::{
    machine::{Partial, Partials},
    matched::Run,
};
use crate::{
    serde::Serde,
    store::{Order, StateStore, StoreError},
};
use bytes::{Buf, BufMut, TryGetError};
use std::sync::Arc;

/// First byte of a record's row, which the key and the record's id follow.
const RECORD: u8 = b'e';
/// First byte of the pages after the first one.
const PAGE: u8 = b'j';
/// First byte of a key's own row: its times and its first page.
const HEAD: u8 = b'k';
/// The prefix of a head row. In the earlier format a head starts with a step index, and has the records inside its
/// partial matches.
const FORMAT: [u8; 2] = [0xff, 1];
/// A page accepts no further partial match beyond this size.
const PAGE_BYTES: usize = 128 * 1024;

impl From<TryGetError> for StoreError {
    fn from(_: TryGetError) -> Self {
        Self("a partial match is damaged".to_owned())
    }
}

/// The stored state of one key.
pub(super) struct KeyState<V> {
    pub partials: Partials<V>,
    /// Largest timestamp of the key's records in ms, where the pattern needs it.
    pub latest: Option<i64>,
    /// When the key's timer is due, in ms.
    pub timer: Option<i64>,
    /// The window end, which the serialized key omits.
    pub window_end: Option<i64>,
    /// Records from this id on have no row yet.
    unsaved_from: u64,
    /// Pages in the store, the head included.
    pages: u64,
}

fn row(prefix: u8, key: &[u8], number: u64) -> Vec<u8> {
    [&[prefix], (key.len() as u32).to_be_bytes().as_slice(), key, &number.to_be_bytes()].concat()
}

impl<V: Serde> KeyState<V> {
    /// Reads the state of `key`. If there is none, its records get ids from `first_id` on.
    pub(super) fn load(store: &StateStore, key: &[u8], first_id: u64) -> Result<Self, StoreError> {
        let partials = Partials::new(first_id);
        let mut state = Self { partials, latest: None, timer: None, window_end: None, unsaved_from: 0, pages: 0 };
        let Some(head) = store.rows().get(&[&[HEAD], key].concat())? else { return Ok(state) };
        let Some(mut head) = head.value().strip_prefix(&FORMAT) else {
            state.pages = 1;
            read_earlier_format(head.value(), &mut state.partials)?;
            return Ok(state);
        };
        for time in [&mut state.latest, &mut state.timer, &mut state.window_end] {
            *time = Some(head.try_get_i64()?).filter(|time| *time >= 0);
        }
        (state.unsaved_from, state.pages) = (head.try_get_u64()?, head.try_get_u64()?);
        let Partials { list, records, next_id } = &mut state.partials;
        *next_id = state.unsaved_from;
        read_page(head, list)?;
        for number in 1..state.pages {
            if let Some(page) = store.rows().get(&row(PAGE, key, number))? {
                read_page(page.value(), list)?;
            }
        }
        let first = list.iter().flat_map(|one| &one.runs).map(|run| run.first).min().unwrap_or(*next_id);
        let records = Arc::make_mut(records);
        store.rows().range(
            &row(RECORD, key, first),
            Some(&row(RECORD, key, *next_id)),
            Order::Forward,
            &mut |found, value| {
                records.insert(found.last_chunk().map_or(0, |id| u64::from_be_bytes(*id)), V::decode(value.value())?);
                Ok(true)
            },
        )?;
        Ok(state)
    }

    /// Writes what has changed, and removes what is no longer needed.
    pub(super) fn save(&mut self, store: &mut StateStore, key: &[u8], timestamp: i64) -> Result<(), StoreError> {
        for id in self.partials.remove_unused().into_iter().filter(|id| *id < self.unsaved_from) {
            store.key_values_mut()?.put_deferred(&row(RECORD, key, id), None, timestamp)?;
        }
        for (id, value) in self.partials.records.range(self.unsaved_from..) {
            let mut bytes = Vec::new();
            value.encode(&mut bytes)?;
            store.key_values_mut()?.put_deferred(&row(RECORD, key, *id), Some(&bytes), timestamp)?;
        }
        self.unsaved_from = self.partials.next_id;
        let pages = self.to_pages();
        for number in 0..self.pages.max(pages.len() as u64) {
            let at = if number == 0 { [&[HEAD], key].concat() } else { row(PAGE, key, number) };
            store.key_values_mut()?.put_deferred(&at, pages.get(number as usize).map(Vec::as_slice), timestamp)?;
        }
        self.pages = pages.len() as u64;
        Ok(())
    }

    fn to_pages(&self) -> Vec<Vec<u8>> {
        if self.partials.list.is_empty() && self.latest.is_none() {
            return Vec::new();
        }
        let (mut pages, mut page) = (Vec::new(), Vec::new());
        for one in &self.partials.list {
            if page.len() > PAGE_BYTES {
                pages.push(std::mem::take(&mut page));
            }
            write_partial(&mut page, one);
        }
        pages.push(page);
        let mut head = FORMAT.to_vec();
        for time in [self.latest, self.timer, self.window_end] {
            head.put_i64(time.unwrap_or(-1));
        }
        head.put_u64(self.partials.next_id);
        head.put_u64(pages.len() as u64);
        if let Some(first) = pages.first_mut() {
            *first = [&head[..], first].concat();
        }
        pages
    }
}

fn write_partial(out: &mut Vec<u8>, one: &Partial) {
    out.put_u16(one.step as u16);
    out.put_u32(one.count);
    out.put_u8(u8::from(one.has_passed));
    out.put_i64(one.start);
    out.put_i64(one.end);
    out.put_u16(one.closed.len() as u16);
    for step in &one.closed {
        out.put_u16(*step);
    }
    out.put_u32(one.runs.len() as u32);
    for run in &one.runs {
        out.put_u16(run.step);
        out.put_u64(run.first);
        out.put_u32((run.last - run.first) as u32);
    }
}

/// The fields that both formats start a partial match with.
fn read_position(bytes: &mut &[u8]) -> Result<Partial, StoreError> {
    let (step, count, has_passed) = (usize::from(bytes.try_get_u16()?), bytes.try_get_u32()?, bytes.try_get_u8()? == 1);
    Ok(Partial {
        step,
        count,
        has_passed,
        start: bytes.try_get_i64()?,
        end: bytes.try_get_i64()?,
        ..Partial::default()
    })
}

fn read_page(mut bytes: &[u8], list: &mut Vec<Partial>) -> Result<(), StoreError> {
    while !bytes.is_empty() {
        let mut one = read_position(&mut bytes)?;
        for _ in 0..bytes.try_get_u16()? {
            one.closed.push(bytes.try_get_u16()?);
        }
        for _ in 0..bytes.try_get_u32()? {
            let (step, first) = (bytes.try_get_u16()?, bytes.try_get_u64()?);
            one.runs.push(Run { step, first, last: first.saturating_add(u64::from(bytes.try_get_u32()?)) });
        }
        list.push(one);
    }
    Ok(())
}

/// Reads the earlier format, which does not record which records are shared. The first records of all partial matches
/// get their ids before any other record. So a match with several records still discards the partial matches that began
/// during it.
fn read_earlier_format<V: Serde>(mut bytes: &[u8], partials: &mut Partials<V>) -> Result<(), StoreError> {
    let mut values = Vec::new();
    while !bytes.is_empty() {
        let one = read_position(&mut bytes)?;
        for position in 0..bytes.try_get_u32()? {
            let (step, requested) = (bytes.try_get_u16()?, bytes.try_get_u32()? as usize);
            let (value, rest) =
                bytes.split_at_checked(requested).ok_or(TryGetError { requested, available: bytes.len() })?;
            values.push((position > 0, partials.list.len(), step, V::decode(value)?));
            bytes = rest;
        }
        partials.list.push(one);
    }
    values.sort_by_key(|(is_later, ..)| *is_later);
    for (_, index, step, value) in values {
        let id = partials.next_id;
        Arc::make_mut(&mut partials.records).insert(id, value);
        partials.list[index].runs.push(Run { step, first: id, last: id });
        partials.next_id += 1;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Materialized, MemoryStore, Pattern, outputs::Outputs, topology::StoreKind};

    fn store() -> StateStore {
        StateStore::open(
            0,
            Materialized::default().spec("s".into(), StoreKind::KeyValue),
            Box::new(MemoryStore::default()),
        )
        .unwrap()
    }

    #[test]
    fn partial_matches_of_the_earlier_format_complete() {
        let mut store = store();
        // Step 0, one record, none passed, from 5 to 5; one record of step 0 with 2 bytes.
        let stored = [
            &[0, 0, 0, 0, 0, 1, 0][..],
            &5_i64.to_be_bytes(),
            &5_i64.to_be_bytes(),
            &[0, 0, 0, 1, 0, 0, 0, 0, 0, 2],
            b"a1",
        ]
        .concat();
        store.rows_mut().put(&mut Outputs::default(), b"kkey", Some(&stored.repeat(2)), 5).unwrap();
        KeyState::<String>::load(&store, b"key", 70).unwrap().save(&mut store, b"key", 5).unwrap();
        let mut state = KeyState::<String>::load(&store, b"key", 0).unwrap();
        let pattern = Pattern::begin("a", |_: &String, _| false).followed_by("b", |_, _| true);
        let matches = pattern.advance(&mut state.partials, &pattern.names(), (&"b".to_owned(), 6), true).matches;
        let found: Vec<_> = matches
            .iter()
            .map(|one| state.partials.view(&pattern.names(), one).values().cloned().collect::<String>())
            .collect();
        assert_eq!(found, ["a1b"]);
        state.save(&mut store, b"key", 6).unwrap();
        store.rows().range(&[], None, Order::Forward, &mut |key, _| panic!("{key:?} is left")).unwrap();
    }

    #[test]
    fn many_fragmented_partial_matches_are_spread_over_pages() {
        let (mut store, mut log) = (store(), Outputs::default());
        let mut state = KeyState::<String>::load(&store, b"key", 0).unwrap();
        let runs: Vec<_> = (0..100).map(|id| Run { step: 0, first: 2 * id, last: 2 * id }).collect();
        state.partials.list = vec![Partial { runs, closed: vec![1], ..Partial::default() }; 1000];
        state.save(&mut store, b"key", 0).unwrap();
        store.flush(&mut log).unwrap();
        assert!(log.records().iter().all(|change| log.value(change).unwrap().len() < 2 * PAGE_BYTES));
        assert_eq!(KeyState::<String>::load(&store, b"key", 0).unwrap().partials.list, state.partials.list);
    }
}
