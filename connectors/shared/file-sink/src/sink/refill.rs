//! Follows the refills of a change log, so that its Parquet files tell a view where the last whole table ends
//! (invariant 23). Pure.
//!
//! A refill begins at the first record with the mark `Begin`. If that is a truncation, the following rows replace the
//! table. If it is an announcement, they repair the old rows, unless a marked truncation follows.
//!
//! From that record on, each file's [link](super::chain::Link) has its position. The end marker closes the open files, and
//! the last of them lacks the position. If none is open, an [end file](super::end_file) takes that part. An announcement is
//! in no file, so until the next row only the [stamp](super::stamp::Stamp) has its position.

use super::{Settings, change_columns::ChangeColumns};
use levada_connector_api::{Config, Preset, Schema, block::RecordRef};
use levada_formats::Format;
use levada_table_format::records::{HoldEnd, RefillMark};

/// What a record does to its table's refill.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// A truncation or an announcement, after which readers keep the previous table.
    Begin,
    /// A truncation that takes effect at once, and so ends an unfinished refill.
    Truncate,
    End,
}

/// What a closed file says about a refill.
#[derive(Clone, Debug, Default)]
pub(super) enum Role {
    /// Its changes count at once.
    #[default]
    Live,
    /// No change from this position on counts yet.
    Unfinished(i64),
    /// It ends a refill, so it is written even without rows.
    Last(Template),
    /// It has no rows, and only says that saved views are outdated. The position is that of the previous file's refill.
    Notice(Template, Option<i64>),
}

/// Where a file without rows gets its columns.
#[derive(Clone, Debug)]
pub(super) struct Template {
    /// The name of the table's previous file.
    pub previous: Option<String>,
    /// The columns if that file cannot be read.
    pub fallback: Schema,
}

impl Role {
    pub(super) fn unfinished(&self) -> Option<i64> {
        if let Self::Unfinished(position) = self { Some(*position) } else { None }
    }

    pub(super) fn is_notice(&self) -> bool {
        matches!(self, Self::Notice(..))
    }
}

/// The refills of one table.
#[derive(Clone, Debug)]
pub(super) struct Refills {
    columns: ChangeColumns,
    /// The position of the first `Begin` whose refill has not ended.
    pub unfinished: Option<i64>,
    /// That of a refill which has ended in the open files.
    ended: Option<i64>,
}

impl Refills {
    /// `None` unless the sink writes a change log as Parquet. Other formats have no footer.
    pub(super) fn new(settings: &Settings, config: &Config) -> Option<Self> {
        let is_parquet = matches!(settings.kinds.first()?.format, Format::Parquet(_));
        if !is_parquet || !Preset::Changes.is_selected(config) {
            return None;
        }
        Some(Self { columns: ChangeColumns::of(config), unfinished: None, ended: None })
    }

    #[inline]
    pub(super) fn step(&self, record: RecordRef<'_>) -> Option<Step> {
        let has_headers = !record.headers().is_empty();
        let mark = if has_headers { RefillMark::of(record.headers()) } else { None };

        match mark {
            Some(RefillMark::Begin) => Some(Step::Begin),
            Some(RefillMark::End(_)) => Some(Step::End),
            None if has_headers && HoldEnd::of(record.headers()).is_some() => Some(Step::End),
            None if self.unfinished.is_some() && self.columns.is_truncation(record) => Some(Step::Truncate),
            None => None,
        }
    }

    /// Takes the step of a record at `position` that the files already have, or that needs no file.
    pub(super) fn skip(&mut self, step: Step, position: i64) {
        // After a rewind, the newest file may know of a later refill than this one.
        let first = self.unfinished.map_or(position, |known| known.min(position));
        self.unfinished = (step == Step::Begin).then_some(first);
    }

    /// Takes the step of a record at `position` that belongs to the open files.
    pub(super) fn apply(&mut self, step: Step, position: i64) {
        if step == Step::End {
            self.ended = self.ended.or(self.unfinished);
        }
        self.skip(step, position);
    }

    pub(super) fn template(&self, previous: Option<String>) -> Template {
        Template { previous, fallback: self.columns.schema() }
    }

    /// The roles of the open files, which are closed now: that of all but the last, and that of the last.
    pub(super) fn close(&mut self, previous: Option<String>) -> (Role, Role) {
        let ended = self.ended.take();
        let others = ended.or(self.unfinished).map_or(Role::Live, Role::Unfinished);

        let last = match (self.unfinished, ended) {
            (Some(position), _) => Role::Unfinished(position),
            (None, Some(_)) => Role::Last(self.template(previous)),
            (None, None) => Role::Live,
        };
        (others, last)
    }
}
