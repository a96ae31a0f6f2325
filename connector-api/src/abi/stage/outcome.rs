//! The response of a stage, as values and as bytes.
//!
//! ```text
//! response   outcomes list of outcome (for the first records of the request, at least one)
//!            a batch of the changed records, up to the end (may be absent if there are none)
//! outcome    u8: 0 changed, 1 unchanged, 2 dropped,
//!                3 failed, then status u32, message text, trace text
//! ```

use crate::{
    ConnectorError, ErrorKind, Result, SinkRecord, SourceRecord,
    abi::{
        batch::{read_sink, read_source, write_sink, write_source_records},
        status,
    },
};
use bytes::{Buf, Bytes};

const CHANGED: u8 = 0;
const UNCHANGED: u8 = 1;
const DROPPED: u8 = 2;
const FAILED: u8 = 3;

/// Bytes that are kept of a failure's message, and of its trace. Both become headers of a dead letter record.
const MAX_TEXT_BYTES: usize = 16 << 10;

/// What a stage did with one record.
#[derive(Debug)]
pub enum Outcome<R> {
    /// This record replaces it.
    Changed(R),
    /// It passes as it is. For a predicate: true.
    Unchanged,
    /// It is dropped. For a predicate: false.
    Dropped,
    /// It failed, subject to the connector's `errors.*` keys.
    Failed(ConnectorError),
}

/// A kind of record that has a batch layout.
pub trait BatchRecord: Sized {
    /// Encodes a batch without checkpoints.
    fn write_batch(records: &[Self]) -> Result<Vec<u8>>;

    /// Decodes a batch; no bytes are an empty one.
    fn read_batch(bytes: Bytes) -> Result<Vec<Self>>;
}

impl BatchRecord for SourceRecord {
    fn write_batch(records: &[Self]) -> Result<Vec<u8>> {
        write_source_records(records, &[])
    }

    fn read_batch(bytes: Bytes) -> Result<Vec<Self>> {
        Ok(read_source(bytes)?.records)
    }
}

impl BatchRecord for SinkRecord {
    fn write_batch(records: &[Self]) -> Result<Vec<u8>> {
        write_sink(records)
    }

    fn read_batch(bytes: Bytes) -> Result<Vec<Self>> {
        read_sink(bytes)
    }
}

/// Encodes a response. A changed record that cannot be encoded becomes a failure of that record.
pub fn write_outcomes<R: BatchRecord>(outcomes: Vec<Outcome<R>>) -> Result<Vec<u8>> {
    let mut changed = Vec::new();
    let mut marks: Vec<Outcome<()>> = Vec::with_capacity(outcomes.len());
    for outcome in outcomes {
        marks.push(match outcome {
            Outcome::Changed(record) => {
                changed.push(record);
                Outcome::Changed(())
            }
            Outcome::Unchanged => Outcome::Unchanged,
            Outcome::Dropped => Outcome::Dropped,
            Outcome::Failed(error) => Outcome::Failed(error),
        });
    }
    let batch = R::write_batch(&changed).or_else(|_| {
        let mut encodable = Vec::new();
        let of_changed = marks.iter_mut().filter(|mark| matches!(mark, Outcome::Changed(())));
        for (mark, record) in of_changed.zip(changed) {
            match R::write_batch(std::slice::from_ref(&record)) {
                Ok(_) => encodable.push(record),
                Err(error) => *mark = Outcome::Failed(error),
            }
        }
        R::write_batch(&encodable)
    })?;
    let count = u32::try_from(marks.len()).map_err(|_| malformed("it has too many outcomes"))?;
    let mut out = count.to_le_bytes().to_vec();
    for mark in marks {
        match mark {
            Outcome::Changed(()) => out.push(CHANGED),
            Outcome::Unchanged => out.push(UNCHANGED),
            Outcome::Dropped => out.push(DROPPED),
            Outcome::Failed(error) => write_failure(&mut out, &error),
        }
    }
    out.extend_from_slice(&batch);
    Ok(out)
}

fn write_failure(out: &mut Vec<u8>, error: &ConnectorError) {
    out.push(FAILED);
    out.extend_from_slice(&status::of_error(error).to_le_bytes());
    let text = status::text_of(error);
    let (message, causes) = text.split_once('\0').unwrap_or((text.as_str(), ""));
    for text in [message, causes.replace('\0', "\nCaused by: ").as_str()] {
        let text = shortened(text);
        out.extend_from_slice(&(text.len() as u32).to_le_bytes());
        out.extend_from_slice(text.as_bytes());
    }
}

fn shortened(text: &str) -> &str {
    text.get(..text.floor_char_boundary(MAX_TEXT_BYTES)).unwrap_or(text)
}

/// Decodes the response to a batch of `sent` records. The bytes are untrusted.
pub fn read_outcomes<R: BatchRecord>(mut bytes: Bytes, sent: usize) -> Result<Vec<Outcome<R>>> {
    let count = bytes.try_get_u32_le().map_err(|_| truncated())? as usize;
    if count == 0 || count > sent {
        return Err(malformed(&format!("it has {count} outcomes for {sent} records")));
    }
    let mut marks: Vec<Outcome<()>> = Vec::with_capacity(count);
    for _ in 0..count {
        marks.push(match bytes.try_get_u8().map_err(|_| truncated())? {
            CHANGED => Outcome::Changed(()),
            UNCHANGED => Outcome::Unchanged,
            DROPPED => Outcome::Dropped,
            FAILED => Outcome::Failed(read_failure(&mut bytes)?),
            other => return Err(malformed(&format!("outcome {other} is unknown"))),
        });
    }
    let mut changed = R::read_batch(bytes)?.into_iter();
    let mismatch = || malformed("its batch does not have one record for each changed outcome");
    let outcome = |mark| match mark {
        Outcome::Changed(()) => changed.next().map(Outcome::Changed).ok_or_else(mismatch),
        Outcome::Unchanged => Ok(Outcome::Unchanged),
        Outcome::Dropped => Ok(Outcome::Dropped),
        Outcome::Failed(error) => Ok(Outcome::Failed(error)),
    };
    let outcomes = marks.into_iter().map(outcome).collect::<Result<Vec<_>>>()?;
    if changed.next().is_some() { Err(mismatch()) } else { Ok(outcomes) }
}

fn read_failure(bytes: &mut Bytes) -> Result<ConnectorError> {
    let status = bytes.try_get_i32_le().map_err(|_| truncated())?;
    let (mut text, trace) = (read_text(bytes)?, read_text(bytes)?);
    if !trace.is_empty() {
        text.push('\0');
        text.push_str(&trace);
    }
    let mut error = status::error_of(status, text.as_bytes());
    if error.kind == ErrorKind::Cancelled {
        // Stages are never cancelled, and the record must not count as handled.
        error.kind = ErrorKind::Fatal;
    }
    Ok(error)
}

fn read_text(bytes: &mut Bytes) -> Result<String> {
    let length = bytes.try_get_u32_le().map_err(|_| truncated())? as usize;
    if length > bytes.len() {
        return Err(truncated());
    }
    Ok(shortened(&String::from_utf8_lossy(&bytes.split_to(length))).replace('\0', " "))
}

fn truncated() -> ConnectorError {
    malformed("it is truncated")
}

fn malformed(what: &str) -> ConnectorError {
    ConnectorError::fatal(format!("the plugin's response to a batch is malformed: {what}"))
}
