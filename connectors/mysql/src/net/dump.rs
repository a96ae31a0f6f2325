//! The request for the binary log, and the stream of its events.

use super::{
    error::NetError,
    packets::{Packets, is_end},
};
use crate::{binlog::GtidSet, flavor::Flavor};
use bytes::{Buf as _, BufMut as _, Bytes};
use std::time::Duration;

const COM_BINLOG_DUMP: u8 = 0x12;
const COM_BINLOG_DUMP_GTID: u8 = 0x1e;
const NON_BLOCKING: u16 = 1;
/// MariaDB's flag. Without it, the positions of events would have gaps.
const SEND_ANNOTATIONS: u16 = 2;
const THROUGH_GTID: u16 = 4;
/// The position of a file's first event.
const FIRST_POSITION: u32 = 4;

/// Where the stream begins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum DumpStart {
    Position {
        file: String,
        position: u64,
    },
    /// With the first transaction that is not in the set.
    Gtids(GtidSet),
}

impl DumpStart {
    /// The position, if it does not fit into the command's 32 bits. The server then sends the whole file, and the reader must
    /// [skip to it](crate::binlog::Decoder::skipping_to).
    pub(crate) fn unreachable_position(&self) -> Option<u64> {
        match self {
            Self::Position { position, .. } if *position > u32::MAX.into() => Some(*position),
            _ => None,
        }
    }
}

/// A request for the binary log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DumpRequest {
    /// The server ends any other stream with this id.
    pub server_id: u32,
    pub start: DumpStart,
    /// How often an idle server sends a heartbeat event.
    pub heartbeat: Duration,
    /// Whether the stream ends at the current end of the log, instead of waiting for more.
    pub stop_at_end: bool,
}

impl DumpRequest {
    /// The statement that sets the variables which the server reads when it gets the command.
    pub(super) fn settings(&self, flavor: Flavor) -> String {
        let (nanos, algorithm) = (self.heartbeat.as_nanos(), "@@global.binlog_checksum");
        let specific = match (flavor, &self.start) {
            (Flavor::MySql, _) => {
                format!("@source_binlog_checksum = {algorithm}, @source_heartbeat_period = {nanos}")
            }
            (Flavor::MariaDb, DumpStart::Position { .. }) => "@mariadb_slave_capability = 4".to_owned(),
            (Flavor::MariaDb, DumpStart::Gtids(set)) => {
                format!("@mariadb_slave_capability = 4, @slave_connect_state = '{set}'")
            }
        };
        format!("SET @master_binlog_checksum = {algorithm}, @master_heartbeat_period = {nanos}, {specific}")
    }

    pub(super) fn command(&self, flavor: Flavor) -> Vec<u8> {
        let flags = if self.stop_at_end { NON_BLOCKING } else { 0 };
        let mut command = Vec::new();
        let (file, position) = match (&self.start, flavor) {
            (DumpStart::Gtids(set), Flavor::MySql) => {
                let set = set.encode();
                command.put_u8(COM_BINLOG_DUMP_GTID);
                command.put_u16_le(flags | THROUGH_GTID);
                command.put_u32_le(self.server_id);
                // An empty file name.
                command.put_u32_le(0);
                command.put_u64_le(FIRST_POSITION.into());
                command.put_u32_le(set.len() as u32);
                command.extend(set);
                return command;
            }
            (DumpStart::Gtids(_), Flavor::MariaDb) => ("", FIRST_POSITION),
            (DumpStart::Position { file, position }, _) => {
                (&**file, u32::try_from(*position).unwrap_or(FIRST_POSITION))
            }
        };
        command.put_u8(COM_BINLOG_DUMP);
        command.put_u32_le(position.max(FIRST_POSITION));
        command.put_u16_le(flags | if flavor == Flavor::MariaDb { SEND_ANNOTATIONS } else { 0 });
        command.put_u32_le(self.server_id);
        command.extend_from_slice(file.as_bytes());
        command
    }
}

/// The events of the binary log, not yet decoded.
pub(crate) struct BinlogStream {
    packets: Packets,
    has_checksums: bool,
    stops_at_end: bool,
    has_ended: bool,
}

impl BinlogStream {
    pub(super) fn new(packets: Packets, has_checksums: bool, stops_at_end: bool) -> Self {
        Self { packets, has_checksums, stops_at_end, has_ended: false }
    }

    /// Whether the events before the first format description have a checksum.
    pub(crate) fn has_checksums(&self) -> bool {
        self.has_checksums
    }

    /// Waits for the next event; `None` at the end of a stream that stops there. It is safe to cancel.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, NetError> {
        if self.has_ended {
            return Ok(None);
        }
        let message = self.packets.read().await?;
        self.event(message)
    }

    /// The next event, if it has already arrived.
    pub(crate) fn next_buffered(&mut self) -> Result<Option<Bytes>, NetError> {
        self.packets.buffered()?.map_or(Ok(None), |message| self.event(message))
    }

    /// The events that [`Self::next_buffered`] will return.
    pub(crate) fn peek(&self) -> impl Iterator<Item = &[u8]> {
        self.packets.peek().filter_map(|message| message.strip_prefix(&[0]))
    }

    fn event(&mut self, mut message: Bytes) -> Result<Option<Bytes>, NetError> {
        if message.first() == Some(&0) {
            message.advance(1);
            return Ok(Some(message));
        }
        if !is_end(&message) {
            return Err(NetError::Protocol { reason: "the server sent something other than a binary log event" });
        }
        if !self.stops_at_end {
            return Err(NetError::Closed { address: self.packets.address.clone() });
        }
        self.has_ended = true;
        Ok(None)
    }
}
