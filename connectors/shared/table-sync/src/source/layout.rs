//! The numbered columns of a table at one position of the stream, and how they follow from an announcement without numbers.

use crate::table::type_rules::{TypeKind, TypeRules};
use levada_table_format::{is_default, records::DeclaredType};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The columns and the key of a table's events.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Layout {
    /// The columns in the order of their numbers, also those that the configuration excludes.
    pub columns: Vec<LayoutColumn>,
    /// The numbers of the key's columns, in the key's order. It is empty if no key is unique after every event.
    pub key: Vec<i32>,
    /// The id of the key's constraint. It changes when the key is dropped and added again, and in MySQL when a new
    /// definition may have changed the key's values.
    pub key_id: u64,
    /// A number that the table had given to a column. It may have given higher ones to columns that are not here.
    pub highest: i32,
    /// The numbers of the dropped columns.
    #[serde(skip_serializing_if = "is_default")]
    pub dropped: Vec<i32>,
}

/// A column of a [`Layout`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LayoutColumn {
    /// A number that the table never gives to another column.
    pub number: i32,
    /// Its name.
    pub name: String,
    /// The id of its type.
    pub type_id: u64,
    /// The length, precision or scale of its type, in the database's encoding.
    pub type_modifier: i32,
    /// Whether it allows no null.
    #[serde(skip_serializing_if = "is_default")]
    pub is_required: bool,
    /// Whether the stream lacks its values, so that the source reads them from the table.
    #[serde(skip_serializing_if = "is_default")]
    pub is_unsent: bool,
    /// What else the catalog declares about its type.
    #[serde(skip_serializing_if = "is_default")]
    pub declared: Option<DeclaredType>,
}

impl LayoutColumn {
    /// Its type with the modifier, which decides too how events and targets represent a value.
    pub(crate) fn kind(&self) -> TypeKind {
        (self.type_id, self.type_modifier)
    }
}

/// A table as the stream announces it.
#[derive(Clone, Debug, Default)]
pub struct Announced {
    /// The columns in the order of their numbers. Only their names and types are known.
    pub columns: Vec<LayoutColumn>,
    /// The indexes of the columns that identify an old row, or `None` if old rows are complete.
    pub identity: Option<Vec<usize>>,
}

impl Layout {
    /// The column with this number.
    pub fn column(&self, number: i32) -> Option<&LayoutColumn> {
        self.columns.iter().find(|column| column.number == number)
    }

    fn sent(&self) -> impl Iterator<Item = &LayoutColumn> {
        self.columns.iter().filter(|column| !column.is_unsent)
    }

    /// Whether its rows are found by the key of the `later` layout. A key column may have become longer.
    pub(crate) fn has_key_of(&self, later: &Self, types: TypeRules) -> bool {
        let is_alike = |number: &i32| match (self.column(*number), later.column(*number)) {
            (Some(old), Some(new)) => old.type_id == new.type_id && !types.is_retyped(old.kind(), new.kind()),
            (old, new) => old.is_none() && new.is_none(),
        };
        self.key == later.key && self.key.iter().all(is_alike)
    }

    /// Whether events with the `later` layout can be applied to the rows that were written with this one. Without a key, a row
    /// is found by all its values.
    pub(crate) fn is_continued_by(&self, later: &Self, types: TypeRules) -> bool {
        let is_retyped =
            |new: &LayoutColumn| self.column(new.number).is_some_and(|old| types.is_retyped(old.kind(), new.kind()));
        self.has_key_of(later, types) && !(self.key.is_empty() && later.columns.iter().any(is_retyped))
    }

    /// The layout of an announcement that lies between this layout and the catalog's `present` one, which a dropped table
    /// lacks. `None` if several histories are possible, or if the announced rows cannot be applied to the earlier ones.
    pub(crate) fn at(&self, announced: &Announced, present: Option<&Self>, types: TypeRules) -> Option<Self> {
        let is_alike =
            |(old, new): (&LayoutColumn, &LayoutColumn)| (&old.name, old.type_id) == (&new.name, new.type_id);
        if present.is_none() && !self.sent().zip(&announced.columns).all(is_alike) {
            return None;
        }
        let is_dropped = present.is_none();
        let present = present.unwrap_or(self);
        let numbers = self.numbers(announced.columns.len(), present)?;
        let has_same_key = match &announced.identity {
            // Complete old rows do not show whether the key existed at their time.
            None => self.key_id == present.key_id,
            Some(places) => {
                let identity: BTreeSet<_> = places.iter().filter_map(|place| numbers.get(*place)).collect();
                identity == self.key.iter().collect()
            }
        };
        let is_required = |number: i32| {
            let is_in = |layout: &Self| layout.column(number).is_some_and(|column| column.is_required);
            self.key.contains(&number) || (is_in(self) && is_in(present) && !is_dropped)
        };
        let numbered = |(column, number): (&LayoutColumn, &i32)| LayoutColumn {
            number: *number,
            is_required: is_required(*number),
            declared: [present, self]
                .into_iter()
                .find_map(|layout| layout.column(*number).filter(|known| known.kind() == column.kind()))
                .and_then(|known| known.declared.clone()),
            ..column.clone()
        };
        let mut columns: Vec<_> = announced.columns.iter().zip(&numbers).map(numbered).collect();
        let is_still_unsent = |old: &&LayoutColumn| {
            old.is_unsent && !numbers.contains(&old.number) && present.column(old.number).is_some()
        };
        columns.extend(self.columns.iter().filter(is_still_unsent).cloned());
        columns.sort_by_key(|column| column.number);
        let highest = numbers.last().map_or(self.highest, |last| self.highest.max(*last));
        let dropped = present.dropped.iter().copied().filter(|number| *number <= highest && !numbers.contains(number));
        let layout = Self { columns, highest, dropped: dropped.collect(), ..self.clone() };

        let names: BTreeSet<_> = layout.columns.iter().map(|column| &column.name).collect();
        let is_applicable = has_same_key && self.has_key_of(present, types) && self.is_continued_by(&layout, types);
        (is_applicable && names.len() == layout.columns.len()).then_some(layout)
    }

