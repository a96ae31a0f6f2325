//! The I/O that admits a partition to its target. It runs on a writer thread, because a listing can take minutes.

use super::{
    decision::{Facts, Start},
    histories,
    replaced_root::{self, Root},
    reports,
    sink::Sink,
    survey::{End, TargetSearch},
};
use crate::{
    kinds::UNCHECKED_TARGET,
    sink::{
        Author, Catalog, CatalogError, StoredRecord,
        chain::Tail,
        descriptions::History,
        published::Published,
        stamp::{Incomplete, Stamp, TargetRecord},
    },
};
use levada_connector_api::{Diagnostic, Result, SinkTaskContext, TopicPartition};
use levada_connector_support::skips_changes;
use std::sync::Arc;

/// The first record that the task gets from a partition.
#[derive(Clone, Debug)]
pub(super) struct First {
    /// The topic after the transforms, which names the folder.
    pub topic: Arc<str>,
    pub offset: i64,
    /// Whether it is a truncation, or an announcement that directly precedes one.
    pub is_truncation: bool,
    /// Whether only announcements have come so far, so that a truncation may still follow them.
    pub awaits_row: bool,
    /// Whether a source with `preset=table` keeps its row current.
    pub is_owned: bool,
}

/// A partition that is to be admitted.
#[derive(Clone, Debug)]
pub(super) struct Admission {
    pub sink: Arc<Sink>,
    pub place: TopicPartition,
    pub topic_id: Option<String>,
    pub author: Author,
    /// The group's offset.
    pub committed: Option<i64>,
    /// `None` for an offset that an earlier release or a user has set.
    pub stamp: Option<Stamp>,
    pub first: Option<First>,
}

/// The result of an admission.
#[derive(Debug)]
pub(super) enum Outcome {
    Admitted(Box<Admitted>),
    /// The partition waits for the user, or for its target to return.
    Blocked,
}

/// How an admitted partition continues.
#[derive(Debug, Default)]
pub(super) struct Admitted {
    pub stamp: Stamp,
    pub published: Published,
    /// Set for a change log.
    pub history: Option<History>,
    /// A new gap that need not be reported if a truncation follows before the next commit.
    pub withheld_gap: Option<Diagnostic>,
}

