//! The events that identify transactions.

use super::{
    gtid::{Gtid, GtidSet, Source, read_tag},
    statement::Xid,
};
use crate::{
    flavor::Flavor,
    reader::{Malformed, Reader},
};
use uuid::Uuid;

/// In MySQL's commit time, the bit that says that the original server's time follows.
const HAS_ORIGINAL_TIME: u64 = 1 << 55;
// MariaDB's flags.
const STANDALONE: u8 = 1;
const GROUP_COMMIT_ID: u8 = 2;
const PREPARED_XA: u8 = 64;
const COMPLETED_XA: u8 = 128;
// MariaDB's extra flags.
const START_ALTER: u8 = 2;
const ROLLBACK_ALTER: u8 = 8;

/// The first event of a transaction or of a statement that commits itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct GtidEvent {
    /// `None` if MySQL runs without GTIDs.
    pub gtid: Option<Gtid>,
    /// When the original server committed it. MariaDB does not log this.
    pub commit_time_us: Option<i64>,
    /// Whether the event stands for `BEGIN`, as it can in MariaDB.
    pub begins: bool,
    /// Set if the event stands for `XA START`, as it can in MariaDB.
    pub xa: Option<Xid>,
}

/// MySQL's event for a GTID without a tag, or for a transaction without a GTID.
pub(super) fn untagged(mut reader: Reader<'_>, is_anonymous: bool) -> Result<GtidEvent, Malformed> {
    let _flags = reader.u8()?;
    let source = Source { uuid: Uuid::from_bytes(reader.array()?), tag: String::new() };
    let number = reader.u64()?;
    let mut commit_time = || {
        let _logical_clock = reader.take(17)?;
        let immediate = reader.uint(7)?;
        if immediate & HAS_ORIGINAL_TIME == 0 { Ok(immediate) } else { reader.uint(7) }
    };
    let gtid = (!is_anonymous).then_some(Gtid::MySql { source, number });
    Ok(GtidEvent { gtid, commit_time_us: commit_time().ok().and_then(known_time), ..GtidEvent::default() })
}

/// A change that was replicated from an old server has the time 0.
fn known_time(micros: u64) -> Option<i64> {
    i64::try_from(micros).ok().filter(|micros| *micros > 0)
}

/// MySQL's event for a GTID with a tag: numbered fields of variable-length integers, in ascending order.
pub(super) fn tagged(mut reader: Reader<'_>) -> Result<GtidEvent, Malformed> {
    // The format's version, the size, and the last field that a reader must know.
    for _ in 0..3 {
        variable(&mut reader)?;
    }
    let (mut uuid, mut number, mut tag, mut time) = ([0; 16], None, String::new(), 0);
    while !reader.is_empty() {
        match variable(&mut reader)? {
            1 => {
                for byte in &mut uuid {
                    *byte = variable(&mut reader)?.try_into().map_err(|_| Malformed)?;
                }
            }
            // The lowest bit is the sign.
            2 => number = Some(variable(&mut reader)? >> 1),
            3 => tag = read_tag(&mut reader)?,
            // The commit time on this server, and on the original one if that differs.
            6 | 7 => time = variable(&mut reader)?,
            0 | 4 | 5 => _ = variable(&mut reader)?,
            _ => break,
        }
    }
    let gtid = Gtid::MySql { source: Source { uuid: Uuid::from_bytes(uuid), tag }, number: number.ok_or(Malformed)? };
    Ok(GtidEvent { gtid: Some(gtid), commit_time_us: known_time(time), ..GtidEvent::default() })
}

/// An integer whose first byte has one trailing 1 for each further byte.
fn variable(reader: &mut Reader<'_>) -> Result<u64, Malformed> {
    let width = reader.rest().first().ok_or(Malformed)?.trailing_ones() as usize + 1;
    if width == 9 {
        reader.u8()?;
        return reader.u64();
    }
    Ok(reader.uint(width)? >> width)
}

/// MariaDB's event, and whether the statement after it has no effect: with `binlog_alter_two_phase`, an `ALTER TABLE` is
/// also logged when it starts and when it fails.
pub(super) fn mariadb(mut reader: Reader<'_>, server_id: u32) -> Result<(GtidEvent, bool), Malformed> {
    let (sequence, domain, flags) = (reader.u64()?, reader.u32()?, reader.u8()?);
    if flags & GROUP_COMMIT_ID != 0 {
        reader.u64()?;
    }
    let xid = if flags & (PREPARED_XA | COMPLETED_XA) != 0 { Some(xid(&mut reader, 1)?) } else { None };
    let event = GtidEvent {
        gtid: Some(Gtid::MariaDb { domain, server_id, sequence }),
        commit_time_us: None,
        begins: flags & STANDALONE == 0,
        xa: xid.filter(|_| flags & PREPARED_XA != 0),
    };
    Ok((event, reader.u8().is_ok_and(|extra| extra & (START_ALTER | ROLLBACK_ALTER) != 0)))
}

/// The id of an XA transaction, whose two lengths have `width` bytes each.
pub(super) fn xid(reader: &mut Reader<'_>, width: usize) -> Result<Xid, Malformed> {
    let (format, global, branch) = (reader.u32()? as i32, reader.uint(width)?, reader.uint(width)?);
    Ok(Xid { format, global: reader.take(global as usize)?.to_vec(), branch: reader.take(branch as usize)?.to_vec() })
}

/// MariaDB's list has an entry for each domain and server. A domain's last entry is its newest.
pub(super) fn list(mut reader: Reader<'_>) -> Result<GtidSet, Malformed> {
    let mut set = GtidSet::new(Flavor::MariaDb);
    for _ in 0..reader.u32()? & 0x0fff_ffff {
        set.add(&Gtid::MariaDb { domain: reader.u32()?, server_id: reader.u32()?, sequence: reader.u64()? });
    }
    Ok(set)
}