    /// The numbers of `count` announced columns, if only one set is possible. Names and types prove nothing, because a
    /// migration can change both. A column that existed before and still exists was there, and new ones appear in the order of
    /// their numbers.
    pub(super) fn numbers(&self, count: usize, present: &Self) -> Option<Vec<i32>> {
        let of = |layout: &Self| layout.sent().map(|column| column.number).collect::<BTreeSet<_>>();
        let before = of(self);
        let mut now = of(present);
        let added = Vec::from_iter(now.split_off(&self.highest.saturating_add(1)));
        let kept = &before & &now;
        let doubtful = &before ^ &now;
        let open = count.checked_sub(kept.len())?;
        let mut found = None;
        for taken in 0..=open.min(added.len()) {
            let is_interim =
                |number: &&i32| **number > self.highest && added.get(taken).is_none_or(|next| *number < next);
            let pool: Vec<_> = doubtful.iter().chain(present.dropped.iter().filter(is_interim)).collect();
            let wanted = open - taken;
            if wanted > pool.len() {
                continue;
            }
            if found.is_some() || (wanted > 0 && wanted < pool.len()) {
                return None;
            }
            let numbers = kept.iter().chain(added.iter().take(taken)).chain(pool.into_iter().take(wanted));
            found = Some(Vec::from_iter(numbers.copied().collect::<BTreeSet<_>>()));
        }
        found
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Columns numbered from 1, with `-` for a dropped one. The first is the key.
    pub(crate) fn layout(names: &str) -> Layout {
        let mut layout = Layout { key: vec![1], key_id: 9, ..Layout::default() };
        for (name, number) in names.split(' ').zip(1..) {
            layout.highest = number;
            match name {
                "-" => layout.dropped.push(number),
                _ => layout.columns.push(LayoutColumn { number, name: name.to_owned(), ..LayoutColumn::default() }),
            }
        }
        layout
    }

    fn announced(names: &str) -> Announced {
        Announced { columns: layout(names).columns, identity: Some(vec![0]) }
    }

    #[test]
    fn numbers_are_derived_only_from_a_single_possible_history() {
        let cases: &[(&str, &str, &str, Option<&[i32]>)] = &[
            ("id a b", "id b a", "id x y", Some(&[1, 2, 3])),
            ("id a b", "id b", "id - b", Some(&[1, 3])),
            ("id a b", "id a b", "id - b", Some(&[1, 2, 3])),
            ("id - b", "id b c", "id - b c d", Some(&[1, 3, 4])),
            ("id a", "id a b c", "id - b c", Some(&[1, 2, 3, 4])),
            ("id", "id t", "id -", Some(&[1, 2])),
            ("id a", "id a", "id - a", None),
            ("id a b", "id b", "id - -", None),
            ("id", "id b", "id - b", None),
            ("id a", "id a b", "id a", None),
        ];
        for (before, then, now, expected) in cases {
            let found = layout(before).at(&announced(then), Some(&layout(now)), TypeRules::default());
            let numbers = found.map(|layout| layout.columns.iter().map(|column| column.number).collect::<Vec<_>>());
            assert_eq!(numbers.as_deref(), *expected, "{before} / {then} / {now}");
        }
    }

    #[test]
    fn a_column_counts_as_dropped_only_once_the_stream_lacks_it() {
        let dropped = |then| {
            layout("id a b").at(&announced(then), Some(&layout("id - b")), TypeRules::default()).unwrap().dropped
        };
        assert_eq!((dropped("id a b"), dropped("id b")), (vec![], vec![2]));
    }

    #[test]
    fn a_key_must_have_held_at_the_announcement() {
        let known = layout("id a");
        let full = Announced { identity: None, ..announced("id a") };
        assert!(known.at(&full, Some(&known), TypeRules::default()).is_some());
        assert!(known.at(&full, Some(&Layout { key_id: 10, ..known.clone() }), TypeRules::default()).is_none());
        assert!(
            known
                .at(&Announced { identity: Some(Vec::new()), ..announced("id a") }, Some(&known), TypeRules::default())
                .is_none()
        );
        assert!(
            known
                .at(&announced("id a"), Some(&Layout { key: Vec::new(), ..known.clone() }), TypeRules::default())
                .is_none()
        );
    }

    #[test]
    fn a_dropped_table_is_followed_only_while_its_columns_are_unchanged() {
        assert!(layout("id a").at(&announced("id a"), None, TypeRules::default()).is_some());
        assert!(layout("id a").at(&announced("id b"), None, TypeRules::default()).is_none());
    }
}
