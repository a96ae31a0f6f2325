//! One object being read: its values, and the keys, headers and timestamps beside it.

use super::{
    bucket::{Bucket, unreadable},
    discovery::Candidate,
    lane::Current,
    selection::BESIDE_VALUES,
};
use crate::config::SourceSettings;
use levada_connector_api::{Bytes, ConnectorError, Result, Schema, SchemaType, SourceRecord, Value};
use levada_connector_kit::sink::{restored_headers, restored_key};
use levada_formats::{Compression, Datum, FormatError, ParquetReader, ReadFormat, RecordReader, Unsigned64, detected};
use levada_s3::{Download, Listed};
use std::{
    io::{self, Read, Seek, Write},
    sync::{Arc, Mutex, PoisonError},
};

/// Why an object's bytes ended early. Readers of formats only say that they did.
type Trouble = Arc<Mutex<Option<ConnectorError>>>;

/// An object's content, for the readers of formats.
struct ObjectBytes {
    trouble: Trouble,
    bucket: Bucket,
    key: String,
    download: Download,
}

impl ObjectBytes {
    fn next(&mut self, out: &mut [u8]) -> Result<usize> {
        self.download.read(out).map_err(|error| self.bucket.read_error(&self.key, error))
    }
}

impl Read for ObjectBytes {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        self.next(out).map_err(|error| {
            let cause = io::Error::other(error.to_string());
            *self.trouble.lock().unwrap_or_else(PoisonError::into_inner) = Some(error);
            cause
        })
    }
}

/// An object being read.
pub(super) struct Reading {
    /// How far.
    pub current: Current,
    /// What it is.
    pub candidate: Candidate,
    values: Option<Box<dyn RecordReader>>,
    keys: Option<Box<dyn RecordReader>>,
    headers: Option<Box<dyn RecordReader>>,
    timestamps: Option<Box<dyn RecordReader>>,
    /// Whether reading can begin in the middle.
    divisible: bool,
    trouble: Trouble,
}

fn failed(settings: &SourceSettings, key: &str, trouble: &Trouble, error: FormatError) -> ConnectorError {
    if let Some(trouble) = trouble.lock().unwrap_or_else(PoisonError::into_inner).take() {
        return trouble;
    }
    unreadable(settings, key, error, "remove")
}

impl Reading {
    /// Opens an object, in the middle where `known` says so.
    pub(super) fn open(
        settings: &SourceSettings,
        bucket: &Bucket,
        candidate: Candidate,
        known: Option<Current>,
    ) -> Result<Self> {
        let Candidate { object, selected } = &candidate;
        let new = Current {
            place: (selected.order, object.key.clone()),
            etag: object.etag.clone(),
            records: 0,
            position: None,
        };
        let known = known.filter(|known| known.place == new.place && known.etag == new.etag);
        let current = known.clone().unwrap_or(new);
        let trouble = Trouble::default();
        let wrong = |error| failed(settings, &object.key, &trouble, error);
        let begin = |format: &ReadFormat, object: &Listed, at: u64| -> Result<(Box<dyn RecordReader>, bool)> {
            let download = bucket.open(object, at)?;
            let configured = settings.compression.filter(|_| !download.is_decompressed());
            let bytes = ObjectBytes {
                trouble: Arc::clone(&trouble),
                bucket: bucket.clone(),
                key: object.key.clone(),
                download,
            };
            if *format == ReadFormat::Parquet {
                let reader = ParquetReader::open_with(on_disk(bytes)?, settings.limits, Unsigned64::Narrowest);
                return Ok((Box::new(reader.map_err(wrong)?), false));
            }
            let (compression, input) = match (configured, at) {
                // The first bytes are not those of the file.
                (_, 1..) => (Compression::None, Box::new(bytes) as Box<dyn Read + Send>),
                (Some(known), 0) => (known, Box::new(bytes) as _),
                (None, 0) => detected(Box::new(bytes)).map_err(|cause| wrong(FormatError::file(cause.to_string())))?,
            };
            let reader = format.reader_with(input, Some(compression), settings.limits).map_err(wrong)?;
            Ok((reader, compression == Compression::None))
        };
        let mut beside = [None, None, None];
        if let Some(stem) = &selected.stem {
            for other in bucket.list_few(&format!("{stem}."))? {
                let behind = other.key.strip_prefix(stem.as_str()).unwrap_or_default().to_owned();
                let place = BESIDE_VALUES.iter().position(|name| behind.starts_with(name));
                if let Some(place) = place.and_then(|place| beside.get_mut(place)) {
                    let (mut reader, _) = begin(&format_of(&behind, settings), &other, 0)?;
                    skip(&mut *reader, current.records).map_err(wrong)?;
                    *place = Some(reader);
                }
            }
        }
        let [keys, headers, timestamps] = beside;
        let (values, divisible) = if selected.tombstones {
            (None, false)
        } else {
            let position = current.position.filter(|position| *position > 0);
            let format = match (&settings.format, position) {
                (ReadFormat::Json, Some(_)) => ReadFormat::JsonLines,
                (format, _) => format.clone(),
            };
            let (mut reader, divisible) = begin(&format, object, position.unwrap_or(0))?;
            if position.is_none() {
                skip(&mut *reader, current.records).map_err(wrong)?;
            }
            (Some(reader), divisible)
        };
        let offset = current.position.unwrap_or(0);
        let values = values.map(|values| Box::new(Moved { inner: values, by: offset }) as Box<dyn RecordReader>);
        Ok(Self { current, candidate, values, keys, headers, timestamps, divisible, trouble })
    }

