//! The keys that the sink's topics have carried. They distinguish a source's rows in a target from those of other writers.

use crate::{
    feed::Sink,
    log::{Log, Offsets},
    pipeline::Wire,
};
use levada_bus::ConsumedRecord;
use levada_connector_api::{ErrorKind, Result, Value};
use levada_table_format::records::is_announcement;
use std::{collections::BTreeSet, sync::Arc};
use xxhash_rust::xxh3::xxh3_128;

/// The limits of the filter's size (invariant 9). Between them it has 32 bits for each record.
const WORDS: (i64, i64) = (1 << 12, 1 << 22);
/// The bits that a key sets. With 32 bits for each key, about five in a million other keys match.
const PROBES: u64 = 8;

/// A Bloom filter of the keys of some topics.
pub(crate) struct WrittenKeys {
    filter: Vec<u64>,
    /// The topics that have lost their first records, and whose sink has `preset=mirror`. Such a sink shares its tables with
    /// no other, so all their rows count as the source's, and the topics are not read.
    trusted: BTreeSet<Arc<str>>,
}

impl WrittenKeys {
    /// Reads the records that `topics` still have.
    pub(crate) fn read(topics: &BTreeSet<Arc<str>>, sink: &Sink<'_>, log: Log<'_>) -> Result<Self> {
        let mut positions = log.host.positions_in(topics)?;

        let trusted = positions.iter().filter(|position| position.start > 0 && sink.host.is_mirror());
        let trusted: BTreeSet<_> = trusted.map(|position| Arc::clone(&position.partition.topic)).collect();
        positions.retain(|position| !trusted.contains(&position.partition.topic));

        let records: i64 = positions.iter().map(|position| position.end - position.start).sum();
        let words = (records / 2).clamp(WORDS.0, WORDS.1);
        let mut keys = Self { filter: vec![0; words as usize], trusted };

        let starts: Offsets = positions.iter().map(|position| (position.partition.clone(), position.start)).collect();
        let ends: Offsets = positions.into_iter().map(|position| (position.partition, position.end)).collect();
        log.read(&starts, &ends, |fetched| {
            // No row of the source has the key of an announcement.
            for raw in fetched.records.iter().filter(|raw| !is_announcement(&raw.headers)) {
                for (word, mask) in keys.bits(sink, &fetched.partition.topic, raw)?.into_iter().flatten() {
                    keys.filter[word] |= mask;
                }
            }
            Ok(())
        })?;
        Ok(keys)
    }

    /// Whether the row with this record's key counts as the source's. Outside a mirror, one whose records have all expired
    /// does not, because it looks like a row of another writer.
    pub(crate) fn contains(&self, sink: &Sink<'_>, (partition, raw): &Wire) -> Result<bool> {
        if self.trusted.contains(&partition.topic) {
            return Ok(true);
        }

        let bits = self.bits(sink, &partition.topic, raw)?;
        Ok(bits.is_some_and(|mut bits| bits.all(|(word, mask)| self.filter[word] & mask != 0)))
    }

    /// The bits of a record's key, if it has a valid one. Only its values count, because a key column may have been renamed.
    fn bits(
        &self,
        sink: &Sink<'_>,
        topic: &str,
        raw: &ConsumedRecord,
    ) -> Result<Option<impl Iterator<Item = (usize, u64)> + use<>>> {
        let text = match sink.stages.key_of(topic, raw) {
            Err(error) if error.kind == ErrorKind::Retriable => return Err(error),
            Ok(Value::Null) | Err(_) => return Ok(None),
            Ok(Value::Struct(key)) => format!("{topic} {:?}", key.values),
            Ok(key) => format!("{topic} {key:?}"),
        };
        let (hash, size) = (xxh3_128(text.as_bytes()), self.filter.len() as u64 * 64);
        let place = move |probe: u64| (hash as u64).wrapping_add(probe.wrapping_mul((hash >> 64) as u64 | 1)) % size;
        Ok(Some((0..PROBES).map(place).map(|bit| ((bit / 64) as usize, 1 << (bit % 64)))))
    }
}
