//! Reads one object: its values, and the keys, headers and timestamps in its sidecar objects.

use super::{
    bucket::{Bucket, unreadable},
    discovery::Candidate,
    lane::Current,
    local_copy::LocalCopy,
};
use crate::{config::SourceSettings, selection::SIDECAR_INFIXES};
use levada_connector_api::{Bytes, ConnectorError, Result, Schema, SchemaType, SourceRecord, Value};
use levada_connector_file_sink::sink::{restored_headers, restored_key};
use levada_formats::{Compression, Datum, FormatError, ParquetReader, ReadFormat, RecordReader, Unsigned64, detected};
use levada_store::{Download, Listed};
use std::{
    io::{self, Read},
    sync::{Arc, Mutex, PoisonError},
};

/// Why a download ended early. The format readers report only that it did.
type DownloadError = Arc<Mutex<Option<ConnectorError>>>;

/// An object's content, for the readers of formats.
struct ObjectBytes {
    download_error: DownloadError,
    bucket: Bucket,
    key: String,
    download: Box<dyn Download>,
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
            *self.download_error.lock().unwrap_or_else(PoisonError::into_inner) = Some(error);
            cause
        })
    }
}

/// An object being read.
pub(super) struct Reading {
    /// The read position.
    pub current: Current,
    /// The object.
    pub candidate: Candidate,
    values: Option<Box<dyn RecordReader>>,
    keys: Option<Box<dyn RecordReader>>,
    headers: Option<Box<dyn RecordReader>>,
    timestamps: Option<Box<dyn RecordReader>>,
    /// Whether reading can resume in the middle.
    divisible: bool,
    download_error: DownloadError,
}

fn failed(settings: &SourceSettings, key: &str, download_error: &DownloadError, error: FormatError) -> ConnectorError {
    if let Some(download_error) = download_error.lock().unwrap_or_else(PoisonError::into_inner).take() {
        return download_error;
    }
    unreadable(settings, key, error, "remove")
}

impl Reading {
    /// Opens an object, at a position.
    pub(super) fn open(
        settings: &SourceSettings,
        bucket: &Bucket,
        candidate: Candidate,
        current: Current,
    ) -> Result<Self> {
        let Candidate { object, selected } = &candidate;
        let download_error = DownloadError::default();
        let wrong = |error| failed(settings, &object.key, &download_error, error);
        let begin = |format: &ReadFormat, object: &Listed, at: u64| -> Result<(Box<dyn RecordReader>, bool)> {
            if *format == ReadFormat::Parquet {
                // Parquet is read from the end.
                let mut copy = LocalCopy::start(bucket, object)?;
                while !copy.copy_more(bucket)? {}
                let reader = ParquetReader::open_with(copy.into_file(), settings.limits, Unsigned64::Narrowest);
                return Ok((Box::new(reader.map_err(wrong)?), false));
            }

            let download = bucket.open(object, at)?;
            let configured = settings.compression.filter(|_| !download.is_decompressed());
            let bytes = ObjectBytes {
                download_error: Arc::clone(&download_error),
                bucket: bucket.clone(),
                key: object.key.clone(),
                download,
            };
            let (compression, input) = match (configured, at) {
                // The download starts in the middle, so there are no magic bytes to detect.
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
                let suffix = other.key.strip_prefix(stem.as_str()).unwrap_or_default().to_owned();
                let sort_key = SIDECAR_INFIXES.iter().position(|name| suffix.starts_with(name));
                if let Some(sort_key) = sort_key.and_then(|sort_key| beside.get_mut(sort_key)) {
                    let (mut reader, _) = begin(&format_of(&suffix, settings), &other, 0)?;
                    skip(&mut *reader, current.records).map_err(wrong)?;
                    *sort_key = Some(reader);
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
        Ok(Self { current, candidate, values, keys, headers, timestamps, divisible, download_error })
    }

    /// The next record; `None` at the end of the object.
    pub(super) fn next(&mut self, settings: &SourceSettings) -> Result<Option<SourceRecord>> {
        let (key, download_error) = (&self.candidate.object.key, &self.download_error);
        let number = self.current.records + 1;
        let wrong = |error| failed(settings, &format!("value {number} of {key}"), download_error, error);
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

/// A reader that started in the middle of an object.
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

/// The format of keys, headers and timestamps, by the object's name.
fn format_of(suffix: &str, settings: &SourceSettings) -> ReadFormat {
    match () {
        () if suffix.contains(".avro") => ReadFormat::Avro,
        () if suffix.ends_with(".parquet") => ReadFormat::Parquet,
        () if suffix.contains(".json") => ReadFormat::JsonLines,
        () => ReadFormat::Bytes(settings.separator.clone()),
    }
}

/// Adds schemas to strings and bytes, so that converters know their types.
fn typed((schema, value): Datum, format: &ReadFormat) -> Datum {
    match (schema, format) {
        (None, ReadFormat::Text(_)) => (Some(Arc::new(Schema::new(SchemaType::String))), value),
        (None, ReadFormat::Bytes(_) | ReadFormat::Chunks(_)) => {
            (Some(Arc::new(Schema::new(SchemaType::Bytes).optional())), value)
        }
        (schema, _) => (schema, value),
    }
}