    /// The next record; `None` at the end of the object.
    pub(super) fn next(&mut self, settings: &SourceSettings) -> Result<Option<SourceRecord>> {
        let (key, trouble) = (&self.candidate.object.key, &self.trouble);
        let number = self.current.records + 1;
        let wrong = |error| failed(settings, &format!("value {number} of {key}"), trouble, error);
        let next = |reader: &mut Option<Box<dyn RecordReader>>| match reader {
            Some(reader) => reader.next().map_err(wrong),
            None => Ok(None),
        };
        let found_key = next(&mut self.keys)?;
        let (value_schema, value) = match next(&mut self.values)? {
            Some(datum) => typed(datum, &settings.format),
            None if self.candidate.selected.tombstones && found_key.is_some() => (None, Value::Null),
            None => return Ok(None),
        };
        let mut record = SourceRecord::new(Arc::clone(&self.candidate.selected.topic), value);
        record.value_schema = value_schema;
        record.partition = self.candidate.selected.partition;
        if let Some(entry) = found_key {
            (record.key_schema, record.key) = restored_key(entry);
        } else if settings.object_as_key {
            record.key_schema = Some(Arc::new(Schema::new(SchemaType::Bytes).optional()));
            record.key = Value::Bytes(Bytes::copy_from_slice(key.as_bytes()));
        }
        record.headers = next(&mut self.headers)?.map(|(_, entry)| restored_headers(&entry)).unwrap_or_default();
        if let Some((_, Value::Int64(time))) = next(&mut self.timestamps)? {
            record.timestamp = Some(time);
        }
        self.current.records += 1;
        if self.divisible {
            self.current.position = self.values.as_ref().and_then(|values| values.position());
        }
        Ok(Some(record))
    }
}

/// A reader that began in the middle.
struct Moved {
    inner: Box<dyn RecordReader>,
    by: u64,
}

impl RecordReader for Moved {
    fn next(&mut self) -> levada_formats::Result<Option<Datum>> {
        self.inner.next()
    }

    fn position(&self) -> Option<u64> {
        self.inner.position().map(|position| position + self.by)
    }
}

fn skip(reader: &mut dyn RecordReader, records: u64) -> levada_formats::Result<()> {
    for _ in 0..records {
        if reader.next()?.is_none() {
            break;
        }
    }
    Ok(())
}

/// Parquet files are read from their end.
fn on_disk(mut bytes: ObjectBytes) -> Result<std::fs::File> {
    let key = bytes.key.clone();
    let mut file = tempfile::tempfile_in(levada_connector_kit::spill_directory())
        .map_err(|cause| ConnectorError::retriable(format!("there is no space for {key} on disk: {cause}")))?;
    let mut buffer = vec![0; 256 * 1024];
    loop {
        let read = bytes.next(&mut buffer)?;
        let Some(piece) = buffer.get(..read).filter(|piece| !piece.is_empty()) else { break };
        file.write_all(piece)
            .map_err(|cause| ConnectorError::retriable(format!("there is no space for {key} on disk: {cause}")))?;
    }
    file.rewind().map_err(|cause| ConnectorError::fatal(cause.to_string()))?;
    Ok(file)
}

/// The format of keys, headers and timestamps, by the object's name.
fn format_of(behind: &str, settings: &SourceSettings) -> ReadFormat {
    match () {
        () if behind.contains(".avro") => ReadFormat::Avro,
        () if behind.ends_with(".parquet") => ReadFormat::Parquet,
        () if behind.contains(".json") => ReadFormat::JsonLines,
        () => ReadFormat::Bytes(settings.separator.clone()),
    }
}

/// Texts and bytes get their schemas, so that converters know them.
fn typed((schema, value): Datum, format: &ReadFormat) -> Datum {
    match (schema, format) {
        (None, ReadFormat::Text(_)) => (Some(Arc::new(Schema::new(SchemaType::String))), value),
        (None, ReadFormat::Bytes(_) | ReadFormat::Chunks(_)) => {
            (Some(Arc::new(Schema::new(SchemaType::Bytes).optional())), value)
        }
        (schema, _) => (schema, value),
    }
}