impl Admission {
    /// Changes the target only if it admits the partition. Adds what users should know to `found`.
    pub(super) fn run(
        &self,
        catalog: &dyn Catalog,
        context: &dyn SinkTaskContext,
        found: &mut Vec<Diagnostic>,
    ) -> Result<Outcome> {
        let recoveries = self.author.recoveries;
        let mut stamp = self.stamp.clone().unwrap_or(Stamp { recoveries, is_inherited: true, ..Stamp::default() });

        if self.sink.folders.is_none()
            && let Root::Replaced(report) = replaced_root::check(&mut stamp, catalog, &self.sink)
        {
            found.push(report);
            return Ok(Outcome::Blocked);
        }

        // Invariant 15: a source replaces only the rows that it has sent to its present topic.
        if self.sink.begins_table(&stamp)
            && self.first.as_ref().is_some_and(|first| first.is_owned)
            && let Some(name) = permitted(self.survey(catalog).file_of_other_topic(), found)?.flatten()
        {
            found.push(reports::earlier_files(&self.place.topic, &catalog.root(), &name));
            return Ok(Outcome::Blocked);
        }

        // After a restore, an idle table's files may be ahead too.
        let from = self.first.as_ref().map(|first| first.offset).or(self.committed.filter(|_| self.is_restored()));

        let mut end = None;
        if let Some(from) = from.filter(|_| self.sink.folders.is_some() || stamp.is_behind) {
            end = permitted(self.survey(catalog).end(from), found)?.flatten();
        }

        let mut admitted = Admitted::default();
        if let Some(folders) = &self.sink.folders {
            let stored = permitted(folders.read(catalog, &self.place), found)?.unwrap_or(StoredRecord::Removed);
            let own = self.own_record(folders.location(&catalog.root()));
            let start = self.start(catalog, context, &stored, end.as_ref(), found)?;
            let facts = Facts { own: &own, start, stored: &stored };

            let mut next = match facts.decide() {
                Ok(next) => next,
                Err(mismatch) => {
                    let used = facts.used_acceptance();
                    found.push(reports::mismatch(mismatch, &self.sink.cluster, &self.sink.name, used));
                    return Ok(Outcome::Blocked);
                }
            };

            // The table is already being read again, as after a new snapshot.
            let begins_with_truncation = self.first.as_ref().is_some_and(|first| first.is_truncation);
            let is_renewed = next.record.id == own.id && !next.is_behind;
            if begins_with_truncation && is_renewed {
                next.record.incomplete = None;
            }

            // A folder that the sink may not list can have files.
            let is_empty = facts.is_empty() && found.iter().all(|report| report.kind != UNCHECKED_TARGET);
            if is_empty && next.record.incomplete == Some(Incomplete::LateStart) {
                next.record.empty_start = self.first.as_ref().map(|first| first.offset);
            }

            // The source may send rows without a key again, or may never finish a read that the files began.
            if end.as_ref().is_some_and(|end| self.is_ahead_of_restore(end, next.record.base)) {
                next.record.incomplete.get_or_insert(Incomplete::Restored);
                next.record.empty_start = None;
            }

            if !matches!(&stored, StoredRecord::Found(stored) if *stored == next.record) {
                permitted(folders.write(catalog, &self.place, &next.record), found)?;
            }

            // A late start may begin within a read, so it is reported at once.
            let gap = reports::incomplete(&self.place.topic, &next.record);
            if is_renewed && !stamp.is_trimmed && self.first.as_ref().is_some_and(|first| first.awaits_row) {
                admitted.withheld_gap = gap;
            } else {
                found.extend(gap);
            }

            admitted.history = Some(histories::load(self, folders, &next.record, catalog, context, found)?);
            stamp.is_behind |= next.is_behind;
            stamp.record = Some(next.record);
        }

        // A new sink or topic continues the refill that the folder's files have left unfinished.
        if let Some(end) = end.as_ref().filter(|_| stamp.tail.is_none()) {
            stamp.refill = end.link.and_then(|link| link.refill);
        }

        let Some(mut end) = end.filter(|end| stamp.is_behind && end.last.base == stamp.base()) else {
            return Ok(Outcome::Admitted(Box::new(Admitted { stamp, ..admitted })));
        };

        let last_file = match end.link {
            Some(link) if !link.has_rows() => link.previous,
            _ => Some(end.last.base + end.last.start),
        };
        if self.sink.settings.is_ordered && stamp.tail.is_none_or(|tail| tail.file < last_file) {
            stamp.tail = Some(Tail::new(last_file, end.last.base.saturating_add(end.published.end_offset())));
        }
        if let Some(link) = end.link {
            // No file knows of an announcement that follows the last one.
            stamp.refill = link.refill.or(stamp.refill.filter(|position| *position >= link.end()));
        }

        // The table is read again, which also repairs a file that may be missing before the last one.
        let is_accepted = stamp.record.as_ref().is_some_and(|record| record.incomplete == Some(Incomplete::UnknownEnd));
        if is_accepted && !end.last.has_known_end {
            end.published.complete_below = end.last.start;
        }
        if end.is_uncertain {
            found.push(reports::repeated(&self.place.topic, end.last));
        }
        Ok(Outcome::Admitted(Box::new(Admitted { stamp, published: end.published, ..admitted })))
    }

    /// Where an earlier sink has left off, if the target proves that. It stands in for the first record of a new sink.
    pub(super) fn resumption(&self, catalog: &dyn Catalog) -> Result<Option<First>, CatalogError> {
        let Some(folders) = &self.sink.folders else { return Ok(None) };
        let StoredRecord::Found(record) = folders.read(catalog, &self.place)? else { return Ok(None) };

        let has_same_log = record.cluster_id == self.sink.cluster.id
            && record.recoveries == self.author.recoveries
            && record.topic_id == self.topic_id;
        if !has_same_log || record.is_reset {
            return Ok(None);
        }

        let topic = record.routed_topic.map_or_else(|| Arc::clone(&self.place.topic), Arc::from);
        let place = TopicPartition { topic: Arc::clone(&topic), partition: self.place.partition };
        let end = TargetSearch { place, ..self.survey(catalog) }.end(i64::MAX)?;

        let offset = end
            .filter(|end| end.last.has_known_end && end.last.base == record.base)
            .and_then(|end| end.read_end_offset);
        Ok(offset.map(|offset| First { topic, offset, is_truncation: false, awaits_row: false, is_owned: false }))
    }

