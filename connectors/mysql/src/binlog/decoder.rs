//! Turns the raw events of a stream into [`Event`]s, and tracks the file and the position.

use super::{
    error::BinlogError,
    event::{Body, Event},
    gtid::GtidSet,
    gtid_events,
    payload::{Fragments, HEADER_BYTES, Payload, bounded},
    query::{self, QueryKind},
    rows::{Encoding, Rows, RowsKind},
    statement::{Statement, TableName},
    table_map::TableMap,
};
use crate::{
    datatype::Charset,
    flavor::{Flavor, ServerVersion},
    reader::{Malformed, Reader},
};
use bytes::{Buf as _, Bytes};
use levada_connector_api::Str;

// The types of the events that frame the others.
const ROTATE: u8 = 4;
pub(crate) const FORMAT_DESCRIPTION: u8 = 15;
const TABLE_MAP: u8 = 19;
const HEARTBEAT: u8 = 27;
const TRANSACTION_PAYLOAD: u8 = 40;
const HEARTBEAT_V2: u8 = 41;
const START_ENCRYPTION: u8 = 164;
const PARTIAL_ROW_DATA: u8 = 172;
// Flags of the header.
pub(crate) const FILE_IN_USE: u8 = 0x01;
const ARTIFICIAL: u16 = 0x20;
const IGNORABLE: u16 = 0x80;
/// The first release of MySQL whose table maps have a sign for YEAR.
const SIGNED_YEARS_SINCE: (u32, u32, u32) = (8, 0, 22);

#[derive(Clone, Copy)]
struct Header {
    timestamp: u32,
    code: u8,
    server_id: u32,
    size: u32,
    /// The lower 32 bits of the position after the event, or 0.
    end_position: u32,
    flags: u16,
}

impl Header {
    fn parse(event: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(event);
        let (timestamp, code, server_id) = (reader.u32()?, reader.u8()?, reader.u32()?);
        Ok(Self { timestamp, code, server_id, size: reader.u32()?, end_position: reader.u32()?, flags: reader.u16()? })
    }
}

/// The table that a raw event maps, if it is a table map. Its checksum is not verified.
pub(crate) fn mapped_table(event: &[u8], flavor: Flavor) -> Option<TableName> {
    Header::parse(event).ok().filter(|header| header.code == TABLE_MAP)?;
    let map = TableMap::parse(&Bytes::copy_from_slice(event.get(HEADER_BYTES..)?), flavor, true).ok()?;
    Some(TableName { database: map.database.to_string(), table: map.table.to_string() })
}

/// The most tables of a statement that are kept for an error (invariant 9).
const MAX_MAPPED: usize = 64;

/// The state of one stream.
pub(crate) struct Decoder {
    flavor: Flavor,
    has_checksums: bool,
    max_event_bytes: usize,
    file: Str,
    /// Where the last event of the file begins and ends.
    span: (u64, u64),
    /// The position in the first file before which events are skipped, until the stream has reached it.
    skips_to: Option<u64>,
    pushed: Option<Bytes>,
    payload: Payload,
    fragments: Fragments,
    /// Whether the current statement is logged but has no effect.
    is_void: bool,
    /// Whether the server that wrote the file counts YEAR among the types that have a sign.
    signs_years: bool,
    /// The database and the name of each table whose rows can follow.
    mapped: Vec<(Str, Str)>,
    /// Whether the last event was a table map. The maps of one statement are adjacent.
    is_mapping: bool,
}

impl Decoder {
    /// `has_checksums` applies until the first format description. `max_event_bytes` also limits decompressed events.
    pub(crate) fn new(flavor: Flavor, has_checksums: bool, max_event_bytes: usize) -> Self {
        Self {
            flavor,
            has_checksums,
            max_event_bytes,
            file: Str::default(),
            span: (0, 0),
            skips_to: None,
            pushed: None,
            payload: Payload::default(),
            fragments: Fragments::default(),
            is_void: false,
            signs_years: true,
            mapped: Vec::new(),
            is_mapping: false,
        }
    }

    /// Makes a stream that begins earlier in its file look like one that begins at `position`.
    pub(crate) fn skipping_to(self, position: Option<u64>) -> Self {
        Self { skips_to: position, ..self }
    }

    pub(crate) fn file(&self) -> &Str {
        &self.file
    }

    /// The position after the last event.
    pub(crate) fn position(&self) -> u64 {
        self.skips_to.unwrap_or(self.span.1)
    }

    /// Describes the current position for an error. An event that is too large is never read, so only the table maps
    /// before it show its table.
    pub(crate) fn place(&self) -> String {
        let position = format!("{}:{}", self.file, self.position());
        if self.mapped.is_empty() {
            return position;
        }

        let name =
            |(database, table): &(Str, Str)| TableName { database: database.to_string(), table: table.to_string() };
        let tables: Vec<_> = self.mapped.iter().map(name).collect();
        format!("{position} (in a change of {})", TableName::list(&tables))
    }

