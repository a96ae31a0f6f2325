//! What the announcements in a change log's topic have said, as far as no table can store it. Pure.
//!
//! The table may not exist yet, or a user may have dropped it. So these facts are words in the metadata of the consumer
//! group's offset, and are true of exactly that offset. They are a stored format.

use levada_table_format::records::Description;

const NO_CHANGES: &str = "no-changes";
const NO_TABLE: &str = "no-table";
const UNAPPLIED: &str = "unapplied=";
const GONE: &str = "gone=";

/// The facts about one partition.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Announced {
    /// Whether the offsets before the task's first change have no other, or their loss has been reported.
    pub is_start_known: bool,
    /// The offset of the first change that this task has received.
    pub first_change_offset: Option<i64>,
    /// Whether the announcements have not created a table.
    pub lacks_table: bool,
    /// The offset of an announcement that the table could not store or follow yet. The next task reads it again.
    pub unapplied_offset: Option<i64>,
    /// The offset of the announcement that the source table was dropped, excluded or moved to another topic.
    pub gone: Option<i64>,
    /// Whether a record has shown a captured table since the reports on gone tables were last withdrawn.
    pub has_returned: bool,
}

impl Announced {
    /// Reads the metadata of a committed offset.
    pub(crate) fn of(metadata: &str) -> Self {
        let after = |prefix| metadata.split(' ').find_map(|word| word.strip_prefix(prefix));
        Self {
            is_start_known: after(NO_CHANGES).is_some(),
            lacks_table: after(NO_TABLE).is_some(),
            unapplied_offset: after(UNAPPLIED).and_then(|offset| offset.parse().ok()),
            gone: after(GONE).and_then(|offset| offset.parse().ok()),
            ..Self::default()
        }
    }

    /// The words for the group offset `safe`.
    pub(crate) fn words(&self, safe: i64) -> Vec<String> {
        let mut words = Vec::new();
        if self.first_change_offset.is_none_or(|first| safe <= first) {
            words.extend(self.is_start_known.then(|| NO_CHANGES.to_owned()));
            words.extend((self.is_start_known && self.lacks_table).then(|| NO_TABLE.to_owned()));
        }

        let unapplied = self.unapplied_offset.filter(|offset| *offset < safe);
        words.extend(unapplied.map(|offset| format!("{UNAPPLIED}{offset}")));

        let gone = self.gone.filter(|offset| *offset < safe);
        words.extend(gone.map(|offset| format!("{GONE}{offset}")));
        words
    }

    /// Takes a record that has a row, also one that is read again.
    #[inline]
    pub(crate) fn note_change(&mut self, offset: i64) {
        if self.first_change_offset.is_none_or(|first| offset < first) {
            self.first_change_offset = Some(offset);
        }
        self.has_returned |= self.gone.take_if(|gone| *gone < offset).is_some();
    }

    /// Takes the next announcement.
    pub(crate) fn note_description(&mut self, description: &Description, offset: i64) {
        self.has_returned = !description.is_gone;

        // The offset identifies the report, whose dismissal a repeated announcement must not undo.
        self.gone = description.is_gone.then_some(self.gone.unwrap_or(offset));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stored(announced: &Announced, safe: i64) -> Announced {
        Announced::of(&announced.words(safe).join(" "))
    }

    #[test]
    fn a_table_is_gone_only_between_its_announcement_and_the_next_change() {
        let gone = Description { is_gone: true, ..Description::default() };
        let mut announced = Announced::default();
        announced.note_description(&gone, 5);
        announced.note_description(&gone, 6);

        assert_eq!(stored(&announced, 5).gone, None);
        assert_eq!(stored(&announced, 7).gone, Some(5));

        announced.note_change(4);
        assert!(announced.gone.is_some(), "a replay changes nothing");

        announced.note_change(7);
        assert_eq!(announced.gone, None);
        assert!(announced.has_returned);
    }

    #[test]
    fn an_offset_says_that_no_change_precedes_it_only_up_to_the_first() {
        let mut announced = Announced { is_start_known: true, ..Announced::default() };
        announced.note_change(3);

        assert_eq!([3, 4].map(|safe| stored(&announced, safe).is_start_known), [true, false]);
    }
}
