//! The columns of a table or of a topic's files, and how they grow to hold the records of a census.

use super::{
    Census, Kind, Rules, Widening,
    census::{Fields, Tally},
    declared::owner_of_odd_cells,
    field_of_second_column,
    scalar::Class,
};
use base64::{Engine, prelude::BASE64_STANDARD_NO_PAD};
use indexmap::IndexMap;
use levada_connector_api::Schema;
use serde::{Deserialize, Serialize};
use std::{collections::HashSet, sync::Arc};

/// The JSON column with an object of the values that have no column of their own.
pub const EXTRA: &str = "__extra";

/// The maximum size of [packed](Columns::pack) columns after decompression (invariant 9).
const MAX_UNPACKED_BYTES: usize = 256 << 10;

/// The type of a column.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ColumnType {
    /// The items of lists that have all been empty.
    Unknown,
    /// A type that the user has chosen in a database. It gets every value, which the database converts or rejects.
    #[serde(skip)]
    Foreign,
    /// A database's only timestamp type, which holds local times, and instants in UTC.
    #[serde(skip)]
    AnyTimestamp,
    /// A list.
    List(Box<ColumnType>),
    /// A struct.
    Struct(Columns),
    /// A type without parts.
    Scalar(Kind),
}

/// A column.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Column {
    /// Its name.
    pub name: String,
    /// For a second column, the field whose values it holds if no earlier column can.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub second_of: Option<String>,
    /// Its type.
    #[serde(rename = "type")]
    pub holds: ColumnType,
    /// For a column of integers under [`Widening::IfExact`], whether a double holds all that it has had.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_safe_integers: bool,
}

impl Column {
    /// A column about whose values nothing is recorded.
    pub fn new(name: String, second_of: Option<String>, holds: ColumnType) -> Self {
        Self { name, second_of, holds, has_safe_integers: false }
    }

    /// Grows as far as it may, and returns whether it then holds all values of this class.
    fn admit(&mut self, class: Class, tally: &Tally, rules: Rules) -> bool {
        if class.fits(Kind::Integer) {
            self.has_safe_integers &= class.fits(Kind::Double);
        } else if class.is_number() {
            self.widen_exactly(tally.kind_for(Class::Integer, rules), rules);
        }
        self.holds.admit(class, tally, rules)
    }

    /// Gives a first column of integers the type `wider`, if readers that unite both types round none of them.
    fn widen_exactly(&mut self, wider: Kind, rules: Rules) {
        let is_exact = match wider {
            Kind::Double => self.has_safe_integers,
            Kind::Decimal(_) => Class::LargeInteger.fits(wider),
            _ => false,
        };
        let is_first_of_integers = self.second_of.is_none() && self.holds == ColumnType::Scalar(Kind::Integer);

        if rules.widens == Widening::IfExact && is_first_of_integers && is_exact {
            self.holds = ColumnType::Scalar(wider);
            self.has_safe_integers = false;
        }
    }
}

/// Columns in the order in which they were added. A value belongs to the first column of its field that holds it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "Vec<Column>", into = "Vec<Column>")]
pub struct Columns {
    all: Vec<Column>,
    by_field: IndexMap<String, Vec<usize>>,
    lowercase_names: HashSet<String>,
    pub(super) extra: Option<usize>,
}

impl From<Vec<Column>> for Columns {
    fn from(all: Vec<Column>) -> Self {
        let mut columns = Self::default();
        for column in all {
            columns.push(column);
        }
        columns
    }
}

impl From<Columns> for Vec<Column> {
    fn from(columns: Columns) -> Self {
        columns.all
    }
}

impl Columns {
    /// The columns.
    pub fn all(&self) -> &[Column] {
        &self.all
    }

    /// The indexes of a field's columns.
    pub fn of_field(&self, field: &str) -> &[usize] {
        self.by_field.get(field).map_or(&[], Vec::as_slice)
    }

    /// Like [`Self::of_field`], for the next field of a record. `next` starts at 0 for each record. Most records have their
    /// fields in the order of the columns, so it saves hashing the name.
    pub(super) fn of_next_field(&self, field: &str, next: &mut usize) -> &[usize] {
        let is_next = self.by_field.get_index(*next).is_some_and(|(known, _)| known == field);
        let position = if is_next { Some(*next) } else { self.by_field.get_index_of(field) };
        let Some(position) = position else { return &[] };

        *next = position + 1;
        &self.by_field[position]
    }