    fn track_tables(&mut self, body: &Body) {
        let was_mapping = std::mem::replace(&mut self.is_mapping, matches!(body, Body::TableMap(_)));
        match body {
            Body::TableMap(map) => {
                if !was_mapping {
                    self.mapped.clear();
                }
                if self.mapped.len() < MAX_MAPPED {
                    self.mapped.push((map.database.clone(), map.table.clone()));
                }
            }
            Body::Rows(_) | Body::Heartbeat => {}
            _ => self.mapped.clear(),
        }
    }

    /// Hands over an event. Call [`Self::next`] until it returns `None` before the next one.
    pub(crate) fn push(&mut self, raw: Bytes) {
        debug_assert!(self.pushed.is_none(), "the previous event was not read");
        self.pushed = Some(raw);
    }

    /// The pushed event, or the next of the events in it.
    pub(crate) fn next(&mut self) -> Result<Option<Event>, BinlogError> {
        loop {
            if let Some(inner) = self.payload.next_event(self.max_event_bytes)? {
                return self.inner_event(inner).map(Some);
            }
            let Some(raw) = self.pushed.take() else { return Ok(None) };
            let header = Header::parse(&raw)?;
            let body = self.verified_body(header, raw)?;
            self.advance(header, &body);
            if self.skips(header)? {
                continue;
            }
            match header.code {
                TRANSACTION_PAYLOAD => self.payload.open(&body)?,
                PARTIAL_ROW_DATA => {
                    if let Some(whole) = self.fragments.add(Reader::new(&body), self.max_event_bytes)? {
                        return self.inner_event(whole).map(Some);
                    }
                }
                HEARTBEAT | HEARTBEAT_V2 => return self.event(header, &body).map(Some),
                _ if self.fragments.is_unfinished() => return Err(Malformed.into()),
                _ => return self.event(header, &body).map(Some),
            }
        }
    }

    /// Checks the size and the checksum, and removes the header and the checksum.
    fn verified_body(&mut self, header: Header, mut raw: Bytes) -> Result<Bytes, BinlogError> {
        if raw.len() != bounded(header.size.into(), self.max_event_bytes)? {
            return Err(Malformed.into());
        }
        let is_description = header.code == FORMAT_DESCRIPTION;
        if self.has_checksums || is_description {
            let (covered, expected) =
                raw.split_last_chunk().filter(|_| raw.len() >= HEADER_BYTES + 4).ok_or(Malformed)?;
            let actual = if is_description {
                // It always has room for a checksum, after the number of the file's algorithm.
                self.has_checksums = match covered.last() {
                    Some(0) => false,
                    Some(1) => true,
                    _ => return Err(BinlogError::UnknownFormat),
                };
                let mut covered = covered.to_vec();
                covered[17] &= !FILE_IN_USE;
                crc32fast::hash(&covered)
            } else {
                crc32fast::hash(covered)
            };
            if self.has_checksums && actual != u32::from_le_bytes(*expected) {
                return Err(BinlogError::Checksum { code: header.code });
            }
            raw.truncate(raw.len() - 4);
        }
        raw.advance(HEADER_BYTES);
        Ok(raw)
    }

    fn advance(&mut self, header: Header, body: &[u8]) {
        let position = self.span.1;
        let is_generated = header.flags & ARTIFICIAL != 0 || matches!(header.code, HEARTBEAT | HEARTBEAT_V2);
        let size = if is_generated { 0 } else { header.size.into() };
        let expected = position.saturating_add(size);
        let end = match (header.end_position, header.code) {
            // These are sent from the start of the file, wherever the stream begins.
            (0, FORMAT_DESCRIPTION | START_ENCRYPTION) | (_, HEARTBEAT_V2) => position,
            (_, HEARTBEAT) if body != self.file.as_bytes() => position,
            // Since 11.4, MariaDB logs no position inside a transaction.
            (0, _) => expected,
            (low, _) if expected >> 32 == 0 => position.max(low.into()),
            (low, _) => expected.saturating_add_signed((low.wrapping_sub(expected as u32) as i32).into()),
        };
        self.span = (if end == position { end } else { end.saturating_sub(size) }, end);
    }

    /// Whether the current event precedes the start. The file's name and its format are needed all the same.
    fn skips(&mut self, header: Header) -> Result<bool, BinlogError> {
        let Some(start) = self.skips_to else { return Ok(false) };
        if header.code == FORMAT_DESCRIPTION || (header.code == ROTATE && self.file.is_empty()) {
            return Ok(false);
        }
        if self.span.1 > start || header.code == ROTATE {
            return Err(BinlogError::NoEvent);
        }
        self.skips_to.take_if(|_| self.span.1 == start);
        Ok(true)
    }

