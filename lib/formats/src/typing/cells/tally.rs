//! The cells of a column in one notation, and the type that most of them have.

use super::{
    amount::{Currency, Style},
    decision::{Doubt, Example, Hints, TextReason},
    number::{MAX_DIGITS, Number},
    parser::{Cell, Meaning},
};
use crate::typing::Kind;

/// Cells are rare if there are this many others for each.
pub(super) const RARE: u64 = 20;

/// Cells that one type can hold together, or that stay text for the same reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Group {
    Number,
    /// Dates, and timestamps without an offset.
    Local,
    Instant,
    Time,
    Boolean,
    UnreadDate,
    UnreadAmount,
    Code,
    Word,
    Text,
}

const GROUPS: usize = Group::Text as usize + 1;

impl Group {
    const TYPED: [Self; 5] = [Self::Boolean, Self::Time, Self::Instant, Self::Local, Self::Number];

    pub(super) fn of_kind(kind: Kind) -> Option<Self> {
        match kind {
            Kind::Integer | Kind::Double | Kind::Decimal(_) => Some(Self::Number),
            Kind::Date | Kind::LocalTimestamp => Some(Self::Local),
            Kind::Instant => Some(Self::Instant),
            Kind::Time => Some(Self::Time),
            Kind::Boolean => Some(Self::Boolean),
            Kind::Text | Kind::Numeric | Kind::Json => None,
        }
    }
}

/// What the numbers of a column need, and how they are written.
#[derive(Clone, Debug, Default)]
pub(super) struct Numbers {
    exceeds_integer: bool,
    exceeds_double: bool,
    whole_digits: i32,
    pub scale: i32,
    has_plain: bool,
    has_spaced: bool,
    has_bracketed: bool,
    /// Whether one is not [`Style::Plain`].
    pub has_formatted: bool,
    /// Whether one can hardly be anything but a number.
    pub has_clear: bool,
    pub currency: Option<(Currency, Example)>,
    other_currency: Option<Example>,
}

impl Numbers {
    #[inline]
    fn add(&mut self, number: &Number, style: Style, cell: Cell, line: u64) {
        self.exceeds_integer |= number.integer().is_none();
        self.exceeds_double = self.exceeds_double || !number.is_double();
        self.whole_digits = self.whole_digits.max(number.digits - number.scale);
        self.scale = self.scale.max(number.scale);

        self.has_formatted |= style != Style::Plain;
        match style {
            Style::Plain => self.has_plain = true,
            Style::Separated => {}
            Style::Spaced => self.has_spaced = true,
            Style::Bracketed => self.has_bracketed = true,
            Style::Clear => self.has_clear = true,
            Style::Money(currency) => {
                self.has_clear = true;
                self.add_currency(currency, || Example::new(cell, line));
            }
        }
    }

    fn add_currency(&mut self, currency: Currency, example: impl FnOnce() -> Example) {
        match &self.currency {
            None => self.currency = Some((currency, example())),
            Some((first, _)) if *first != currency => _ = self.other_currency.get_or_insert_with(example),
            Some(_) => {}
        }
    }

    fn absorb(&mut self, other: Self) {
        self.exceeds_integer |= other.exceeds_integer;
        self.exceeds_double |= other.exceeds_double;
        self.whole_digits = self.whole_digits.max(other.whole_digits);
        self.scale = self.scale.max(other.scale);

        self.has_plain |= other.has_plain;
        self.has_spaced |= other.has_spaced;
        self.has_bracketed |= other.has_bracketed;
        self.has_formatted |= other.has_formatted;
        self.has_clear |= other.has_clear;

        self.other_currency = self.other_currency.take().or(other.other_currency);
        if let Some((currency, example)) = other.currency {
            self.add_currency(currency, || example);
        }
    }

    pub(super) fn holds(&self, kind: Kind) -> bool {
        match kind {
            Kind::Integer => !self.exceeds_integer,
            Kind::Double => !self.exceeds_double,
            Kind::Decimal(scale) => {
                self.scale <= i32::from(scale) && self.whole_digits + i32::from(scale) <= MAX_DIGITS
            }
            _ => false,
        }
    }

    /// Whether they may be phone numbers or footnotes.
    fn may_be_codes(&self) -> bool {
        !self.has_clear && self.scale == 0 && (self.has_spaced || (self.has_bracketed && !self.has_plain))
    }

    /// A cell whose currency is not that of the others, or not the one of `earlier` files.
    fn foreign_currency(&self, earlier: Option<Currency>) -> Option<&Example> {
        let first = self.currency.as_ref().filter(|(own, _)| earlier.is_some_and(|earlier| earlier != *own));
        first.map(|(_, example)| example).or(self.other_currency.as_ref())
    }
}

/// The cells of a column in one notation.
#[derive(Clone, Debug, Default)]
pub(super) struct Tally {
    pub typed: u64,
    pub untyped: u64,
    /// The size and the first cell of each [`Group`].
    groups: [(u64, Option<Example>); GROUPS],
    pub numbers: Numbers,
    has_timestamp: bool,
    sum: f64,
    last_number: f64,
}

impl Tally {
    #[inline]
    pub(super) fn add(&mut self, meaning: &Meaning, cell: Cell, line: u64) {
        self.last_number = 0.0;
        let group = match meaning {
            Meaning::Null => return,
            Meaning::Number(number, style) => {
                self.numbers.add(number, *style, cell, line);
                self.sum += number.double;
                self.last_number = number.double;
                Group::Number
            }
            Meaning::Time(kind, _) => {
                self.has_timestamp |= *kind == Kind::LocalTimestamp;
                Group::of_kind(*kind).unwrap_or(Group::Text)
            }
            Meaning::Boolean(_) => Group::Boolean,
            Meaning::UnreadDate => Group::UnreadDate,
            Meaning::UnreadAmount => Group::UnreadAmount,
            Meaning::Code => Group::Code,
            Meaning::Word => Group::Word,
            Meaning::Text => Group::Text,
        };

        if meaning.is_typed() {
            self.typed += 1;
        } else {
            self.untyped += 1;
        }
        let (count, first) = &mut self.groups[group as usize];
        *count += 1;
        first.get_or_insert_with(|| Example::new(cell, line));
    }

