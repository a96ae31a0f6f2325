//! Decides whether and how a sink with `preset=changes` continues in a table's folder. Pure.

use super::survey::LastFile;
use crate::sink::{
    StoredRecord,
    stamp::{Incomplete, TargetRecord},
};
use levada_connector_api::cluster::BASE_STEP;

/// What the partition's offset says.
#[derive(Clone, Copy, Debug)]
pub(super) enum Start<'a> {
    /// The sink has written nothing of this topic. It `is_late` if the topic has lost records that no file has.
    New { is_late: bool, last: Option<LastFile> },
    /// An earlier release or a user has set the offset. It `skips` changes if the target proves that no file has them.
    Unstamped { has_files: bool, skips: bool },
    /// The offset belongs to the folder with this record.
    Known(&'a TargetRecord),
}

/// Why only the user can decide.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mismatch {
    /// The sink's earlier files were written to another directory.
    OtherTarget,
    /// The folder's files may be those of another database.
    ForeignFiles,
    /// The files are those of this topic, but their end is unknown.
    UnknownEnd,
}

/// How the sink continues.
#[derive(Debug)]
pub(super) struct Continuation {
    pub record: TargetRecord,
    /// Whether the files may end after the committed offset.
    pub is_behind: bool,
}

/// The facts of one decision.
pub(super) struct Facts<'a> {
    /// The record that this task would give a new folder.
    pub own: &'a TargetRecord,
    pub start: Start<'a>,
    pub stored: &'a StoredRecord<TargetRecord>,
}