    fn inner_event(&mut self, mut raw: Bytes) -> Result<Event, BinlogError> {
        let header = Header::parse(&raw)?;
        if matches!(header.code, ROTATE | FORMAT_DESCRIPTION | TRANSACTION_PAYLOAD | PARTIAL_ROW_DATA) {
            return Err(Malformed.into());
        }
        raw.advance(HEADER_BYTES);
        self.event(header, &raw)
    }

    fn event(&mut self, header: Header, body: &Bytes) -> Result<Event, BinlogError> {
        let body = self.body(header, body)?;
        self.track_tables(&body);
        let (position, end_position) = self.span;
        Ok(Event { timestamp: header.timestamp, server_id: header.server_id, position, end_position, body })
    }

    fn body(&mut self, header: Header, body: &Bytes) -> Result<Body, BinlogError> {
        use Encoding::{CompressedV1, CompressedV2, Partial, V1, V2};
        use RowsKind::{Delete, Insert, Update};
        let (mut reader, limit) = (Reader::new(body), self.max_event_bytes);
        let rows = |kind, encoding| Rows::parse(body, kind, encoding, limit).map(Body::Rows);
        let by_offset = |first: u8| [Insert, Update, Delete][usize::from(header.code - first)];
        let text = |bytes| Charset::UTF8.decode(Bytes::copy_from_slice(bytes));
        Ok(match header.code {
            2 => self.query(body, QueryKind::Plain)?,
            18 => self.query(body, QueryKind::LoadData)?,
            165 => self.query(body, QueryKind::Compressed)?,
            16 => Body::Commit,
            TABLE_MAP => Body::TableMap(TableMap::parse(body, self.flavor, self.signs_years)?),
            23..=25 => rows(by_offset(23), V1)?,
            30..=32 => rows(by_offset(30), V2)?,
            39 => rows(Update, Partial)?,
            166..=168 => rows(by_offset(166), CompressedV1)?,
            169..=171 => rows(by_offset(169), CompressedV2)?,
            // The first byte is a length, which overflows.
            29 => Body::RowsQuery(text(body.get(1..).unwrap_or_default())),
            160 => Body::RowsQuery(text(body)),
            33 | 34 => Body::Gtid(gtid_events::untagged(reader, header.code == 34)?),
            42 => Body::Gtid(gtid_events::tagged(reader)?),
            162 => {
                let (event, is_void) = gtid_events::mariadb(reader, header.server_id)?;
                self.is_void = is_void;
                Body::Gtid(event)
            }
            35 => Body::PreviousGtids(GtidSet::decode(reader)?),
            // MariaDB also generates a list, to report the position after the transactions that it skipped.
            163 if header.flags & ARTIFICIAL != 0 => Body::Ignored,
            163 => Body::PreviousGtids(gtid_events::list(reader)?),
            38 => Body::XaPrepare { one_phase: reader.u8()? != 0, xid: gtid_events::xid(&mut reader, 4)? },
            26 => {
                let _number = reader.u16()?;
                Body::Incident { message: text(reader.prefixed(1).unwrap_or_default()).to_string() }
            }
            ROTATE => {
                let position = reader.u64()?;
                (self.file, self.span) = (text(reader.rest()), (position, position));
                Body::Rotate { file: self.file.clone(), position }
            }
            FORMAT_DESCRIPTION => {
                let (version, server, created) = (reader.u16()?, reader.take(50)?, reader.u32()?);
                if version != 4 || usize::from(reader.u8()?) != HEADER_BYTES {
                    return Err(BinlogError::UnknownFormat);
                }
                let server = ServerVersion::parse(&String::from_utf8_lossy(server));
                self.signs_years = self.flavor == Flavor::MariaDb || server.number >= SIGNED_YEARS_SINCE;
                Body::Format { server_started: created != 0 }
            }
            HEARTBEAT | HEARTBEAT_V2 => Body::Heartbeat,
            // A shutdown; the variables and files of a statement that follows; Group Replication's bookkeeping; MariaDB's
            // checkpoint, and its note that the file is encrypted. The server decrypts what it sends.
            3 | 5 | 9 | 11 | 13 | 14 | 17 | 28 | 36 | 37 | 161 | START_ENCRYPTION => Body::Ignored,
            _ if header.flags & IGNORABLE != 0 => Body::Ignored,
            code => return Err(BinlogError::UnknownEvent { code }),
        })
    }

    fn query(&self, body: &Bytes, kind: QueryKind) -> Result<Body, BinlogError> {
        let mut query = query::parse(body, kind, self.max_event_bytes)?;
        if self.is_void {
            query.statement = Statement::Other;
        }
        Ok(Body::Query(query))
    }
}
