//! Reads one object with the importer of the directory sources: downloads it, validates it, and returns its records.

use super::{
    bucket::{Bucket, unreadable},
    discovery::Candidate,
    lane::{Current, content_hash, version},
    local_copy::LocalCopy,
};
use crate::{config::SourceSettings, selection::hash};
use levada_connector_api::{Checkpoint, ConnectorError, Result, SourceTaskContext, packed::PolledRecord};
use levada_connector_importer::{Admission, Arrival, Import, Method, RawFile, Sample, TopicColumns, Versions};
use levada_formats::{FormatError, ValueSize};
use levada_store::Listed;
use std::time::Instant;

/// An object being imported.
pub(super) struct Importing {
    /// The read position.
    pub current: Current,
    /// The object.
    pub candidate: Candidate,
    /// Whether its bytes begin with those of its previous version.
    pub has_grown: bool,
    method: Method,
    /// Set until the download is complete.
    copy: Option<LocalCopy>,
    /// Set from then on.
    import: Option<Import>,
    /// Identifies its content, if its format is detected.
    checksum: Option<(u64, u32)>,
    /// Set while the types of a new topic are being found.
    sample: Option<Sample<Listed>>,
    /// The records that an earlier run has sent, and that are yet to be skipped.
    to_skip: u64,
}

/// How far an object is on its way to its first new record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Readiness {
    Pending,
    Ready,
    /// It is a new version that waits for the user's choice.
    Waits,
}

/// Identifies an object's bytes. Without an ETag, each upload counts as different.
pub(super) fn content_id(object: &Listed) -> u64 {
    content_hash(object, "").unwrap_or_else(|| hash(&format!("{} {}", object.modified, object.size.unwrap_or(0))))
}

fn invalid(settings: &SourceSettings, candidate: &Candidate, error: FormatError) -> ConnectorError {
    unreadable(settings, &candidate.object.key, error, "correct")
}

impl Importing {
    pub(super) fn open(method: &Method, bucket: &Bucket, candidate: Candidate, current: Current) -> Result<Self> {
        let copy = Some(LocalCopy::start(bucket, &candidate.object)?);
        Ok(Self {
            to_skip: current.records,
            current,
            candidate,
            has_grown: false,
            method: method.clone(),
            copy,
            import: None,
            checksum: None,
            sample: None,
        })
    }

    /// Reads a sample of the `waiting` objects until the deadline, if the topic is new. Returns whether that is done.
    pub(super) fn sample<'a>(
        &mut self,
        settings: &SourceSettings,
        bucket: &Bucket,
        waiting: impl Iterator<Item = &'a Candidate>,
        columns: &mut TopicColumns,
        deadline: Instant,
    ) -> bool {
        // The object's own download ends first, so that its connection is not left idle.
        let is_downloaded = self.import.as_ref().is_some_and(Import::is_checking);
        if self.sample.is_none() && is_downloaded && columns.needs_sample() {
            let others = waiting.filter(|other| other.selected.topic == self.candidate.selected.topic);
            let objects = [self.candidate.object.clone()].into_iter().chain(others.map(|other| other.object.clone()));
            self.sample = Sample::of(&self.method, settings.limits, objects.map(|object| (object.key.clone(), object)));
        }

        let Some(sample) = &mut self.sample else { return true };
        let is_complete = sample.advance(columns, deadline, |object| {
            RawFile::new(LocalCopy::of_start(bucket, object, Sample::<Listed>::FILE_BYTES).ok()?, &object.key).ok()
        });
        self.sample.take_if(|_| is_complete);
        is_complete
    }

    /// Works towards the first new record until the deadline.
    pub(super) fn prepare(
        &mut self,
        settings: &SourceSettings,
        bucket: &Bucket,
        context: &dyn SourceTaskContext,
        columns: &mut TopicColumns,
        mut versions: Option<&mut Versions>,
        deadline: Instant,
    ) -> Result<Readiness> {
        let Candidate { object, selected } = &self.candidate;
        let invalid = |error| invalid(settings, &self.candidate, error);

        while let Some(copy) = &mut self.copy
            && !copy.copy_more(bucket)?
        {
            if Instant::now() >= deadline {
                return Ok(Readiness::Pending);
            }
        }
        if let Some(copy) = self.copy.take() {
            let mut file = RawFile::new(copy.into_file(), &object.key).map_err(invalid)?;
            if matches!(self.method, Method::Detected(_)) {
                // The first pass reports an object that cannot be decompressed.
                self.checksum = file.checksum(settings.limits).ok();
            }

            let mut import = Import::open(file, &self.method, &selected.topic, settings.limits).map_err(invalid)?;
            if let Some(versions) = &versions {
                versions.compare(&mut import)?;
            }
            self.import = Some(import);
            if columns.needs_sample() && matches!(self.method, Method::Detected(_)) {
                return Ok(Readiness::Pending);
            }
        }
        let Some(import) = &mut self.import else { return Ok(Readiness::Pending) };

        if import.is_checking() {
            if !import.check(deadline, Some(context)).map_err(invalid)? {
                return Ok(Readiness::Pending);
            }

            let arrival = Arrival {
                modified_ms: object.modified,
                is_in_place: true,
                content: Some(content_id(object)),
                is_resumed: self.to_skip > 0,
                has_grown: self.has_grown,
                ..Arrival::default()
            };
            match versions.as_mut().map(|versions| versions.admit(import, arrival)).transpose()? {
                Some(Admission::Waits(report)) => {
                    bucket.health.report(&object.key, report);
                    return Ok(Readiness::Waits);
                }
                Some(Admission::Accepted { is_tracked, report }) => {
                    if is_tracked {
                        self.to_skip = 0;
                    }
                    if let Some(report) = report {
                        bucket.health.report(&object.key, report);
                    }
                }
                None => {}
            }

            let findings = import.rewind(columns).map_err(invalid)?;
            if let Some(versions) = versions {
                versions.end_reports(import, &findings);
            }
            for finding in findings {
                bucket.health.report(&object.key, finding.with_occurrence(version(object)));
            }
        }

        while self.to_skip > 0 && import.next_record().map_err(invalid)?.is_some() {
            self.to_skip -= 1;
            if self.to_skip.is_multiple_of(1024) && Instant::now() >= deadline {
                return Ok(Readiness::Pending);
            }
        }
        Ok(if import.skip_sent(deadline).map_err(invalid)? { Readiness::Ready } else { Readiness::Pending })
    }

    /// Its import and the checksum of its content, if it has sent any record.
    pub(super) fn sent_content(&self) -> Option<(&Import, (u64, u32))> {
        self.import.as_ref().zip(self.checksum).filter(|_| self.current.records > 0)
    }

    /// The checkpoints of `versions` for the records so far, which are the first `after` of their batch.
    pub(super) fn checkpoints(&self, versions: &mut Versions, after: usize) -> Vec<Checkpoint> {
        self.import.as_ref().map(|import| versions.checkpoints(import, after)).unwrap_or_default()
    }

    /// The next record of a prepared object, with its size; `None` at the end.
    pub(super) fn next(&mut self, settings: &SourceSettings) -> Result<Option<(PolledRecord, ValueSize)>> {
        let import = self.import.as_mut().ok_or_else(|| ConnectorError::fatal("the object is not downloaded yet"))?;
        let next = import.next_record().map_err(|error| invalid(settings, &self.candidate, error))?;
        self.current.records += u64::from(next.is_some());
        Ok(next)
    }
}
