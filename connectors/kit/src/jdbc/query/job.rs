//! A target of a task, with its current position.

use super::{Batch, Instant, Mode, Numbering, Position, Probe, Settings, Target, numbering::Survey, survey};

/// A target and its current position.
#[derive(Clone)]
pub struct Job {
    /// The table or query.
    pub target: Target,
    /// The position of the last row read.
    pub position: Position,
    /// Whether the position comes from a stored offset or from rows that were read.
    pub begun: bool,
    /// What is known about the rows before the position.
    pub numbering: Numbering,
    /// Why the last survey was rejected.
    rejection: Option<String>,
}

/// The result of [`Job::survey`], for [`Job::apply`].
#[derive(Debug)]
pub struct Surveyed(Survey);

impl Surveyed {
    /// Whether the target had no rows. It must then not be read in this poll, because the fingerprint would not cover its rows.
    pub fn is_empty(&self) -> bool {
        matches!(&self.0, Survey::Taken { fingerprint, .. } if fingerprint.ids.is_none())
    }
}

impl Job {
    /// A job at its stored offset, if it has one.
    pub(super) fn new(target: Target, stored: Option<(Position, Numbering)>) -> Self {
        let begun = stored.is_some();
        let (position, numbering) = stored.unwrap_or_default();
        Self { target, position, begun, numbering, rejection: None }
    }

    /// Moves a job without a stored offset to the configured start. Returns true if that is the database's current time, which
    /// the caller must then set.
    pub fn begin(&mut self, settings: &Settings) -> bool {
        if std::mem::replace(&mut self.begun, true) {
            return false;
        }
        let initial = settings.initial;
        if settings.mode.uses_incrementing() {
            self.position.incrementing = initial.incrementing;
        }
        let Some(millis) = initial.timestamp.filter(|_| settings.mode.uses_timestamp()) else { return false };
        if millis == -1 && initial.now {
            return true;
        }
        self.position.timestamp = Some(Instant::of_parts(millis, None));
        false
    }

    /// The position in `mode=incrementing`, unless no row has been read yet.
    pub fn last_read_id(&self, settings: &Settings) -> Option<i64> {
        let is_read = |id: &i64| settings.mode == Mode::Incrementing && Some(*id) != settings.initial.incrementing;
        self.position.incrementing.filter(is_read)
    }

    /// Goes back to `counter`, the last id that the table has assigned, which lies before the position.
    pub fn follow_counter(&mut self, counter: i64) {
        self.position.incrementing = Some(counter);
        if counter > 0 {
            self.numbering.mark_missed(counter);
        }
    }

    /// Compares the target with its fingerprint. Call it before each read, then check the table's counter, and then call
    /// [`Self::apply`], so that a report names the lower of the two positions.
    pub async fn survey<P: Probe>(&self, settings: &Settings, probe: &mut P) -> Result<Surveyed, P::Error> {
        if settings.mode != Mode::Incrementing || !settings.has_fingerprints {
            return Ok(Surveyed(Survey::Skipped));
        }
        let (known, last_read_id) = (self.numbering.fingerprint.as_ref(), self.last_read_id(settings));
        match Box::pin(survey::take(probe, &self.target, known, last_read_id)).await {
            Err(error) if P::is_rejection(&error) => Ok(Surveyed(Survey::Rejected(error.to_string()))),
            taken => taken.map(Surveyed),
        }
    }

    /// Records the result of a survey.
    pub fn apply(&mut self, settings: &Settings, Surveyed(survey): Surveyed) {
        self.rejection = if let Survey::Rejected(reason) = &survey { Some(reason.clone()) } else { None };
        self.numbering.apply(survey, self.last_read_id(settings));
    }

    /// A batch without rows that passes the numbering to the task. It stores an offset if rows have been read, or if the position
    /// has moved without a row.
    pub fn state_batch(&self, settings: &Settings, index: usize, has_moved: bool) -> Batch {
        let checkpoint = (has_moved || self.last_read_id(settings).is_some()).then_some((0, self.position));
        Batch { target: index, records: Vec::new(), checkpoint, numbering: Some(self.numbering.clone()) }
    }

    /// The messages about the target's numbering for the health.
    pub fn problems(&self, connector: &str) -> Vec<String> {
        let rejection = self.rejection.as_ref().map(|reason| {
            format!(
                "the first and the last row of {} cannot be read, so a recreated table may go unnoticed: {reason}. Correct that, \
                 or set fingerprint.enabled=false",
                self.target
            )
        });
        self.numbering.report(&self.target, connector).into_iter().chain(rejection).collect()
    }
}
