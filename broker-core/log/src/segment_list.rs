//! The segments of a partition, and their list on disk (`segments-checkpoint`).
//!
//! Readers take a snapshot of the list. Only the holder of the writer lock replaces it.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use levada_env::time::Duration;
use parking_lot::RwLock;

use crate::aborted::{AbortedIndex, AbortedTransaction};
use crate::contents;
use crate::error::LogError;
use crate::partition_context::PartitionContext;
use crate::producer_recovery::load_aborted;
use crate::segment::{SNAPSHOT_SUFFIX, Segment, file_name};
use crate::snapshot_files::read_snapshot;
use crate::transactions::Transactions;

/// Collects from one segment's index, and returns whether the search is complete.
type Collect<'a> = &'a mut dyn FnMut(&AbortedIndex) -> bool;

/// The published segments of one log.
#[derive(Debug)]
pub(super) struct SegmentList {
    context: Arc<PartitionContext>,
    /// Ordered by base offset and never empty. The last one is the active segment.
    segments: RwLock<Arc<Vec<Arc<Segment>>>>,
}

impl SegmentList {
    pub(super) fn new(context: &Arc<PartitionContext>, segments: Vec<Arc<Segment>>) -> Self {
        Self { context: Arc::clone(context), segments: RwLock::new(Arc::new(segments)) }
    }

    pub(super) fn all(&self) -> Arc<Vec<Arc<Segment>>> {
        Arc::clone(&self.segments.read())
    }

    pub(super) fn active(&self) -> Arc<Segment> {
        let segments = self.segments.read();
        // Every change of the list keeps an active segment.
        Arc::clone(segments.last().unwrap_or_else(|| unreachable!("a log without a segment")))
    }

    pub(super) fn replace(&self, segments: Vec<Arc<Segment>>) {
        assert!(!segments.is_empty(), "a log keeps an active segment");
        let before = self.all();
        if segments.len() > 1 || before.len() > 1 {
            // Write the list before the files of removed segments are deleted.
            let grown = segments.iter().zip(&**before).filter(|(a, b)| Arc::ptr_eq(a, b)).count() == before.len();
            self.write_list(&list_of(&segments), grown);
        }
        *self.segments.write() = Arc::new(segments);
    }

    /// Call this before a segment's file is replaced by one of `size` bytes: recovery reports a file that is shorter
    /// than listed as a loss.
    pub(super) fn list_shrinking(&self, base_offset: i64, size: u64) {
        let mut list = list_of(&self.all());
        if let Some((_, listed)) = list.iter_mut().find(|(base, listed)| *base == base_offset && *listed > size) {
            *listed = size;
            self.write_list(&list, false);
        }
    }

    /// Lists `segments` on disk without publishing them. Call this before the files of the omitted ones are removed.
    pub(super) fn list_ahead(&self, segments: &[Arc<Segment>]) {
        self.write_list(&list_of(segments), false);
    }

    fn write_list(&self, list: &[(i64, u64)], grown: bool) {
        if let Err(error) = contents::write_segments(&*self.context.env.disk, &self.context.dir, list, grown)
            && !self.context.is_closed()
        {
            tracing::warn!(partition = %self.context.name(), %error, "cannot write the list of segments");
        }
    }

    /// Renames the files of a removed segment to `.deleted`, and schedules their removal after `file.delete.delay.ms`.
    pub(super) fn discard(&self, segment: &Segment) -> io::Result<()> {
        let mut files = Vec::new();
        let marked = segment.mark_deleted(&mut files);
        let snapshot = segment.dir().join(file_name(segment.base_offset, SNAPSHOT_SUFFIX));
        if self.context.env.disk.exists(&snapshot) {
            files.push(snapshot);
        }
        let delay = Duration::from_millis(self.context.config().file_delete_delay_ms.max(0) as u64);
        self.context.log_dir.remove_later(files, self.context.env.clock.now() + delay);
        marked
    }

    /// The aborted transactions that overlap `start..end`, or `None` if an index would have to be read from disk.
    pub(super) fn aborted_in_memory(&self, start: i64, end: i64) -> Option<Vec<AbortedTransaction>> {
        self.aborted(start, end, |segment, collect| Ok(segment.with_known_aborted(collect))).ok().flatten()
    }

    pub(super) fn aborted_on_disk(&self, start: i64, end: i64) -> Result<Vec<AbortedTransaction>, LogError> {
        let found = self.aborted(start, end, |segment, collect| {
            if !segment.load_aborted()? {
                // One read must not rebuild the indexes of all later segments.
                if self.read_stable_offset(segment)? >= end {
                    return Ok(Some(true));
                }
                self.load_aborted(segment)?;
            }
            segment.with_aborted(|index| collect(index)).map(Some)
        });
        found.map(Option::unwrap_or_default).map_err(LogError::io("reading aborted transactions"))
    }

    /// Brings a segment's index of aborted transactions into memory, from its file or else from the batches.
    pub(super) fn load_aborted(&self, segment: &Segment) -> io::Result<()> {
        load_aborted(&*self.context.env.disk, &self.all(), segment)
    }

    fn read_stable_offset(&self, segment: &Segment) -> io::Result<i64> {
        let producers = read_snapshot(&*self.context.env.disk, &self.context.dir, segment.base_offset)?;
        let offset =
            producers.map_or(0, |producers| Transactions::of(&producers).last_stable_offset(segment.base_offset));
        segment.stable_offset.store(offset, Ordering::Relaxed);
        Ok(offset)
    }

    /// Returns `None` if `with_index` cannot access an index.
    fn aborted(
        &self,
        start: i64,
        end: i64,
        with_index: impl Fn(&Segment, Collect<'_>) -> io::Result<Option<bool>>,
    ) -> io::Result<Option<Vec<AbortedTransaction>>> {
        let segments = self.all();
        let first = segments.partition_point(|segment| segment.base_offset <= start).saturating_sub(1);
        let mut found = Vec::new();
        for segment in segments.iter().skip(first).take_while(|it| it.stable_offset.load(Ordering::Relaxed) < end) {
            match with_index(segment, &mut |index| index.collect(start, end, &mut found))? {
                None => return Ok(None),
                Some(true) => break,
                Some(false) => {}
            }
        }
        Ok(Some(found))
    }

    pub(super) fn contains(&self, segment: &Arc<Segment>) -> bool {
        self.all().iter().any(|have| Arc::ptr_eq(have, segment))
    }
}

/// The base offset and size of each segment, with size 0 for the active one.
pub(super) fn list_of(segments: &[Arc<Segment>]) -> Vec<(i64, u64)> {
    let active = segments.len().saturating_sub(1);
    let size = |i: usize, segment: &Segment| if i == active { 0 } else { segment.size() };
    segments.iter().enumerate().map(|(i, segment)| (segment.base_offset, size(i, segment))).collect()
}
