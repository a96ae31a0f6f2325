//! Compares how the finished files were read with the current keys, once after each start. Pure.

use super::{
    keys::{OnChange, REREAD, VersionPolicy},
    state::FileState,
};
use crate::{findings::shown, kinds::ROWS_OUTDATED};
use levada_connector_api::{Diagnostic, Remedy};
use std::{collections::BTreeSet, mem};

/// What a source knows about a file that it has finished, and that is still in place.
#[derive(Clone, Copy, Debug)]
pub enum Finished {
    /// It is the version whose rows were sent.
    Imported,
    /// It may also be a later version that was rejected.
    Seen {
        /// As in its [arrival](crate::Arrival).
        content: u64,
        /// Milliseconds since the epoch.
        modified_ms: i64,
    },
}

impl Finished {
    /// Completes the state of an earlier release, so that the next change of a key is noticed.
    pub(crate) fn adopt(self, state: &mut FileState, policy: VersionPolicy) {
        state.reading.parsing = Some(policy.parsing);
        if let Self::Seen { content, modified_ms } = self
            && state.rhythm.ends_at(modified_ms)
        {
            state.content = Some(content);
        }
    }

    /// Whether reading it again can neither duplicate its rows nor delete those of another version unchecked.
    pub(crate) fn can_be_reread(self, state: &FileState, on_change: OnChange) -> bool {
        match (self, state.content) {
            (Self::Imported, _) => true,
            (Self::Seen { content, .. }, Some(imported)) => content == imported,
            (Self::Seen { .. }, None) => state.waiting.is_none() && on_change != OnChange::Add,
        }
    }
}

/// What a scan means for the report of outdated rows.
pub(crate) enum Outcome {
    Unchanged,
    Current,
    Outdated(Box<Diagnostic>),
}

/// The files of one task that were read with other keys.
#[derive(Default)]
pub(crate) struct Review {
    outdated: BTreeSet<String>,
    /// The highest `file.reread` of these files. The key may have been removed since.
    last_reread: u32,
    /// Whether the current scan has found a file to read again.
    has_due: bool,
    /// Whether files were reported as outdated. It is unknown until a scan has found nothing to read again.
    is_reported: Option<bool>,
}

impl Review {
    /// Notes the state of a file. Returns whether it is to be read again.
    pub(crate) fn note(&mut self, name: &str, state: &FileState, policy: VersionPolicy) -> bool {
        let reading = state.reading;
        if reading.has_other_keys {
            return false;
        }

        let is_due = reading.reread < policy.reread;
        self.has_due |= is_due;

        if !is_due && reading.parsing.is_some_and(|parsing| parsing != policy.parsing) {
            self.outdated.insert(name.to_owned());
            self.last_reread = self.last_reread.max(reading.reread);
        } else {
            self.outdated.remove(name);
        }
        is_due
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.is_reported.is_some()
    }

    pub(crate) fn end_scan(&mut self, connector: &str, policy: VersionPolicy) -> Outcome {
        let has_outdated = !self.outdated.is_empty();
        if mem::take(&mut self.has_due) || self.is_reported.replace(has_outdated) == Some(has_outdated) {
            return Outcome::Unchanged;
        }
        if !has_outdated {
            return Outcome::Current;
        }

        let text = format!(
            "a parsing key has changed, and the rows of earlier files are still as they were read before ({}: {})",
            self.outdated.len(),
            shown(self.outdated.iter())
        );
        let next = self.last_reread.saturating_add(1).to_string();
        let remedy = Remedy::set("To read the files again and replace their rows, run", connector, &[(REREAD, &next)]);

        let report = Diagnostic::note(text).with_kind(ROWS_OUTDATED).with_remedy(remedy);
        Outcome::Outdated(Box::new(report.with_occurrence(format!("{:x}/{next}", policy.parsing))))
    }
}
