//! The table of schemas and of topics that a batch is written with.

use super::{MAX_DEPTH, NONE, TYPES, flag, write};
use crate::{ConnectorError, Result, Schema};
use std::{collections::HashMap, sync::Arc};

/// The length of [`Schemas::first`].
const FIRST: usize = 8;

/// The schemas seen so far, each written once. Schemas are identified by address, so this table must not outlive the
/// borrow of the batch. Equal schemas at different addresses are deduplicated by their bytes.
#[derive(Default)]
pub(super) struct Schemas {
    /// The first few addresses, duplicated here for a linear search. Most batches have no more schemas than this, and
    /// the search is cheaper than hashing.
    first: Vec<(*const Schema, u32)>,
    by_address: HashMap<*const Schema, u32>,
    by_bytes: HashMap<Vec<u8>, u32>,
    table: Vec<u8>,
}

impl Schemas {
    /// Index of a schema or "none".
    pub(super) fn index(&mut self, schema: Option<&Arc<Schema>>) -> Result<u32> {
        schema.map_or(Ok(NONE), |schema| self.intern(schema, 0))
    }

    /// Index of a schema.
    pub(super) fn intern(&mut self, schema: &Arc<Schema>, depth: u32) -> Result<u32> {
        let address = Arc::as_ptr(schema);
        if let Some((_, index)) = self.first.iter().find(|(known, _)| *known == address) {
            return Ok(*index);
        }
        if let Some(index) = self.by_address.get(&address) {
            return Ok(*index);
        }
        if depth > MAX_DEPTH {
            return Err(ConnectorError::data(format!("a schema is nested deeper than {MAX_DEPTH} levels")));
        }
        let mut bytes = Vec::new();
        write::with_length(&mut bytes, |out| self.write(out, schema, depth + 1))?;
        let index = match self.by_bytes.get(&bytes) {
            Some(index) => *index,
            None => {
                let index = self.by_bytes.len() as u32;
                self.table.extend_from_slice(&bytes);
                self.by_bytes.insert(bytes, index);
                index
            }
        };
        self.by_address.insert(address, index);
        if depth == 0 && self.first.len() < FIRST {
            self.first.push((address, index));
        }
        Ok(index)
    }

    fn write(&mut self, out: &mut Vec<u8>, schema: &Schema, depth: u32) -> Result<()> {
        let kind = TYPES.iter().position(|kind| *kind == schema.kind).unwrap_or_default();
        let flags = [
            (schema.optional, flag::OPTIONAL),
            (schema.default.is_some(), flag::DEFAULT),
            (schema.name.is_some(), flag::NAME),
            (schema.version.is_some(), flag::VERSION),
            (schema.doc.is_some(), flag::DOC),
        ];
        let flags = flags.iter().filter(|(set, _)| *set).fold(0, |all, (_, flag)| all | flag);
        out.extend_from_slice(&[kind as u8, flags]);
        if let Some(name) = &schema.name {
            write::bytes(out, name.as_bytes())?;
        }
        if let Some(version) = schema.version {
            out.extend_from_slice(&version.to_le_bytes());
        }
        if let Some(doc) = &schema.doc {
            write::bytes(out, doc.as_bytes())?;
        }
        write::count(out, schema.parameters.len())?;
        for (name, value) in &schema.parameters {
            write::bytes(out, name.as_bytes())?;
            write::bytes(out, value.as_bytes())?;
        }
        write::count(out, schema.fields.len())?;
        for field in &schema.fields {
            write::bytes(out, field.name.as_bytes())?;
            let index = self.intern(&field.schema, depth)?;
            out.extend_from_slice(&index.to_le_bytes());
        }
        for part in [&schema.key_schema, &schema.value_schema] {
            let index = part.as_ref().map_or(Ok(NONE), |part| self.intern(part, depth))?;
            out.extend_from_slice(&index.to_le_bytes());
        }
        match &schema.default {
            Some(value) => write::value(out, self, value.into(), depth),
            None => Ok(()),
        }
    }

    /// Writes the list of the schemas seen so far.
    pub(super) fn write_list(&self, out: &mut Vec<u8>) -> Result<()> {
        write::count(out, self.by_bytes.len())?;
        out.extend_from_slice(&self.table);
        Ok(())
    }
}

/// Strings seen so far, each written once: topics, and source partitions.
#[derive(Default)]
pub(super) struct Texts<K> {
    last: Option<(K, u32)>,
    by_key: HashMap<K, u32>,
    by_text: HashMap<Vec<u8>, u32>,
    table: Vec<u8>,
}

impl<K: Copy + Eq + std::hash::Hash> Texts<K> {
    /// The index of the string that `key` identifies. The key is an address, valid while the batch is borrowed.
    pub(super) fn intern(&mut self, key: K, text: impl FnOnce() -> Vec<u8>) -> Result<u32> {
        if let Some((_, index)) = self.last.filter(|(last, _)| *last == key) {
            return Ok(index);
        }
        let index = match self.by_key.get(&key) {
            Some(index) => *index,
            None => self.add(text())?,
        };
        self.by_key.insert(key, index);
        self.last = Some((key, index));
        Ok(index)
    }

    fn add(&mut self, text: Vec<u8>) -> Result<u32> {
        let next = self.by_text.len() as u32;
        if let Some(index) = self.by_text.get(&text) {
            return Ok(*index);
        }
        write::bytes(&mut self.table, &text)?;
        self.by_text.insert(text, next);
        Ok(next)
    }

    /// Writes the list of the strings seen so far.
    pub(super) fn write_list(&self, out: &mut Vec<u8>) -> Result<()> {
        write::count(out, self.by_text.len())?;
        out.extend_from_slice(&self.table);
        Ok(())
    }
}
