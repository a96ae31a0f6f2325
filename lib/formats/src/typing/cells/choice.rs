//! Chooses the notation of a column whose cells in one file all have two readings.

use super::{
    amount::is_english_amount,
    decision::{Basis, Example, Hints, Shown},
    parser::{DecimalMark, Notation},
    tally::Numbers,
};
use crate::typing::Kind;

/// The order of days and months, which is the same throughout a file.
pub(super) fn of_dates(hints: &Hints) -> Option<(Notation, Basis)> {
    match (hints.file.dates, hints.previous.and_then(|column| column.notation)) {
        (Shown::Only(file), previous) if previous.is_none_or(|previous| previous == file) => Some((file, Basis::File)),
        (Shown::Neither, Some(previous)) => Some((previous, Basis::OtherFiles)),
        _ => None,
    }
}

/// The decimal mark. `american` has the numbers as they read with a point.
///
/// Other columns prove nothing, because the fare `12,50` can stand beside the latitude `52.520`. They only show whether
/// the file is an ordinary one, and whether it is written like the earlier ones.
pub(super) fn of_numbers(american: &Numbers, example: &Example, hints: &Hints) -> Option<(Notation, Basis)> {
    let has_only_points = !american.has_formatted;
    let has_no_decimal_comma = matches!(hints.file.numbers, Shown::Neither | Shown::Only(Notation::American));
    let has_points = has_only_points || hints.file.numbers != Shown::Neither || is_english_amount(&example.text);
    let is_ordinary = hints.mark == DecimalMark::LikelyPoint && has_no_decimal_comma && has_points;

    if !is_ordinary && let Some(declared) = of_declared_type(example, hints) {
        return Some((declared, Basis::File));
    }

    let previous = hints.previous.and_then(|column| column.notation);
    if let Some(previous) = previous.filter(|_| !hints.file.has_new_mark) {
        return Some((previous, Basis::OtherFiles));
    }
    if is_ordinary {
        return Some((Notation::American, Basis::Default));
    }

    // Earlier releases read a point between tabs as a decimal point, and stored no notation. Their tables continue.
    let had_fractions = hints.is_sent && hints.previous.is_some_and(|column| column.kind == Kind::Double);
    let had_points = had_fractions && previous.is_none() && !hints.is_mixed;
    let continues = hints.mark == DecimalMark::Unstated && had_points && has_only_points && has_no_decimal_comma;
    continues.then_some((Notation::American, Basis::Default))
}

/// The three digits after the separator are the fraction of a `decimal(3)`, and the thousands of an integer.
fn of_declared_type(example: &Example, hints: &Hints) -> Option<Notation> {
    let is_fraction = match hints.declared? {
        Kind::Decimal(3) => true,
        Kind::Integer => false,
        _ => return None,
    };
    Some(if example.text.contains(',') == is_fraction { Notation::European } else { Notation::American })
}
