//! Counts the classes of values in each field of a batch or a file, in bounded memory (invariant 9).

use super::{Classified, Kind, Rules, scalar::Class};
use indexmap::IndexMap;
use levada_connector_api::Value;
use std::cmp::Reverse;

/// The maximum number of fields on all levels together.
const MAX_FIELDS: usize = 10_000;
const MAX_NAME_BYTES: usize = 1024;
/// Deeper values are JSON. Parquet files allow 64 levels.
const MAX_DEPTH: u32 = 60;
/// The fields that are counted in an object that alone exceeds the limit of columns. Its names are probably data, and
/// would leave no column for later records.
const FIELDS_OF_OVERSIZED: usize = 50;

/// What some records contain.
#[derive(Debug)]
pub struct Census {
    pub(super) rules: Rules,
    pub(super) fields: Fields,
    fields_left: usize,
}

/// The fields of some objects, in the order in which they first appeared.
#[derive(Debug, Default)]
pub(super) struct Fields {
    pub by_name: IndexMap<Box<str>, Tally>,
    /// Whether a value was not counted, because of a limit.
    pub is_partial: bool,
}

/// The values of one field, or the items of its lists.
#[derive(Debug, Default)]
pub(super) struct Tally {
    counts: Vec<(Class, u64)>,
    /// If some values are odd cells, the declared type of the regular ones.
    pub regular: Option<Kind>,
    pub items: Option<Box<Tally>>,
    pub fields: Fields,
}

impl Census {
    /// A census of no records.
    pub fn new(rules: Rules) -> Self {
        Self { rules, fields: Fields::default(), fields_left: MAX_FIELDS }
    }

    /// The rules under which it counts.
    pub fn rules(&self) -> Rules {
        self.rules
    }

    /// Counts a record.
    pub fn add(&mut self, record: &Value) {
        self.fields.add(record, self.rules, &mut self.fields_left, 0);
    }
}

impl Fields {
    fn add(&mut self, object: &Value, rules: Rules, fields_left: &mut usize, depth: u32) {
        let is_oversized = matches!(object, Value::Map(members) if members.len() > rules.max_columns);
        let mut position = 0;
        let mut next = 0;

        rules.for_each_field(object, |name, value| {
            position += 1;
            let is_skipped = is_oversized && position > FIELDS_OF_OVERSIZED;
            let index = if is_skipped { None } else { self.index_of(name, next, fields_left) };
            let Some(index) = index else {
                self.is_partial |= value.is_some();
                return;
            };

            next = index + 1;
            if let Some(value) = value {
                self.by_name[index].add(value, rules, fields_left, depth + 1);
            }
        });
    }

    /// Finds or adds a field. Most records have their fields in the same order, so `likely` saves hashing the name.
    fn index_of(&mut self, name: &str, likely: usize, fields_left: &mut usize) -> Option<usize> {
        if self.by_name.get_index(likely).is_some_and(|(known, _)| **known == *name) {
            return Some(likely);
        }
        if let Some(index) = self.by_name.get_index_of(name) {
            return Some(index);
        }
        if name.len() > MAX_NAME_BYTES {
            return None;
        }

        *fields_left = fields_left.checked_sub(1)?;
        Some(self.by_name.insert_full(name.into(), Tally::default()).0)
    }
}

impl Tally {
    fn add(&mut self, classified: Classified<'_>, rules: Rules, left: &mut usize, depth: u32) {
        let Classified { value, mut class, regular, .. } = classified;
        self.regular = self.regular.or(regular);

        match value {
            Value::Array(_) | Value::Map(_) if rules.is_flat || depth > MAX_DEPTH => class = Class::Other,
            Value::Array(items) => {
                for item in items.iter().filter_map(Classified::plain) {
                    self.items.get_or_insert_default().add(item, rules, left, depth + 1);
                }
            }
            Value::Map(_) => self.fields.add(value, rules, left, depth),
            _ => {}
        }

        match self.counts.iter_mut().find(|(known, _)| *known == class) {
            Some((_, count)) => *count += 1,
            None => self.counts.push((class, 1)),
        }
    }

    /// The classes, the most frequent first, so that an odd value does not decide a field's type.
    pub(super) fn classes(&self) -> impl Iterator<Item = Class> + use<> {
        let numbers: u64 = self.counts.iter().filter(|(class, _)| class.is_number()).map(|(_, count)| count).sum();
        let mut counts = self.counts.clone();
        counts.sort_by_key(|(class, count)| Reverse((if class.is_number() { numbers } else { *count }, *count)));
        counts.into_iter().map(|(class, _)| class)
    }

    /// The kind of a new column for `class`. For a number, it also holds the field's other numbers if it can.
    pub(super) fn kind_for(&self, class: Class, rules: Rules) -> Kind {
        let numbers = || self.counts.iter().map(|(class, _)| *class).filter(|class| class.is_number());
        if !class.is_number() || numbers().all(|number| number.kind() == Kind::Integer) {
            return class.kind();
        }
        if rules.has_numeric {
            return Kind::Numeric;
        }

        // A long number needs JSON, which is no type for the ordinary ones.
        let ordinary = || numbers().filter(|number| *number != Class::LongNumber);
        let mut fractional = ordinary().map(Class::kind).filter(|kind| *kind != Kind::Integer);
        let common = fractional.find(|kind| class.fits(*kind) && ordinary().all(|number| number.fits(*kind)));
        common.unwrap_or(class.kind())
    }
}
