//! Why an event cannot be decoded.

use crate::{datatype::ValueError, reader::Malformed};

const DAMAGED: &str =
    "check the file with mysqlbinlog --verify-binlog-checksum, and take a new snapshot if it is damaged";

/// An event that cannot be decoded. The caller adds the position.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum BinlogError {
    #[error("an event is truncated or malformed; {DAMAGED}")]
    Malformed(#[from] Malformed),
    #[error("an event of type {code} does not match its checksum; {DAMAGED}")]
    Checksum { code: u8 },
    #[error("a compressed event cannot be decompressed ({reason}); {DAMAGED}")]
    Decompression { reason: String },
    #[error("an event has {size} bytes, and the limit is {limit}; raise binlog.event.max.bytes")]
    TooLarge { size: u64, limit: usize },
    #[error(
        "an event has the unknown type {code} and may contain changes; upgrade Levada, or turn off the server's feature that writes it"
    )]
    UnknownEvent { code: u8 },
    #[error("no event begins at this position; correct the connector's offset, or reset it for a new snapshot")]
    NoEvent,
    #[error("a transaction is compressed with the unknown algorithm {code}; set binlog_transaction_compression=OFF")]
    UnknownCompression { code: u64 },
    #[error("the binary log has an unknown format or checksum algorithm; use MySQL 8.0 or MariaDB 10.11, or later")]
    UnknownFormat,
    #[error("table {table} has a column of the unknown type {code}; exclude the table, or upgrade Levada")]
    UnknownType { table: String, code: u8 },
    #[error(
        "the binary log lacks the column names of {table}; set binlog_row_metadata=FULL on the server, and take a new \
         snapshot, because changes that were logged before cannot be read"
    )]
    NoColumnNames { table: String },
    #[error("a row event has {event} columns, but its table map has {table}; {DAMAGED}")]
    ColumnCount { event: usize, table: usize },
    #[error(
        "a column has the temporal format of MariaDB 5.3, whose precision is not in the binary log, and the table has \
         changed since; take a new snapshot"
    )]
    UnknownPrecision,
    /// Only this row is affected: decoding can continue after it.
    #[error("{source}")]
    Value { column: usize, source: ValueError },
}
