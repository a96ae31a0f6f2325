//! Buffers the records of a file: the newer ones in memory, and the older ones on disk.

use super::spill::{Extent, Spill};
use levada_connector_api::{Bytes, ConnectorError, Result, SinkRecord, Value, abi::batch};
use std::mem;

/// Records in order.
#[derive(Debug, Default)]
pub(super) struct Batch {
    spilled: Vec<Extent>,
    records: Vec<SinkRecord>,
    bytes: usize,
}

impl Batch {
    /// Adds a record and returns its memory use.
    pub(super) fn push(&mut self, record: SinkRecord) -> usize {
        let bytes = weight(&record);
        self.bytes += bytes;
        self.records.push(record);
        bytes
    }

    /// Bytes in memory.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Discards all buffered records, and returns the memory that this frees.
    pub(super) fn clear(&mut self) -> usize {
        self.records.clear();
        self.spilled.clear();
        mem::take(&mut self.bytes)
    }

    /// Moves the records in memory to disk, and returns the memory that this frees. Returns `None` if the spill limit
    /// is reached.
    pub(super) fn spill(&mut self, spill: &mut Spill) -> Result<Option<usize>> {
        if self.records.is_empty() {
            return Ok(Some(0));
        }
        let bytes = batch::write_sink(&self.records)?;
        let kept = spill.keep(&bytes).map_err(|cause| {
            ConnectorError::retriable(format!("records can't wait on disk, set buffer.spill.directory: {cause}"))
        })?;
        let Some(extent) = kept else { return Ok(None) };
        self.spilled.push(extent);
        self.records = Vec::new();
        Ok(Some(mem::take(&mut self.bytes)))
    }

    /// Passes the records to `take` in order, one chunk at a time.
    pub(super) fn each(self, mut take: impl FnMut(Vec<SinkRecord>) -> Result<()>) -> Result<()> {
        for extent in self.spilled {
            let bytes = extent.read().map_err(|cause| {
                ConnectorError::fatal(format!("records that waited on disk can't be read: {cause}"))
            })?;
            take(batch::read_sink(Bytes::from(bytes))?)?;
        }
        if self.records.is_empty() { Ok(()) } else { take(self.records) }
    }
}

/// The approximate memory use of a record.
fn weight(record: &SinkRecord) -> usize {
    let headers: usize = record.headers.iter().map(|header| 100 + header.key.len() + heap(&header.value)).sum();
    size_of::<SinkRecord>() + heap(&record.key) + heap(&record.value) + headers
}

fn heap(value: &Value) -> usize {
    let all = |values: &[Value]| values.iter().map(|value| size_of::<Value>() + heap(value)).sum::<usize>();
    match value {
        Value::String(text) => text.len(),
        Value::Bytes(bytes) => bytes.len(),
        Value::Array(items) => all(items),
        Value::Map(entries) => {
            entries.iter().map(|(key, value)| 2 * size_of::<Value>() + heap(key) + heap(value)).sum()
        }
        Value::Struct(structure) => 48 + all(&structure.values),
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_connector_api::testkit::record;

    #[test]
    fn keeps_record_order_across_disk_and_memory() {
        let home = tempfile::tempdir().unwrap();
        let mut spill = Spill::new(home.path().to_owned(), 1 << 20);
        let mut batch = Batch::default();
        for offset in 0..10 {
            batch.push(record("t", 0, offset, Value::Int64(offset)));
            if offset % 3 == 0 {
                assert!(batch.spill(&mut spill).unwrap().unwrap() > 0);
            }
        }
        let mut offsets = Vec::new();
        let taken = batch.each(|records| {
            offsets.extend(records.iter().map(|record| record.offset));
            Ok(())
        });
        taken.unwrap();
        assert_eq!(offsets, (0..10).collect::<Vec<_>>());
        let mut full = Batch::default();
        full.push(record("t", 0, 0, Value::Int64(1)));
        assert!(full.spill(&mut Spill::new(home.path().to_owned(), 1)).unwrap().is_none() && full.bytes() > 0);
    }
}
