//! Converts the names and values in messages from a database's encoding to UTF-8, with the characters that it was given.

use super::{
    reader::Reader,
    tuple::{Cell, Tuple},
};
use crate::error::Result;
use bytes::{BufMut, Bytes};
use std::collections::{BTreeSet, HashMap};

/// Replaces a character without an equivalent. It is not valid UTF-8, so the value is rejected if its column is captured.
const INVALID: &[u8] = &[0xFF];

/// The converter of one stream. A character is its bytes as a big-endian number.
#[derive(Debug)]
pub(crate) struct Transcoder {
    /// The bytes of a character that begins with 0x8E, with 0x8F, and with another byte beyond ASCII.
    widths: [usize; 3],
    characters: HashMap<u32, Box<[u8]>>,
    unknown: BTreeSet<u32>,
    /// Whether the messages belong to a part of a transaction, and so have its id.
    is_in_part: bool,
}

impl Transcoder {
    /// `encoding` is PostgreSQL's name for it.
    pub(crate) fn new(encoding: &str) -> Self {
        let widths = match encoding {
            "EUC_TW" => [4, 3, 2],
            _ if encoding.starts_with("EUC_") => [2, 3, 2],
            _ => [1; 3],
        };
        Self { widths, characters: HashMap::new(), unknown: BTreeSet::new(), is_in_part: false }
    }

    /// Takes a character's equivalent, if it has one.
    pub(crate) fn add(&mut self, character: u32, text: Option<&str>) {
        self.characters.insert(character, text.map_or(INVALID, str::as_bytes).into());
    }

    /// Converts the stream's next message. If it has unknown characters, it stays as it is, and they are returned.
    pub(crate) fn convert(&mut self, message: &mut Bytes) -> Result<BTreeSet<u32>> {
        let mut read = Reader(message);
        let kind = read.u8()?;
        self.is_in_part = kind == b'S' || (self.is_in_part && kind != b'E');
        // The fields before the first name or row.
        let head = match kind {
            b'O' => 8,
            b'M' => 9 + 4 * usize::from(self.is_in_part),
            b'R' | b'I' | b'U' | b'D' => 4 + 4 * usize::from(self.is_in_part),
            _ => return Ok(BTreeSet::new()),
        };
        let mut out = Vec::with_capacity(message.len());
        out.push(kind);
        out.put_slice(read.bytes(head)?);
        match kind {
            b'O' | b'M' => self.name(&mut read, &mut out)?,
            b'R' => self.relation(&mut read, &mut out)?,
            _ => self.rows(&mut read, &mut out)?,
        }
        out.put_slice(read.0);
        if self.unknown.is_empty() {
            *message = out.into();
        }
        Ok(std::mem::take(&mut self.unknown))
    }

    fn relation(&mut self, read: &mut Reader<'_>, out: &mut Vec<u8>) -> Result<()> {
        self.name(read, out)?;
        self.name(read, out)?;
        // The replica identity, and the number of columns. Each has its flags, its name and its type.
        out.put_slice(read.bytes(3)?);
        while !read.0.is_empty() {
            out.push(read.u8()?);
            self.name(read, out)?;
            out.put_slice(read.bytes(8)?);
        }
        Ok(())
    }

    fn rows(&mut self, read: &mut Reader<'_>, out: &mut Vec<u8>) -> Result<()> {
        let mut value = Vec::new();
        while !read.0.is_empty() {
            out.push(read.u8()?);
            let mut row = Tuple::take(read)?;
            out.put_u16(row.len() as u16);
            while let Some(cell) = row.next()? {
                match cell {
                    Cell::Null => out.push(b'n'),
                    Cell::Unchanged => out.push(b'u'),
                    Cell::Text(text) => {
                        self.text(text, &mut value);
                        out.push(b't');
                        out.put_u32(value.len() as u32);
                        out.append(&mut value);
                    }
                }
            }
        }
        Ok(())
    }

    fn name(&mut self, read: &mut Reader<'_>, out: &mut Vec<u8>) -> Result<()> {
        let length = memchr::memchr(0, read.0).unwrap_or(read.0.len());
        self.text(read.bytes(length + 1)?, out);
        Ok(())
    }

    fn text(&mut self, mut text: &[u8], out: &mut Vec<u8>) {
        while let Some(start) = text.iter().position(|byte| !byte.is_ascii()) {
            let (ascii, rest) = text.split_at(start);
            let width = match rest.first() {
                Some(0x8E) => self.widths[0],
                Some(0x8F) => self.widths[1],
                _ => self.widths[2],
            };
            let bytes;
            (bytes, text) = rest.split_at(width.min(rest.len()));
            let character = bytes.iter().fold(0, |number, byte| (number << 8) | u32::from(*byte));
            out.put_slice(ascii);
            match self.characters.get(&character) {
                Some(converted) => out.put_slice(converted),
                None => _ = self.unknown.insert(character),
            }
        }
        out.put_slice(text);
    }
}
