//! What the decision on a column's type starts from, and what it yields.

use super::parser::{Amounts, Cell, ColumnType, DecimalMark, Exclusion, Notation};
use crate::typing::Kind;

const EXAMPLE_CHARS: usize = 40;

/// A cell that a report quotes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Example {
    /// Its line or row.
    pub line: u64,
    /// The start of its text.
    pub text: String,
}

impl Example {
    pub(super) fn new(cell: Cell, line: u64) -> Self {
        Self { line, text: cell.text.chars().take(EXAMPLE_CHARS).collect() }
    }
}

/// Why cells stay text in a column that looks typed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TextReason {
    /// The format of its dates is not certain.
    AmbiguousDate,
    /// Its decimal mark is not certain.
    AmbiguousNumber,
    /// They would be numbers with [`Amounts::Detected`].
    UnreadAmount,
    /// Its numbers have several currencies.
    MixedCurrencies,
    /// They have more digits than the column's type holds, or a time of day in a column of dates.
    TooPrecise,
    /// They lack the type of the others.
    OddCells,
}

/// Cells that stay text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Doubt {
    /// Why they do.
    pub reason: TextReason,
    /// One of them.
    pub example: Example,
    /// How many are known.
    pub cells: u64,
}

impl Doubt {
    pub(super) fn new(reason: TextReason, example: Example) -> Self {
        Self { reason, example, cells: 1 }
    }
}

/// The notations that some columns or files have shown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Shown {
    /// None.
    #[default]
    Neither,
    /// All have the same.
    Only(Notation),
    /// They differ.
    Both,
}

impl Shown {
    /// Adds that of a further column or file.
    pub fn add(&mut self, notation: Notation) {
        *self = match *self {
            Self::Neither => Self::Only(notation),
            Self::Only(known) if known == notation => *self,
            _ => Self::Both,
        };
    }
}

/// The notations that the columns of one file show.
#[derive(Clone, Copy, Debug, Default)]
pub struct FileNotations {
    pub(super) numbers: Shown,
    pub(super) dates: Shown,
    /// Whether a column has another decimal mark than in earlier files.
    pub(super) has_new_mark: bool,
}

/// What is known about a column besides its cells.
#[derive(Clone, Copy, Debug, Default)]
pub struct Hints {
    /// The file's decimal mark.
    pub mark: DecimalMark,
    /// Whether its parser has read amounts.
    pub amounts: Amounts,
    /// What the file's columns show.
    pub file: FileNotations,
    /// The type that the user has chosen.
    pub declared: Option<Kind>,
    /// Its type in other files, which it keeps if that holds its cells.
    pub previous: Option<ColumnType>,
    /// Whether rows were sent with that type. Otherwise it comes from a sample.
    pub is_sent: bool,
    /// Whether earlier files have shown both notations.
    pub is_mixed: bool,
    /// Whether odd cells have no field to move to.
    pub keeps_cells_together: bool,
}

impl Hints {
    pub(super) fn allows_odd_cells(&self) -> bool {
        self.declared.is_none() && !self.keeps_cells_together
    }

    pub(super) fn preferred_kind(&self) -> Option<Kind> {
        self.declared.or(self.previous.map(|column| column.kind))
    }
}

/// Why a column's cells are read in a notation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Basis {
    /// Their own file shows it, or their declared type does.
    File,
    /// The column has shown it in other files.
    OtherFiles,
    /// It is the usual one for such a file.
    Default,
}

/// A column's type, and what the user should know about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision {
    /// The type.
    pub column: ColumnType,
    /// In a column of text, the cells that prevent another type. In any other, the odd cells, which need a second field.
    pub doubt: Option<Doubt>,
    /// A cell that is read in the notation of other files, although this one may have the opposite.
    pub assumption: Option<Example>,
    /// How the cells with two readings are read, if there are any.
    pub choice: Option<(Notation, Basis)>,
    /// Further odd cells.
    pub exclusion: Exclusion,
}

impl Decision {
    pub(super) fn text(doubt: Option<Doubt>) -> Self {
        Self { column: ColumnType::TEXT, doubt, assumption: None, choice: None, exclusion: Exclusion::default() }
    }

    /// Whether some cells do not have the column's type.
    pub fn has_odd_cells(&self) -> bool {
        self.column.kind != Kind::Text && self.doubt.is_some()
    }
}