    /// Appends a column that the target has.
    pub fn push(&mut self, column: Column) {
        if column.name == EXTRA {
            self.extra = Some(self.all.len());
        } else {
            let field = column.second_of.as_ref().unwrap_or(&column.name);
            self.by_field.entry(field.clone()).or_default().push(self.all.len());
        }
        self.lowercase_names.insert(column.name.to_lowercase());
        self.all.push(column);
    }

    /// Adds and widens columns until they hold every value of a census.
    pub fn grow(&mut self, census: &Census) {
        self.grow_fields(&census.fields, census.rules);
    }

    /// Adds a column for each field of a [flat row](super::is_flat_row) that has none and can have one, and widens
    /// those that it may.
    pub fn declare(&mut self, row: &Schema, rules: Rules) {
        for (index, field) in row.fields.iter().enumerate() {
            let Some(kind) = Kind::of(&field.schema) else { continue };

            if let Some(owner) = owner_of_odd_cells(row, index) {
                if self.text_column(owner).is_none() && !self.of_field(owner).is_empty() {
                    self.add(owner, ColumnType::Scalar(Kind::Text), rules);
                }
            } else if let Some(&first) = self.of_field(&field.name).first() {
                self.all[first].widen_exactly(kind, rules);
            } else {
                self.add(&field.name, ColumnType::Scalar(kind), rules);
            }
        }
    }

    /// Whether each field of a flat row has the type of its first column, so that it needs no conversion.
    pub fn matches(&self, row: &Schema) -> bool {
        row.fields.iter().enumerate().all(|(index, field)| {
            let column = match owner_of_odd_cells(row, index) {
                Some(owner) => self.text_column(owner),
                None => self.of_field(&field.name).first().map(|first| &self.all[*first]),
            };
            column.zip(Kind::of(&field.schema)).is_some_and(|(column, kind)| column.holds == ColumnType::Scalar(kind))
        })
    }

    /// Whether the first column of `field` [may still become a double](Column::has_safe_integers).
    pub fn has_safe_integers(&self, field: &str) -> bool {
        self.of_field(field).first().is_some_and(|first| self.all[*first].has_safe_integers)
    }

    /// Records that `field` has an integer that a double would round.
    pub fn note_large_integer(&mut self, field: &str) {
        if let Some(&first) = self.of_field(field).first() {
            self.all[first].has_safe_integers = false;
        }
    }

    fn text_column(&self, field: &str) -> Option<&Column> {
        let mut own = self.of_field(field).iter().map(|index| &self.all[*index]);
        own.find(|column| column.holds == ColumnType::Scalar(Kind::Text))
    }

    fn grow_fields(&mut self, fields: &Fields, rules: Rules) {
        let mut needs_extra = fields.is_partial;
        for (field, tally) in &fields.by_name {
            // Odd cells do not decide a new column's type, even if they are most of its first values.
            if let Some(kind) = tally.regular
                && self.of_field(field).is_empty()
                && tally.classes().next() == Some(Class::Text)
            {
                let has_fractions = rules.has_numeric && matches!(kind, Kind::Double | Kind::Decimal(_));
                self.add(field, ColumnType::Scalar(if has_fractions { Kind::Numeric } else { kind }), rules);
            }

            for class in tally.classes() {
                needs_extra |= !self.make_room(field, class, tally, rules);
            }
        }

        if needs_extra && self.extra.is_none() {
            self.push(Column::new(EXTRA.to_owned(), None, ColumnType::Scalar(Kind::Json)));
        }
    }

    /// Returns false if no column can hold this class of a field's values.
    fn make_room(&mut self, field: &str, class: Class, tally: &Tally, rules: Rules) -> bool {
        if self.of_field(field).is_empty() && !self.add(field, ColumnType::new(class, tally, rules), rules) {
            return false;
        }

        let mut own = self.by_field.get(field).into_iter().flatten();
        own.any(|index| self.all[*index].admit(class, tally, rules))
            || self.add(field, ColumnType::Scalar(tally.kind_for(class, rules)), rules)
    }