impl Facts<'_> {
    pub(super) fn decide(&self) -> Result<Continuation, Mismatch> {
        match self.found() {
            Some(found) => self.with_record(found),
            None => self.without_record(),
        }
    }

    /// Whether a new sink finds no sign that the folder has ever had a file.
    pub(super) fn is_empty(&self) -> bool {
        let is_unused = |found: &TargetRecord| {
            !found.has_files && found.base == 0 && (found.incomplete.is_none() || found.empty_start.is_some())
        };
        matches!(self.start, Start::New { last: None, .. }) && self.found().is_none_or(is_unused)
    }

    /// The highest number of `target.accept` that has been used up for this folder.
    pub(super) fn used_acceptance(&self) -> u32 {
        let ours = self.known().into_iter().chain(self.found()).filter(|one| one.cluster_id == self.own.cluster_id);
        ours.map(|record| record.acceptance).max().unwrap_or(0)
    }

    fn with_record(&self, found: &TargetRecord) -> Result<Continuation, Mismatch> {
        let own = self.own;
        let is_known = self.known().is_some_and(|known| known.id == found.id);
        if found.cluster_id != own.cluster_id && !is_known {
            self.ask(Mismatch::ForeignFiles)?;
            return Ok(self.renewed(Incomplete::NewTarget));
        }
        if self.has_other_topic(found) {
            return Ok(self.renewed(Incomplete::RecreatedTopic));
        }

        let is_restored = found.recoveries < own.recoveries;
        let is_taken_over = is_restored || found.owner != own.owner;
        match self.start {
            Start::Known(known) if is_known => {
                // A crash may have come between the updates of the two copies.
                let merged = TargetRecord {
                    has_files: found.has_files || known.has_files,
                    incomplete: found.incomplete.and(known.incomplete),
                    is_reset: false,
                    ..found.clone()
                };
                Ok(self.continued(&merged, is_taken_over))
            }
            Start::Known(known) if found.former_id.as_ref() == Some(&known.id) => {
                Ok(self.continued(found, is_taken_over))
            }
            Start::Known(known) => {
                if !is_taken_over && known.location == own.location {
                    self.ask(Mismatch::OtherTarget)?;
                }
                Ok(self.renewed(Incomplete::NewTarget))
            }
            Start::Unstamped { skips: true, .. } => {
                let mut next = self.lacking(found.base, Incomplete::Skipped);
                next.record.has_files = found.has_files;
                Ok(next)
            }
            Start::Unstamped { .. } => Ok(self.continued(found, is_taken_over)),
            // A restore skips offsets only for the sinks that it knows, so those in the files may be in use again.
            Start::New { .. } if is_restored || own.topic_id.is_none() => Ok(self.renewed(Incomplete::RecreatedTopic)),
            Start::New { .. } if found.is_reset && !is_taken_over => Ok(self.continued(found, false)),
            Start::New { last, .. } => self.at_end(found, last.filter(|last| last.base == found.base)),
        }
    }

    fn without_record(&self) -> Result<Continuation, Mismatch> {
        let own = self.own;
        match self.start {
            Start::Known(known) if self.has_other_topic(known) => Ok(self.renewed(Incomplete::RecreatedTopic)),
            Start::Known(known) if !known.has_files => Ok(self.continued(known, false)),
            Start::Known(known) if known.location != own.location => {
                Ok(self.lacking(known.base, Incomplete::LateStart))
            }
            Start::Known(known) if *self.stored == StoredRecord::Removed => Ok(self.continued(known, false)),
            Start::Known(known) => {
                self.ask(Mismatch::OtherTarget)?;
                Ok(self.lacking(known.base, Incomplete::NewTarget))
            }
            Start::Unstamped { skips: true, .. } => Ok(self.lacking(0, Incomplete::Skipped)),
            Start::Unstamped { has_files, .. } => {
                Ok(self.continued(&TargetRecord { has_files, ..own.clone() }, own.recoveries > 0))
            }
            Start::New { last: Some(last), .. } if last.has_same_topic => {
                self.at_end(&TargetRecord { base: last.base, has_files: true, ..own.clone() }, Some(last))
            }
            Start::New { last: Some(_), .. } => {
                self.ask(Mismatch::ForeignFiles)?;
                Ok(self.renewed(Incomplete::NewTarget))
            }
            Start::New { is_late: true, .. } => Ok(self.lacking(0, Incomplete::LateStart)),
            Start::New { .. } => Ok(self.continued(own, false)),
        }
    }

    /// Continues after the `last` file of an earlier sink.
    fn at_end(&self, found: &TargetRecord, last: Option<LastFile>) -> Result<Continuation, Mismatch> {
        let has_known_end = last.map_or(!found.has_files, |last| last.has_known_end);
        if !has_known_end {
            self.ask(Mismatch::UnknownEnd)?;
        }

        let mut next = match self.start {
            _ if !has_known_end => self.lacking(found.base, Incomplete::UnknownEnd),
            Start::New { is_late: true, .. } => self.lacking(found.base, Incomplete::LateStart),
            _ => self.continued(found, true),
        };
        next.is_behind = true;
        next.record.has_files = found.has_files || last.is_some();
        Ok(next)
    }

    fn ask(&self, mismatch: Mismatch) -> Result<(), Mismatch> {
        if self.own.acceptance > self.used_acceptance() { Ok(()) } else { Err(mismatch) }
    }

    /// The folder stays what it is, and belongs to this sink.
    fn continued(&self, folder: &TargetRecord, is_behind: bool) -> Continuation {
        let own = self.own.clone();
        let record = TargetRecord {
            cluster_id: own.cluster_id,
            recoveries: own.recoveries.max(folder.recoveries),
            owner: own.owner,
            location: own.location,
            acceptance: own.acceptance.max(self.used_acceptance()),
            ..folder.clone()
        };
        Continuation { record, is_behind }
    }

    /// The folder needs all rows.
    fn lacking(&self, base: i64, reason: Incomplete) -> Continuation {
        let former_id = self.known().map(|known| known.id.clone());
        self.continued(&TargetRecord { former_id, base, incomplete: Some(reason), ..self.own.clone() }, false)
    }

    /// As [`Self::lacking`], with offsets above all that the folder has had.
    fn renewed(&self, reason: Incomplete) -> Continuation {
        let listed = if let Start::New { last: Some(last), .. } = self.start { last.base } else { 0 };
        let highest = self.known().into_iter().chain(self.found()).map(|record| record.base).fold(listed, i64::max);
        self.lacking(highest.saturating_add(BASE_STEP), reason)
    }

    fn has_other_topic(&self, record: &TargetRecord) -> bool {
        record.topic_id.as_ref().zip(self.own.topic_id.as_ref()).is_some_and(|(stored, own)| stored != own)
    }

    fn known(&self) -> Option<&TargetRecord> {
        if let Start::Known(known) = self.start { Some(known) } else { None }
    }

    fn found(&self) -> Option<&TargetRecord> {
        if let StoredRecord::Found(found) = self.stored { Some(found) } else { None }
    }
}