    /// Whether the cluster has been restored since the folder was last admitted.
    fn is_restored(&self) -> bool {
        let record = self.stamp.as_ref().and_then(|stamp| stamp.record.as_ref());
        record.is_some_and(|record| record.recoveries < self.author.recoveries)
    }

    /// Whether files from before a restore have records after the restored offset that must not be repeated.
    fn is_ahead_of_restore(&self, end: &End, base: i64) -> bool {
        end.last.base == base
            && (self.is_restored() || end.last.recoveries < self.author.recoveries)
            && self.committed.is_some_and(|offset| offset < end.published.end_offset().min(end.repeatable_from))
    }

    fn start(
        &self,
        catalog: &dyn Catalog,
        context: &dyn SinkTaskContext,
        stored: &StoredRecord<TargetRecord>,
        end: Option<&End>,
        found: &mut Vec<Diagnostic>,
    ) -> Result<Start<'_>> {
        let Some(stamp) = &self.stamp else {
            let has_files = permitted(self.survey(catalog).has_files(), found)?;

            // A loader may have taken the files of a folder that has had some.
            let is_unused = has_files == Some(false) && !matches!(stored, StoredRecord::Found(it) if it.has_files);
            let written = if is_unused {
                Some(0)
            } else {
                permitted(self.resumption(catalog), found)?.flatten().map(|first| first.offset)
            };

            let skipped = written.zip(self.committed).map_or(0..0, |(written, offset)| written..offset);
            let skips = skips_changes(context, &self.place, skipped)?;
            return Ok(Start::Unstamped { has_files: has_files == Some(true), skips });
        };
        if let Some(known) = &stamp.record {
            return Ok(Start::Known(known));
        }

        // An aborted transaction also leaves a hole before the first record, so only a trimmed topic counts.
        let written = end.map_or(0, |end| end.published.end_offset().max(end.read_end_offset.unwrap_or(0)));
        let has_hole = self.first.as_ref().is_some_and(|first| first.offset > written && !first.is_truncation);
        Ok(Start::New { is_late: stamp.is_trimmed && has_hole, last: end.map(|end| end.last) })
    }

    fn survey<'a>(&'a self, catalog: &'a dyn Catalog) -> TargetSearch<'a> {
        let topic = self.first.as_ref().map_or(&self.place.topic, |first| &first.topic);
        TargetSearch {
            catalog,
            settings: &self.sink.settings,
            place: TopicPartition { topic: Arc::clone(topic), partition: self.place.partition },
            author: self.author,
            has_record: self.sink.folders.is_some(),
            end_record: self.sink.folders.as_ref().map(|folders| folders.end_name(&self.place)),
        }
    }

    fn own_record(&self, location: String) -> TargetRecord {
        let routed = self.first.as_ref().filter(|first| first.topic != self.place.topic);
        TargetRecord {
            id: uuid::Uuid::new_v4().simple().to_string(),
            cluster_id: self.sink.cluster.id.clone(),
            recoveries: self.author.recoveries,
            owner: TargetRecord::owner_named(&self.sink.name),
            topic_id: self.topic_id.clone(),
            routed_topic: routed.map(|first| first.topic.to_string()),
            location,
            acceptance: self.sink.acceptance,
            ..TargetRecord::default()
        }
    }
}

/// A sink that lacks a permission keeps working, with a note.
pub(super) fn permitted<T>(result: Result<T, CatalogError>, found: &mut Vec<Diagnostic>) -> Result<Option<T>> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(CatalogError::Denied) => {
            found.push(reports::unchecked());
            Ok(None)
        }
        Err(CatalogError::Failed(error)) => Err(error),
    }
}