    /// Adds the cells of the same column in another file.
    pub(super) fn absorb(&mut self, other: Self) {
        self.typed += other.typed;
        self.untyped += other.untyped;
        self.has_timestamp |= other.has_timestamp;
        self.numbers.absorb(other.numbers);

        for ((count, first), (more, example)) in self.groups.iter_mut().zip(other.groups) {
            *count += more;
            *first = first.take().or(example);
        }
    }

    fn count(&self, group: Group) -> u64 {
        self.groups[group as usize].0
    }

    /// The largest group of typed cells.
    pub(super) fn main_group(&self) -> Option<Group> {
        Group::TYPED.into_iter().filter(|group| self.count(*group) > 0).max_by_key(|group| self.count(*group))
    }

    /// Whether the last cell is the sum of two or more numbers above it.
    pub(super) fn ends_with_sum(&self) -> bool {
        self.typed > 2 && (self.sum - 2.0 * self.last_number).abs() < self.last_number.abs() * 1e-9
    }

    /// The column's type, and the cells that it does not hold. For text, those are the cells that prevent another type.
    pub(super) fn decide(&self, hints: &Hints) -> (Kind, Option<Doubt>) {
        let preferred = hints.preferred_kind();
        if self.typed + self.untyped == 0 {
            return (preferred.unwrap_or(Kind::Text), None);
        }

        let expected = preferred.and_then(Group::of_kind);
        let main = expected.filter(|group| self.count(*group) > 0).or_else(|| self.main_group()).or(expected);
        let Some(main) = main.filter(|_| preferred != Some(Kind::Text)) else { return self.as_text() };

        if main == Group::Number {
            if self.numbers.may_be_codes() && expected != Some(main) {
                return (Kind::Text, None);
            }
            if let Some(example) = self.numbers.foreign_currency(hints.previous.and_then(|column| column.currency)) {
                return (Kind::Text, Some(Doubt::new(TextReason::MixedCurrencies, example.clone())));
            }
        }

        let Some(kind) = self.kind_of(main, preferred) else { return (Kind::Text, None) };
        match self.cells_outside(&[main]) {
            None => (kind, None),
            Some(odd) if self.may_move(odd.cells, main, expected == Some(main), hints) => (kind, Some(odd)),
            Some(_) => self.as_text(),
        }
    }

    /// `preferred` if it holds the cells of `group`, or else the narrowest type that does.
    fn kind_of(&self, group: Group, preferred: Option<Kind>) -> Option<Kind> {
        match group {
            Group::Number => {
                let decimal = Kind::Decimal(self.numbers.scale.min(MAX_DIGITS) as u8);
                let kinds = [Kind::Integer, Kind::Double, decimal];
                preferred.into_iter().chain(kinds).find(|kind| self.numbers.holds(*kind))
            }
            Group::Local if self.has_timestamp || preferred == Some(Kind::LocalTimestamp) => Some(Kind::LocalTimestamp),
            Group::Local => Some(Kind::Date),
            Group::Instant => Some(Kind::Instant),
            Group::Time => Some(Kind::Time),
            Group::Boolean => Some(Kind::Boolean),
            _ => None,
        }
    }

    /// Whether the `odd` cells outside `main` are exceptions. Otherwise they show that the column has strings, such as
    /// house numbers or postal codes.
    fn may_move(&self, odd: u64, main: Group, is_expected: bool, hints: &Hints) -> bool {
        if hints.declared.is_some() || hints.keeps_cells_together {
            return false;
        }

        let regular = self.count(main);
        if self.count(Group::Word) == odd {
            return is_expected || odd <= regular;
        }

        // The target has this column already, so its regular cells belong there.
        if is_expected && hints.is_sent && regular > 0 {
            return true;
        }
        self.count(Group::Code) == 0 && ((odd == 1 && regular > 1) || odd * RARE <= regular)
    }

    /// Text, with a reason if the column looks typed.
    fn as_text(&self) -> (Kind, Option<Doubt>) {
        let is_mostly_typed = self.count(Group::Code) == 0 && self.untyped <= self.typed;
        let doubt = self.cells_outside(&Group::TYPED);
        (Kind::Text, doubt.filter(|doubt| doubt.reason != TextReason::OddCells || is_mostly_typed))
    }

    /// The cells of all other groups; `None` if there are none.
    fn cells_outside(&self, regular: &[Group]) -> Option<Doubt> {
        let is_other = |index: &usize| regular.iter().all(|group| *group as usize != *index);
        let others = || (0..GROUPS).filter(is_other).map(|index| &self.groups[index]);
        let cells = others().map(|(count, _)| count).sum();
        let first = others().filter_map(|(_, first)| first.as_ref()).min_by_key(|example| example.line)?;

        // Some words among them, such as `Pending`, could move once the others are read.
        for (group, reason) in
            [(Group::UnreadDate, TextReason::AmbiguousDate), (Group::UnreadAmount, TextReason::UnreadAmount)]
        {
            if let (count, Some(example)) = &self.groups[group as usize]
                && count + self.count(Group::Word).min(*count) == cells
            {
                return Some(Doubt { reason, example: example.clone(), cells });
            }
        }
        Some(Doubt { reason: TextReason::OddCells, example: first.clone(), cells })
    }
}
