//! Maps the nested types of a Parquet schema to Connect's, and assembles rows from the levels of their columns.
//!
//! The library's own row reader truncates INT96 timestamps to milliseconds, and misreads the lists of older writers.

use super::{
    bounds::damaged,
    leaf::{self, Cursor},
};
use crate::{FormatError, Result};
use levada_connector_api::{Schema, Value};
use parquet::{
    basic::{ConvertedType, LogicalType, Repetition},
    schema::types::Type,
};
use std::{ops::Range, sync::Arc};

/// Deeper schemas are rejected (invariant 9).
const MAX_DEPTH: u32 = 64;

/// A type of the file's schema, and the columns that hold its values.
pub(super) struct Node {
    pub schema: Arc<Schema>,
    columns: Range<usize>,
    /// The definition level from which the value is not null.
    definition: i16,
    form: Form,
}

enum Form {
    Leaf,
    Struct(Vec<Node>),
    /// With the levels of an element.
    List(Levels, Box<Node>),
    Map(Levels, Box<[Node; 2]>),
}

/// The levels that the fields on a path add up to.
#[derive(Clone, Copy, Default)]
struct Levels {
    definition: i16,
    repetition: i16,
}

impl Levels {
    fn below(self, repetition: Repetition) -> Self {
        Self {
            definition: self.definition + i16::from(repetition != Repetition::REQUIRED),
            repetition: self.repetition + i16::from(repetition == Repetition::REPEATED),
        }
    }
}

fn repetition(kind: &Type) -> Repetition {
    let info = kind.get_basic_info();
    if info.has_repetition() { info.repetition() } else { Repetition::REQUIRED }
}

/// The only field of a group, if that field is repeated.
fn repeated_field(kind: &Type) -> Option<&Type> {
    match kind.get_fields() {
        [only] if repetition(only) == Repetition::REPEATED => Some(only),
        _ => None,
    }
}

/// Builds the nodes of a schema, visiting its columns in their order.
struct Mapper<'a> {
    narrow: bool,
    nano_columns: &'a [usize],
    next_column: usize,
}

impl Mapper<'_> {
    fn field(&mut self, kind: &Type, parent: Levels, depth: u32) -> Result<Node> {
        let (repetition, first) = (repetition(kind), self.next_column);
        let levels = parent.below(repetition);
        let node = self.content(kind, levels, repetition == Repetition::OPTIONAL, depth)?;
        if repetition != Repetition::REPEATED {
            return Ok(node);
        }
        let schema = Arc::new(Schema::array(Arc::clone(&node.schema)));
        let form = Form::List(levels, Box::new(node));
        Ok(Node { schema, columns: first..self.next_column, definition: parent.definition, form })
    }

    /// One value of a type, whatever its repetition is.
    fn content(&mut self, kind: &Type, levels: Levels, optional: bool, depth: u32) -> Result<Node> {
        let first = self.next_column;
        let (schema, form) = if kind.is_primitive() {
            self.next_column += 1;
            (leaf::schema(kind, self.narrow, self.nano_columns.contains(&first)), Form::Leaf)
        } else {
            self.group(kind, levels, depth)?
        };
        let schema = Arc::new(Schema { optional, ..schema });
        Ok(Node { schema, columns: first..self.next_column, definition: levels.definition, form })
    }

    /// Follows the backward-compatibility rules for lists and maps in Parquet's `LogicalTypes.md`.
    fn group(&mut self, kind: &Type, levels: Levels, depth: u32) -> Result<(Schema, Form)> {
        if depth > MAX_DEPTH {
            return Err(FormatError::file(format!("the file's schema is nested deeper than {MAX_DEPTH} levels")));
        }
        let info = kind.get_basic_info();
        let (logical, converted) = (info.logical_type_ref(), info.converted_type());
        let is_list = logical == Some(&LogicalType::List) || converted == ConvertedType::LIST;
        let is_map = logical == Some(&LogicalType::Map)
            || matches!(converted, ConvertedType::MAP | ConvertedType::MAP_KEY_VALUE);
        let Some(repeated) = repeated_field(kind).filter(|_| depth > 0 && (is_list || is_map)) else {
            let nodes = kind.get_fields().iter().map(|field| self.field(field, levels, depth + 1));
            let nodes = nodes.collect::<Result<Vec<_>>>()?;
            let fields = kind.get_fields().iter().zip(&nodes);
            let schema = Schema::structure(fields.map(|(field, node)| (field.name(), Arc::clone(&node.schema))));
            return Ok((schema, Form::Struct(nodes)));
        };
        let inner = levels.below(Repetition::REPEATED);
        let is_element = repeated.name() == "array" || repeated.name().ends_with("_tuple");
        let element = match repeated.is_group().then(|| repeated.get_fields()) {
            Some([key, value]) if is_map => {
                let entry = [self.field(key, inner, depth + 1)?, self.field(value, inner, depth + 1)?];
                let schema = Schema::map(Arc::clone(&entry[0].schema), Arc::clone(&entry[1].schema));
                return Ok((schema, Form::Map(inner, Box::new(entry))));
            }
            // A map without values is the list of its keys.
            Some([only]) if is_map || (!is_element && repetition(only) != Repetition::REPEATED) => {
                self.field(only, inner, depth + 1)?
            }
            _ => self.content(repeated, inner, false, depth + 1)?,
        };
        Ok((Schema::array(Arc::clone(&element.schema)), Form::List(inner, Box::new(element))))
    }
}

