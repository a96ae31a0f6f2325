//! Writes the polls of one source task, and sends each template only once.

use super::{
    NONE, PACKED_VERSION, SOURCE,
    encode::{self, Writer, write_source},
    schemas::Schemas,
    template::{self, MAX_EXPANDED_BYTES, MAX_TEMPLATE_BYTES, Shape},
    write,
};
use crate::{
    Result,
    block::ValueRef,
    packed::{Cell, PackedBatch, PolledRecord, RecordTemplate, Row},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak},
};

/// Writes the polls of one task. One [`SourceReader`](crate::abi::batch::SourceReader) must read all its batches in order.
#[derive(Debug, Default)]
pub struct SourceWriter {
    /// Whether the host reads layout 2.
    packs: bool,
    /// The templates that the reader has, by their addresses.
    sent: BTreeMap<usize, Sent>,
    /// The ids of the templates that the next batch releases.
    released: Vec<u32>,
    /// The ids below `id_count` that no template has.
    free_ids: Vec<u32>,
    id_count: u32,
}

#[derive(Debug)]
struct Sent {
    /// Prevents the address from being reused.
    template: Weak<RecordTemplate>,
    id: u32,
    shape: Shape,
}

fn address(template: &Arc<RecordTemplate>) -> usize {
    Arc::as_ptr(template) as usize
}

impl SourceWriter {
    /// Sets the latest layout that the host reads. It is 1 until then.
    pub fn set_max_version(&mut self, max_version: u32) {
        self.packs = max_version >= u32::from(PACKED_VERSION);
    }

    /// Encodes a poll. An empty batch has no bytes.
    pub fn write(&mut self, batch: PackedBatch) -> Result<Vec<u8>> {
        if batch.records.is_empty() && batch.checkpoints.is_empty() {
            return Ok(Vec::new());
        }
        if !self.packs {
            return write_source(&batch.unpack());
        }

        let encoded = self.write_packed(&batch);
        if encoded.is_ok() {
            self.released.clear();
        } else {
            // The reader never gets the templates of this batch, so both sides start again without any.
            self.release(|_, _| true);
        }
        encoded
    }

    fn write_packed(&mut self, batch: &PackedBatch) -> Result<Vec<u8>> {
        let mut writer = Writer::new(SOURCE, PACKED_VERSION, batch.records.len());
        self.write_templates(&mut writer.prefix, &batch.records)?;

        let mut room = MAX_EXPANDED_BYTES;
        for record in &batch.records {
            writer.record(|out, tables| {
                let unpacked;
                let plain = match record {
                    PolledRecord::Plain(record) => record,
                    PolledRecord::Packed(template, row) => {
                        if let Some(sent) = self.sent.get(&address(template))
                            && write_row(out, &mut tables.schemas, sent, row, &mut room)?
                        {
                            return Ok(());
                        }
                        unpacked = template.record(row.clone());
                        &unpacked
                    }
                };

                out.extend_from_slice(&NONE.to_le_bytes());
                tables.source_record(out, plain)
            })?;
        }

        let mut out = writer.finish()?;
        encode::checkpoints(&mut out, &batch.checkpoints)?;
        Ok(out)
    }

    /// Writes the lists of the released and the new templates. The records of one that exceeds the limit are unpacked.
    fn write_templates(&mut self, out: &mut Vec<u8>, records: &[PolledRecord]) -> Result<()> {
        let mut used = BTreeSet::new();
        let mut new = Vec::new();
        for record in records {
            if let PolledRecord::Packed(template, _) = record
                && used.insert(address(template))
                && !self.sent.contains_key(&address(template))
            {
                new.push(template);
            }
        }

        let mut room = self.release(|_, sent| sent.template.strong_count() == 0);
        let mut added = Vec::new();
        for template in new {
            let (encoded, shape) = template::encode(template)?;
            if shape.bytes > room {
                room = self.release(|address, _| !used.contains(&address));
            }
            if shape.bytes > room {
                break;
            }

            room -= shape.bytes;
            let id = self.take_id();
            self.sent.insert(address(template), Sent { template: Arc::downgrade(template), id, shape });
            added.push((id, encoded));
        }

        write::count(out, self.released.len())?;
        out.extend(self.released.iter().flat_map(|id| id.to_le_bytes()));

        write::count(out, added.len())?;
        for (id, encoded) in added {
            out.extend_from_slice(&id.to_le_bytes());
            write::bytes(out, &encoded)?;
        }
        Ok(())
    }

    /// Releases the selected templates, and returns the bytes that the reader then has for new ones.
    fn release(&mut self, is_selected: impl Fn(usize, &Sent) -> bool) -> usize {
        let mut room = MAX_TEMPLATE_BYTES;
        self.sent.retain(|address, sent| {
            if is_selected(*address, sent) {
                self.released.push(sent.id);
                self.free_ids.push(sent.id);
                return false;
            }

            room -= sent.shape.bytes;
            true
        });

        // Consecutive failed polls release the same ids.
        self.released.sort_unstable();
        self.released.dedup();
        room
    }

    fn take_id(&mut self) -> u32 {
        self.free_ids.pop().unwrap_or_else(|| {
            self.id_count += 1;
            self.id_count - 1
        })
    }
}

/// Writes a row, and takes its expanded size from `room`. Returns false, and writes nothing, if it does not fit.
fn write_row(out: &mut Vec<u8>, schemas: &mut Schemas, sent: &Sent, row: &Row, room: &mut usize) -> Result<bool> {
    let start = out.len();
    out.extend_from_slice(&sent.id.to_le_bytes());
    write::count(out, row.len())?;

    for index in 0..row.len() {
        row.with_cell(index, |cell| {
            let value = match cell {
                Cell::Text(text) => ValueRef::String(text),
                Cell::Bytes(bytes) => ValueRef::Bytes(bytes),
                Cell::Value(value) => value.into(),
            };
            write::value(out, schemas, value, sent.shape.depth)
        })?;
    }

    let Some(left) = room.checked_sub(sent.shape.expanded_bytes(out.len() - start)) else {
        out.truncate(start);
        return Ok(false);
    };
    *room = left;
    Ok(true)
}
