//! Numbers the columns of a change log's stream, which gives only their names and their order. Pure.

use super::layout::{Layout, LayoutColumn};
use crate::table::outline::ColumnNumbers;

/// The numbers of the `streamed` columns, which lie between the `known` ones and the catalog's `present` ones. `None` if
/// they are uncertain.
pub fn number_columns(
    known: Option<&ColumnNumbers>,
    streamed: &[String],
    present: Option<&ColumnNumbers>,
) -> Option<ColumnNumbers> {
    let counted = known.zip(present).and_then(|(known, present)| by_count(known, streamed, present));
    let is_sound = |numbers: &Vec<i32>| {
        known.zip(present).is_none_or(|(known, present)| !is_doubtful(numbers, known, streamed, present))
    };
    let numbers = counted.or_else(|| by_name(known, streamed, present).filter(is_sound))?;

    let highest = numbers.last().copied().max(known.map(|known| known.highest)).unwrap_or(0);
    Some(ColumnNumbers { names: numbers.into_iter().zip(streamed.iter().cloned()).collect(), highest })
}

/// As in a mirror, where only one set of columns can have that size.
fn by_count(known: &ColumnNumbers, streamed: &[String], present: &ColumnNumbers) -> Option<Vec<i32>> {
    let numbers = layout(known).numbers(streamed.len(), &layout(present))?;

    // A snapshot or a scan may have put the known columns ahead of the stream. An older column then looks like a renamed one.
    let is_explained = |(number, name): (&i32, &String)| {
        let old = known.names.get(number);
        old != present.names.get(number) || old.is_none_or(|old| old == name)
    };
    numbers.iter().zip(streamed).all(is_explained).then_some(numbers)
}

/// One migration often drops a column and adds another, which leaves their count as it was. The names then decide, unless
/// one of them has passed from one column to another.
fn by_name(known: Option<&ColumnNumbers>, streamed: &[String], present: Option<&ColumnNumbers>) -> Option<Vec<i32>> {
    let has_all = |columns: &&ColumnNumbers| columns.names.values().eq(streamed);
    if let Some(same) = known.filter(has_all).or(present.filter(has_all)) {
        // The same names may be those from before a column took the name of a dropped one, or those from after that.
        let has_passed = |(number, name): (&i32, &String)| {
            let now = present.and_then(|present| present.number_of(name));
            now.is_some_and(|now| now != *number && same.names.contains_key(&now))
        };
        return (!same.names.iter().any(has_passed)).then(|| same.names.keys().copied().collect());
    }

    let number = |name: &String| match [known, present].map(|columns| columns?.number_of(name)) {
        [Some(old), Some(new)] => (old == new).then_some(old),
        [old, new] => old.or(new),
    };
    let numbers: Vec<_> = streamed.iter().map(number).collect::<Option<_>>()?;
    numbers.is_sorted_by(|earlier, later| earlier < later).then_some(numbers)
}

/// Whether the `numbers` that the names suggest may bind the values of one column to another.
fn is_doubtful(numbers: &[i32], known: &ColumnNumbers, streamed: &[String], present: &ColumnNumbers) -> bool {
    let is_living = |number: &i32| present.names.contains_key(number);

    // Only a stream that is older than the known columns can lack some of those that remain, and then the newest ones.
    let kept: Vec<_> = known.names.keys().copied().filter(is_living).collect();
    let skips_column = !kept.iter().all(|number| numbers.contains(number)) && !kept.starts_with(numbers);

    let has_passed = |(number, name): (&i32, &String)| {
        [known, present].iter().any(|columns| columns.number_of(name).is_some_and(|other| other != *number))
    };

    // A column that came and went may have had any name. A generated column leaves such a gap too, so events with exactly
    // the present columns stay certain. The scan can distinguish the two, and reports a gap below a new column.
    let has_gap = (known.highest + 1..=present.highest).any(|number| !is_living(&number));
    if has_gap && !present.names.keys().eq(numbers) {
        return true;
    }

    // The last column may have been dropped and added again, and renamed after these events. No scan would show that.
    let has_new_column = present.names.keys().any(|number| *number > known.highest);
    let has_vanished = |(number, name): (&i32, &String)| !is_living(number) && present.number_of(name).is_none();

    let mut columns = numbers.iter().zip(streamed);
    skips_column || columns.clone().any(has_passed) || (has_new_column && columns.next_back().is_some_and(has_vanished))
}

fn layout(columns: &ColumnNumbers) -> Layout {
    let column = |number: &i32| LayoutColumn { number: *number, ..LayoutColumn::default() };

    Layout {
        columns: columns.names.keys().map(column).collect(),
        highest: columns.highest,
        dropped: (1..=columns.highest).filter(|number| !columns.names.contains_key(number)).collect(),
        ..Layout::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Columns numbered from 1, with `-` for a dropped one.
    fn columns(names: &str) -> ColumnNumbers {
        let numbered = (1..).zip(names.split(' ')).filter(|(_, name)| *name != "-");
        let highest = names.split(' ').count() as i32;
        ColumnNumbers { names: numbered.map(|(number, name)| (number, name.to_owned())).collect(), highest }
    }

    #[test]
    fn a_stream_is_numbered_unless_several_migrations_explain_it() {
        let cases: &[(&str, &str, &str, Option<&[i32]>)] = &[
            ("id a b", "id b a", "id b a", Some(&[1, 2, 3])),
            ("id a", "id b", "id c", Some(&[1, 2])),
            ("id a next", "id a", "id - a", Some(&[1, 3])),
            ("id a b", "id a b", "id - b c", Some(&[1, 2, 3])),
            ("id a b", "id a", "id a b", Some(&[1, 2])),
            ("id a", "id a", "id - b", None),
            ("id a b", "id a c", "id a b c", None),
            ("id a b", "id a", "id - b", None),
            ("id a b", "id a b", "id - x b", None),
            ("id a", "id b", "id - b", Some(&[1, 3])),
            ("id a", "id a c", "id a - c", Some(&[1, 2, 4])),
            ("id a b", "id a b", "id a - b", None),
            ("id a b", "id c b", "id c - b", None),
            ("id a b", "id a b", "id a - -", None),
            ("id a next", "id a next", "id - a next", None),
            ("id a", "id x", "id - b", None),
            ("id - b", "id a", "id - b", None),
        ];

        for (known, streamed, present, expected) in cases {
            let names: Vec<_> = streamed.split(' ').map(str::to_owned).collect();
            let found = number_columns(Some(&columns(known)), &names, Some(&columns(present)));

            let numbers = found.map(|found| found.names.into_keys().collect::<Vec<_>>());
            assert_eq!(numbers.as_deref(), *expected, "{known} / {streamed} / {present}");
        }
    }
}
