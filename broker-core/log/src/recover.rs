//! After a stop that was not orderly, or where what is on the disk does not fit the checkpoints: everything past the recovery point is verified
//! and the torn tail cut. What was synced before stays, also behind damage.

use std::io;
use std::sync::Arc;

use levada_env::DiskFile;

use super::leader_epochs::LeaderEpochs;
use super::loader::Loader;
use super::losses::{Loss, LossKind};
use super::segment::{Found, IndexBuilder, LOG_SUFFIX, Segment, file_name, is_damage};

/// Distance of index entries, in bytes.
const INDEX_INTERVAL: u64 = 4096;

struct RecoveredSegment {
    next_offset: i64,
    cut: bool,
}

/// How far a segment is right.
struct Walked {
    end: u64,
    next_offset: i64,
    /// The offset from which on it has to go.
    cut_at: Option<i64>,
    /// Where the gap in front of the last batch begins, if there is a gap: that batch's base offset may be the damage.
    gap_at: Option<i64>,
    reason: String,
    indexes: IndexBuilder,
}

impl Loader<'_> {
    /// Verifies everything past the recovery point; all of it where the recovery point cannot be this log's, since it lies past the end.
    pub(super) fn recover(&mut self, segments: &mut Vec<Arc<Segment>>, epochs: &mut LeaderEpochs) -> io::Result<i64> {
        let log_end = self.recover_unsynced(segments, epochs)?;
        let recovery_point = self.known.recovery_point;
        // Where the checkpoint is certain to be this log's, what is missing below it is simply gone.
        if log_end >= recovery_point || self.known.held.is_some() {
            return Ok(log_end);
        }
        tracing::error!(partition = %self.name, log_end, recovery_point, "records that were on disk are damaged or gone, verifying the whole log");
        (self.known.recovery_point, self.known.certain) = (0, false);
        // Taken from the batches again, from the first on.
        *epochs = LeaderEpochs::default();
        self.recover_unsynced(segments, epochs)
    }

    /// Verifies what lies past the recovery point, cuts the log where it stops being right, makes what remains durable.
    fn recover_unsynced(&self, segments: &mut Vec<Arc<Segment>>, epochs: &mut LeaderEpochs) -> io::Result<i64> {
        let mut log_end = self.known.log_start_offset;
        let mut kept = 0;
        let mut cut = false;
        for (i, segment) in segments.iter().enumerate() {
            let next_base = segments.get(i + 1).map(|next| next.base_offset);
            if next_base.is_some_and(|next| next <= self.known.recovery_point) {
                // Wholly below: flushed with its indexes when it was closed.
                (log_end, kept) = (next_base.unwrap_or(log_end), i + 1);
                continue;
            }
            // Past the recovery point segments join without a gap, unless one between was lost with what was not synced; then nothing behind
            // it was acknowledged either. Retention and cleaning touch only what the checkpoint covers. Where synced records are gone, no crash
            // made the gap, and what is behind it may have been acknowledged.
            let joins =
                if i == 0 { segment.base_offset <= self.known.recovery_point } else { segment.base_offset == log_end };
            let is_unsynced = segment.base_offset > self.covered && log_end >= self.synced_end;
            if self.known.certain && is_unsynced && !joins {
                cut = true;
                break;
            }
            let recovered = self.recover_segment(segment, next_base, epochs)?;
            (log_end, kept) = (recovered.next_offset, i + 1);
            if recovered.cut {
                cut = true;
                break;
            }
        }
        let mut dropped = segments.split_off(kept);
        for segment in &dropped {
            tracing::error!(partition = %self.name, base_offset = segment.base_offset, bytes = segment.size(), "dropping a segment that follows damaged data");
            let mut marked = Vec::new();
            segment.mark_deleted(&mut marked)?;
            for path in marked {
                self.disk().remove_file(&path)?;
            }
        }
        dropped.clear();
        if segments.is_empty() {
            log_end = self.known.log_start_offset.max(self.known.recovery_point);
            let now_ms = self.context.env.clock.wall_ms();
            segments.push(Arc::new(Segment::create(self.disk(), &self.dir, log_end, now_ms)?));
        }
        if cut || log_end > self.known.recovery_point {
            for segment in segments.iter().filter(|segment| segment.size() > 0) {
                segment.sync()?;
            }
        }
        // Even with nothing to verify, the segment file itself may be younger than the last sync of the directory.
        self.disk().sync_dir(&self.dir)?;
        self.disk().sync_dir(self.context.log_dir.path())?;
        Ok(log_end)
    }

    fn recover_segment(
        &self,
        segment: &Arc<Segment>,
        next_base: Option<i64>,
        epochs: &mut LeaderEpochs,
    ) -> io::Result<RecoveredSegment> {
        let recovered = self.walk(segment, next_base, epochs)?;
        let damaged_from = recovered.cut_at.map(|offset| recovered.gap_at.unwrap_or(offset));
        if damaged_from.is_some_and(|offset| offset < self.synced_end) && segment.find_damage()? {
            // Not the torn end of what was being written, but damage in what was synced: what is behind it stays.
            return self.walk(segment, next_base, epochs).and_then(|again| self.cut(segment, again));
        }
        self.cut(segment, recovered)
    }

    fn walk(&self, segment: &Arc<Segment>, next_base: Option<i64>, epochs: &mut LeaderEpochs) -> io::Result<Walked> {
        let size = segment.size();
        let file = segment.file()?;
        let mut walked = Walked {
            end: 0,
            next_offset: segment.base_offset,
            cut_at: None,
            gap_at: None,
            reason: String::new(),
            indexes: IndexBuilder::new(segment.base_offset, INDEX_INTERVAL),
        };
        let mut buffer = Vec::new();
        for found in segment.scan(0, size)? {
            let found = found.and_then(|found| self.verify(segment, &*file, found, walked.next_offset, &mut buffer));
            match found {
                // Behind a hole, and never synced: it was written behind a write that did not arrive.
                Ok(found) if found.position != walked.end && walked.next_offset >= self.synced_end => break,
                Ok(found) => {
                    walked.gap_at = (found.header.base_offset > walked.next_offset).then_some(walked.next_offset);
                    walked.indexes.add(&found);
                    epochs.assign(found.header.leader_epoch, found.header.base_offset);
                    (walked.end, walked.next_offset) = (found.end(), found.header.next_offset());
                }
                Err(error) if is_damage(&error) => {
                    walked.reason = error.to_string();
                    break;
                }
                Err(error) => return Err(error),
            }
        }
        // The end of a closed segment that was synced stays as it is: the log goes on in the next one.
        let goes_on =
            next_base.is_some_and(|next| next <= self.synced_end) && segment.hole_after(walked.end) == Some(walked.end);
        if walked.end < size && !goes_on {
            walked.cut_at = Some(walked.next_offset);
        }
        Ok(walked)
    }

    /// Cuts a segment where the walk through it ended, unless that was its end.
    fn cut(&self, segment: &Segment, walked: Walked) -> io::Result<RecoveredSegment> {
        if walked.cut_at.is_some() {
            tracing::warn!(
                partition = %self.name, base_offset = segment.base_offset, position = walked.end, bytes = segment.size() - walked.end,
                next_offset = walked.next_offset, reason = %walked.reason, "truncating the log at incomplete or damaged data"
            );
            segment.file()?.truncate(walked.end)?;
            segment.publish_size(walked.end);
            segment.forget_holes_from(walked.end);
        }
        segment.set_indexes(walked.indexes)?;
        Ok(RecoveredSegment { next_offset: walked.next_offset, cut: walked.cut_at.is_some() })
    }

    /// Has the log go on where it ended when it was last synced, if what is there ends before: offsets that were given out are not given out
    /// again (invariant 4).
    pub(super) fn restore_end(
        &self,
        segments: &mut Vec<Arc<Segment>>,
        epochs: &LeaderEpochs,
        log_end: i64,
    ) -> io::Result<i64> {
        let end = self.known.held.map_or(0, |held| held.end);
        if log_end >= end {
            return Ok(log_end);
        }
        let (partition, path) = (self.dir.name().clone(), self.dir.to_path_buf());
        let cause = format!("the log ends at {log_end}, and was synced up to {end}");
        self.dir.losses().report(Loss { partition, kind: LossKind::Missing, from: log_end, to: end, path, cause });
        self.bridge(segments, epochs, log_end..end)?;
        Ok(end)
    }

    /// Holds the files against the list of segments that there have to be.
    pub(super) fn check_segments(&self, segments: &[Arc<Segment>], listed: &[(i64, u64)]) -> io::Result<()> {
        for pair in listed.windows(2) {
            let [(base_offset, size), (next, _)] = *pair else { continue };
            // A crash may take what was never synced.
            let next = next.min(self.synced_end);
            let start = base_offset.max(self.known.log_start_offset);
            if next <= start {
                continue;
            }
            let (from, cause) = match segments.iter().find(|segment| segment.base_offset == base_offset) {
                None => (start, "the file is gone".to_owned()),
                // Compaction lists the smaller size before it replaces a file.
                Some(segment) if segment.size() >= size => continue,
                Some(segment) => {
                    let mut end = start;
                    for found in segment.scan(0, segment.size())? {
                        match found {
                            Ok(found) => end = found.header.next_offset().max(start),
                            Err(error) if is_damage(&error) => break,
                            Err(error) => return Err(error),
                        }
                    }
                    (end, format!("the file has {} bytes of {size}", segment.size()))
                }
            };
            if from < next {
                let path = self.dir.join(file_name(base_offset, LOG_SUFFIX));
                let partition = self.dir.name().clone();
                self.dir.losses().report(Loss { partition, kind: LossKind::Missing, from, to: next, path, cause });
            }
        }
        Ok(())
    }

    /// Checks one batch: its place, and its checksum where it lies past the recovery point (everywhere, if what an orderly stop left does
    /// not fit together).
    fn verify(
        &self,
        segment: &Segment,
        file: &dyn DiskFile,
        found: Found,
        expected: i64,
        buffer: &mut Vec<u8>,
    ) -> io::Result<Found> {
        let header = &found.header;
        let damaged = |text: String| io::Error::new(io::ErrorKind::InvalidData, text);
        if header.base_offset < expected || !segment.can_hold_offset(header.last_offset()) {
            return Err(damaged(format!("offset {} where at least {expected} was expected", header.base_offset)));
        }
        if header.next_offset() > self.known.recovery_point || self.known.clean {
            buffer.resize(header.size(), 0);
            file.read_exact_at(buffer, found.position)?;
            header.verify_crc(buffer).map_err(|error| damaged(error.to_string()))?;
        }
        Ok(found)
    }
}