impl Node {
    /// The node of a row. `narrow` says that unsigned 64-bit integers become INT64, and `nano_columns` lists the INT96
    /// columns that need nanoseconds.
    pub(super) fn root(kind: &Type, narrow: bool, nano_columns: &[usize]) -> Result<Self> {
        Mapper { narrow, nano_columns, next_column: 0 }.content(kind, Levels::default(), false, 0)
    }

    /// Reads one value. `cursors` has all columns of the file.
    pub(super) fn read(&self, cursors: &mut [Cursor]) -> Result<Value> {
        if self.schema.optional && self.skip_if_below(self.definition, cursors)? {
            return Ok(Value::Null);
        }
        Ok(match &self.form {
            Form::Leaf => match self.own(cursors)? {
                [cursor] => cursor.value(&self.schema)?,
                _ => return Err(missing_column()),
            },
            Form::Struct(fields) => {
                // Collecting results would grow the list in steps.
                let mut values = Vec::with_capacity(fields.len());
                for field in fields {
                    values.push(field.read(cursors)?);
                }
                Value::structure(Arc::clone(&self.schema), values)
            }
            Form::List(levels, element) => Value::Array(self.items(*levels, cursors, |cursors| element.read(cursors))?),
            Form::Map(levels, entry) => {
                let read = |cursors: &mut [Cursor]| Ok((entry[0].read(cursors)?, entry[1].read(cursors)?));
                Value::Map(self.items(*levels, cursors, read)?)
            }
        })
    }

    fn items<T>(
        &self,
        levels: Levels,
        cursors: &mut [Cursor],
        read: impl Fn(&mut [Cursor]) -> Result<T>,
    ) -> Result<Vec<T>> {
        let mut items = Vec::new();
        let mut has_next = !self.skip_if_below(levels.definition, cursors)?;
        while has_next {
            items.push(read(cursors)?);
            has_next = self.own(cursors)?.first().is_some_and(|first| first.repetition() >= levels.repetition);
        }
        Ok(items)
    }

    /// Skips the next value if it is not defined up to `definition`, and returns whether it did.
    fn skip_if_below(&self, definition: i16, cursors: &mut [Cursor]) -> Result<bool> {
        let own = self.own(cursors)?;
        let is_below = own.first().is_none_or(|first| first.definition() < definition);
        if is_below {
            own.iter_mut().try_for_each(Cursor::skip)?;
        }
        Ok(is_below)
    }

    fn own<'a>(&self, cursors: &'a mut [Cursor]) -> Result<&'a mut [Cursor]> {
        cursors.get_mut(self.columns.clone()).ok_or_else(missing_column)
    }
}

fn missing_column() -> FormatError {
    damaged("a row group lacks a column")
}
