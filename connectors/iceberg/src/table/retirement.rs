//! Empties the current table of a renamed source table, whose rows another table has now.

use super::{
    Services, TableSink,
    target::loaded,
    transition::{self, Rows, Transition},
};
use crate::{
    assignment::{Assignment, Slot},
    error::{Failure, TableGone},
    refill,
};

impl TableSink {
    /// Whether the source table of its topic is gone.
    pub(crate) fn has_gone_source(&self, assignment: &Assignment) -> bool {
        self.history_of.as_deref().is_some_and(|topic| assignment.gone(topic).is_some())
    }

    /// Whether the table has been [retired](Self::retire_rows) since its last record.
    pub(crate) fn is_retired(&self, slot: Slot) -> bool {
        self.retired_end_offset.is_some() && self.retired_end_offset == self.taken_end_offset(slot)
    }

    /// Empties the table, including an unfinished refill. It is not dropped, because that would leave its files to
    /// nobody's maintenance, and lose its tags.
    pub(crate) fn retire_rows(
        &mut self,
        slot: Slot,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<(), Failure> {
        let Some(end_offset) = self.taken_end_offset(slot) else { return Ok(()) };

        let outcome = self.after_flush(services, assignment, |target| {
            transition::commit_all(target, services, assignment, |target, metadata| {
                // Otherwise the rows are those of another topic, or another task has written later ones.
                let is_own = target.cursors.get(&slot).is_some_and(|cursor| cursor.committed == Some(end_offset));
                let files = loaded(target.table.as_ref())?.live_files(&target.published_branch)?.data;
                if !is_own || (files.is_empty() && !target.is_staging()) {
                    return Ok(None);
                }

                let mut change = target.offsets.clone().into_change(metadata, &target.offsets_key);
                change.remove_all = true;
                change.remove_properties.extend(target.is_staging().then(|| refill::PROPERTY.to_owned()));

                target.pacing.note_commit(&[]);
                Ok(Some(Transition { schema: metadata.schema()?.clone(), rows: Rows::Discard, change }))
            })
        });

        match outcome {
            // A user has dropped it.
            Err(Failure::Task(error)) if TableGone::marks(&error) => {}
            outcome => outcome?,
        }
        self.retired_end_offset = Some(end_offset);
        Ok(())
    }
}
