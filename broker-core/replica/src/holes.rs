//! Puts loss markers in place of the records that a log has lost, so that readers can distinguish a loss from compaction.
//!
//! A sink reports the marked offsets (invariant 11). A follower appends the markers to its log, so the loss stays known
//! whichever replica leads.

use std::ops::Range;

use levada_broker_log::{LogError, LogRead, PartitionLog, ReadData};
use levada_wire::records::{BatchHeader, HEADER_LEN};

/// Prepends markers for the holes that `read` skips. `offsets` is the range that was requested. With
/// `from_files` no records may be held in memory, so the result has only the markers.
pub(super) async fn mark_skipped(
    log: &PartitionLog,
    read: LogRead,
    offsets: Range<i64>,
    from_files: bool,
) -> Result<LogRead, LogError> {
    // Recovery bridges a lost end with a segment that holds one empty batch.
    let is_placeholder = read.data.len() == HEADER_LEN
        && log.first_hole_after(read.first_offset).is_some_and(|hole| hole.start <= read.first_offset);
    let skipped_end = if is_placeholder {
        read.end_bound
    } else if read.data.is_empty() && !read.more && read.first_offset <= offsets.start {
        offsets.end
    } else {
        read.first_offset
    };
    let markers = markers(log, offsets.start..skipped_end.min(offsets.end));
    let (Some(first), Some(last)) = (markers.first(), markers.last()) else { return Ok(read) };
    let first_offset = first.base_offset;
    let mut slices = vec![markers.iter().flat_map(BatchHeader::to_bytes).collect()];
    if from_files || is_placeholder || read.data.is_empty() {
        let (data, end_bound) = (ReadData::Slices(slices), last.next_offset());
        return Ok(LogRead { data, first_offset, end_bound, more: end_bound < offsets.end, ..read });
    }
    // Some clients make no progress on a response without records.
    slices.extend(log.materialise(read.data).await?);
    Ok(LogRead { data: ReadData::Slices(slices), first_offset, ..read })
}

/// The markers for the holes in `skipped`, a range without readable records.
fn markers(log: &PartitionLog, skipped: Range<i64>) -> Vec<BatchHeader> {
    let (mut markers, mut next) = (Vec::new(), skipped.start);
    while next < skipped.end
        && let Some(hole) = log.first_hole_after(next).filter(|hole| hole.start < skipped.end)
    {
        // Without compaction, every skipped offset had a record.
        let end = if log.config().compact { hole.end.min(skipped.end) } else { skipped.end };
        next = next.max(hole.start);
        while next < end {
            // One marker for each leader epoch, because followers derive their epochs from the batches (invariant 3).
            let epoch = log.epoch_of(next).unwrap_or(0);
            let epoch_end = Some(log.end_offset_for_epoch(epoch).end_offset).filter(|offset| *offset > next);
            let marker = BatchHeader::loss_marker(next..epoch_end.map_or(end, |offset| offset.min(end)), epoch);
            next = marker.next_offset();
            markers.push(marker);
        }
    }
    markers
}

/// Shortens a loss marker at the front of `batches` to begin at `log_end`. A follower may have some of the records that
/// its leader has lost, and keeps them.
pub(super) fn trim_marker(batches: bytes::Bytes, log_end: i64) -> bytes::Bytes {
    match BatchHeader::parse(&batches) {
        Ok(marker) if marker.is_loss_marker() && marker.base_offset < log_end && log_end < marker.next_offset() => {
            let trimmed = BatchHeader::loss_marker(log_end..marker.next_offset(), marker.leader_epoch);
            [&trimmed.to_bytes()[..], batches.get(HEADER_LEN..).unwrap_or_default()].concat().into()
        }
        _ => batches,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_follower_appends_only_the_part_of_a_marker_that_it_lacks() {
        let marker = |offsets| BatchHeader::loss_marker(offsets, 3).to_bytes();
        let fetched = bytes::Bytes::from([marker(10..20), marker(20..30)].concat());
        assert_eq!(trim_marker(fetched.clone(), 10), fetched);
        assert_eq!(trim_marker(fetched, 15), [marker(15..20), marker(20..30)].concat());
    }
}
