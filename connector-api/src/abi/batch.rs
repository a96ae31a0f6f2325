//! The binary layout of record batches, which lets many records cross the boundary in one call.
//!
//! All numbers are little-endian and nothing is aligned. `text` and `bytes` are a `u32` length and as
//! many bytes; text is UTF-8. A list is a `u32` count and its items. An index that is `0xFFFFFFFF`
//! stands for "none".
//!
//! ```text
//! batch      "LVB1"  kind u8 (1 source, 2 sink)  version u8 (1)  zero u16
//!            topics list of text
//!            schemas list of schema
//!            records list of record
//!            source only:  partitions list of text (a JSON object each)
//!                          checkpoints list of checkpoint
//! record     length u32 (of what follows)
//!            topic u32 (index)
//!            partition i32 (source: -1 is none)
//!            timestamp i64 (milliseconds; source: the least i64 is none)
//!            sink only:  offset i64,  timestamp type u8 (0 CreateTime, 1 LogAppendTime)
//!            key schema u32 (index or none),  key value
//!            value schema u32 (index or none),  value value
//!            headers list of { name text, schema u32 (index or none), value value }
//!            sink only, where a transform has changed the topic:  original topic u32 (index)
//! value      tag u8, then by tag
//!              0 null     -            6 float32  4 bytes
//!              1 boolean  u8 0 or 1    7 float64  8 bytes
//!              2 int8     1 byte       8 string   text
//!              3 int16    2 bytes      9 bytes    bytes
//!              4 int32    4 bytes     10 array    list of value
//!              5 int64    8 bytes     11 map      list of { key value, value value }
//!                                     12 struct   schema u32 (index), a value for each of its fields
//! schema     length u32 (of what follows)
//!            type u8 (0 int8, 1 int16, 2 int32, 3 int64, 4 float32, 5 float64, 6 boolean, 7 string,
//!                     8 bytes, 9 array, 10 map, 11 struct)
//!            flags u8 (1 optional, 2 has default, 4 has name, 8 has version, 16 has doc)
//!            name text, version i32, doc text (each only with its flag)
//!            parameters list of { name text, value text }
//!            fields list of { name text, schema u32 (index) }
//!            key schema u32 (index or none),  value schema u32 (index or none)
//!            default value (only with its flag)
//! checkpoint after u32,  partition u32 (index),  offset text (a JSON object)
//!            reach u8 (0 all records before it, 1 those of its own partition)
//! ```
//!
//! A schema refers only to earlier schemas. A reader skips unknown bytes at the end of a part that has a `length`;
//! later minor versions add fields there.
//!
//! # Layout 2
//! After the call [`BatchLayout`](crate::extension::calls::BatchLayout), a poll may have [packed records](crate::packed).
//!
//! ```text
//! batch      "LVB1"  kind u8 (1)  version u8 (2)  zero u16
//!            released list of id u32 (an unknown id is ignored)
//!            templates list of { id u32, template }
//!            topics, schemas, records, partitions and checkpoints as above
//! template   length u32 (of what follows)
//!            schemas list of schema (for the indexes in this template)
//!            topic text
//!            key schema u32 (index or none),  key part
//!            value schema u32 (index or none),  value part
//!            headers as in a record
//! part       tag u8, then by tag
//!              0 constant  value
//!              1 cell      u32 (index; a cell that the row lacks is null)
//!              2 struct    schema u32 (index), a part for each of its fields
//! record     length u32 (of what follows)
//!            template u32 (id or none)
//!            with a template:  cells list of value
//!            without:  the rest of a record of layout 1
//! ```
//!
//! A template stays valid for the task's later polls until it is released. A task's templates have at most 2 MiB
//! together. The rows of a batch expand to at most 256 MiB: each counts as its template without the schemas, plus its
//! length times the most parts that name one cell. [`SourceWriter`] unpacks the records that exceed these limits.
//!
//! # Validation
//! Invariant 9: readers accept untrusted input. Every length is checked against the remaining bytes, nothing is
//! allocated by a declared count, and depth is bounded ([`MAX_DEPTH`], [`MAX_SCHEMA_NODES`]).

pub use crate::batch_codec::{
    MAX_DEPTH, MAX_SCHEMA_NODES, SourceReader, SourceWriter, read_sink, read_sink_block, read_source, write_sink,
    write_sink_records, write_source,
};
pub(super) use crate::batch_codec::{is_sink_batch, write_source_records};