    /// Adds a field's first or second column, unless the rules forbid it.
    fn add(&mut self, field: &str, holds: ColumnType, rules: Rules) -> bool {
        let (name, second_of) = match &holds {
            ColumnType::Scalar(kind) if !self.of_field(field).is_empty() => {
                (kind.second_column(field), Some(field.to_owned()))
            }
            // A table's catalog has only the names to tell which field a column belongs to.
            _ if rules.is_flat && field_of_second_column(field).is_some() => return false,
            _ => (field.to_owned(), None),
        };

        // Most readers of tables ignore the case of names.
        let is_taken = self.lowercase_names.contains(&name.to_lowercase())
            && (rules.is_flat || self.all.iter().any(|column| column.name == name));
        let is_full = self.all.len() - usize::from(self.extra.is_some()) >= rules.max_columns;
        if is_taken || is_full || name.eq_ignore_ascii_case(EXTRA) || !(rules.allows_name)(&name) {
            return false;
        }

        let has_safe_integers =
            rules.widens == Widening::IfExact && second_of.is_none() && holds == ColumnType::Scalar(Kind::Integer);
        self.push(Column { name, second_of, holds, has_safe_integers });
        true
    }

    /// The schema of rows.
    pub fn schema(&self) -> Schema {
        Schema::structure(self.all.iter().map(|column| (&column.name, Arc::new(column.holds.schema())))).optional()
    }

    /// The paths of the columns that `is_wanted` selects, on all levels.
    pub fn paths(&self, is_wanted: fn(&Column) -> bool) -> Vec<String> {
        let mut paths = Vec::new();
        for column in &self.all {
            if is_wanted(column) {
                paths.push(column.name.clone());
            }

            let mut inner = &column.holds;
            while let ColumnType::List(item) = inner {
                inner = item;
            }
            if let ColumnType::Struct(fields) = inner {
                paths.extend(fields.paths(is_wanted).iter().map(|path| format!("{}.{path}", column.name)));
            }
        }
        paths
    }

    /// The stored form.
    pub fn to_json(&self) -> Vec<u8> {
        serde_json::to_vec(self).unwrap_or_default()
    }

    /// The inverse of [`Self::to_json`].
    pub fn from_json(json: &[u8]) -> Option<Self> {
        serde_json::from_slice(json).ok()
    }

    /// The columns as one short word.
    pub fn pack(&self) -> Option<String> {
        Some(BASE64_STANDARD_NO_PAD.encode(zstd::bulk::compress(&self.to_json(), 9).ok()?))
    }

    /// The inverse of [`Self::pack`].
    pub fn unpack(word: &str) -> Option<Self> {
        let compressed = BASE64_STANDARD_NO_PAD.decode(word).ok()?;
        Self::from_json(&zstd::bulk::decompress(&compressed, MAX_UNPACKED_BYTES).ok()?)
    }
}

impl ColumnType {
    fn new(class: Class, tally: &Tally, rules: Rules) -> Self {
        match class {
            Class::List => Self::List(Box::new(Self::Unknown)),
            Class::Object => Self::Struct(Columns::default()),
            _ => Self::Scalar(tally.kind_for(class, rules)),
        }
    }

    /// Grows as far as it may, and returns whether it then holds all values of this class.
    fn admit(&mut self, class: Class, tally: &Tally, rules: Rules) -> bool {
        if matches!(self, Self::Unknown) {
            *self = Self::new(class, tally, rules);
        }

        match (self, class) {
            (Self::Foreign, _) => true,
            (Self::AnyTimestamp, _) => matches!(class.kind(), Kind::LocalTimestamp | Kind::Instant),
            (Self::Scalar(kind), _) => {
                if rules.widens == Widening::Always && *kind == Kind::Integer && class.is_number() && !class.fits(*kind)
                {
                    *kind = tally.kind_for(Class::Integer, rules);
                }
                class.fits(*kind)
            }
            (Self::Struct(columns), Class::Object) => {
                columns.grow_fields(&tally.fields, rules);
                true
            }
            (Self::List(item), Class::List) => {
                let Some(items) = &tally.items else { return true };
                let mut holds_all = true;
                for class in items.classes() {
                    holds_all &= item.admit(class, items, rules);
                }
                holds_all
            }
            _ => false,
        }
    }

    fn schema(&self) -> Schema {
        match self {
            Self::Unknown | Self::Foreign => Kind::Text.schema(),
            Self::AnyTimestamp => Kind::LocalTimestamp.schema(),
            Self::List(item) => Schema::array(Arc::new(item.schema())).optional(),
            Self::Struct(columns) => columns.schema(),
            Self::Scalar(kind) => kind.schema(),
        }
    }
}
