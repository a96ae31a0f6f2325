//! A value with its optional schema, and uniform access to the members of structs and JSON objects.

use levada_connector_api::{
    Field, Schema, Value,
    block::{StructRef, ValueRef},
};

/// A part of a record, which may be a tree or the cells of a block.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Datum<'a> {
    pub value: ValueRef<'a>,
    pub schema: Option<&'a Schema>,
}

impl<'a> Datum<'a> {
    /// A struct's own schema takes precedence.
    #[inline]
    pub(crate) fn new(value: impl Into<ValueRef<'a>>, schema: Option<&'a Schema>) -> Self {
        let value = value.into();
        match value {
            ValueRef::Struct(structure) => Self { value, schema: Some(structure.schema()) },
            _ => Self { value, schema },
        }
    }

    pub(crate) fn null() -> Self {
        Self { value: ValueRef::Null, schema: None }
    }

    /// A null that only carries a type.
    pub(crate) fn of_type(schema: &'a Schema) -> Self {
        Self { value: ValueRef::Null, schema: Some(schema) }
    }

    /// Whether it has named members.
    pub(crate) fn is_object(self) -> bool {
        match self.value {
            ValueRef::Struct(_) => true,
            ValueRef::Map(entries) => entries.iter().all(|(key, _)| matches!(key, Value::String(_))),
            _ => false,
        }
    }

    /// The schema of an array's elements or a map's values.
    pub(crate) fn inner_schema(self) -> Option<&'a Schema> {
        self.schema?.value_schema.as_deref()
    }

    /// The fields of a struct, also of a null one, or the entries of a map that have string keys.
    #[inline]
    pub(crate) fn members(self) -> impl Iterator<Item = (&'a str, Self)> {
        let fields = self.fields().iter().enumerate();
        let fields = fields.map(move |(index, field)| (field.name.as_str(), self.field(index, field)));

        fields.chain(self.entries().map(move |(name, value)| (name, Self::new(value, self.inner_schema()))))
    }

    /// The first of the [members](Self::members) with this name. The values of the others are not read.
    pub(crate) fn member(self, name: &str) -> Option<Self> {
        if let Some((index, field)) = self.schema.and_then(|schema| schema.field(name)) {
            return Some(self.field(index, field));
        }

        let (_, value) = self.entries().find(|(known, _)| *known == name)?;
        Some(Self::new(value, self.inner_schema()))
    }

    /// Like [`Self::member`], for a name that is read in each record. `hint` keeps the index of its field.
    #[inline]
    pub(crate) fn member_at(self, name: &str, hint: &mut usize) -> Option<Self> {
        if let Some(field) = self.fields().get(*hint).filter(|field| field.name == name) {
            return Some(self.field(*hint, field));
        }

        *hint = self.fields().iter().position(|field| field.name == name).unwrap_or(0);
        self.member(name)
    }

    /// A member by its dotted path, or by a name that contains dots.
    pub(crate) fn path(self, path: &str) -> Option<Self> {
        path.split('.').try_fold(self, Self::member).or_else(|| self.member(path))
    }

    #[inline]
    fn fields(self) -> &'a [Field] {
        self.schema.map_or(&[], |schema| &schema.fields)
    }

    #[inline]
    fn field(self, index: usize, field: &'a Field) -> Self {
        let value = if let ValueRef::Struct(structure) = self.value { structure.get(index) } else { None };
        Self::new(value.unwrap_or(ValueRef::Null), Some(&field.schema))
    }

    #[inline]
    fn entries(self) -> impl Iterator<Item = (&'a str, &'a Value)> {
        let entries = if let ValueRef::Map(entries) = self.value { entries } else { &[] };
        entries.iter().filter_map(|(key, value)| match key {
            Value::String(name) => Some((name.as_str(), value)),
            _ => None,
        })
    }
}

/// The values of a struct's fields.
pub(crate) fn field_values(structure: StructRef<'_>) -> impl Iterator<Item = ValueRef<'_>> {
    (0..structure.len()).filter_map(move |index| structure.get(index))
}

/// Whether a value contains anything but nulls and empty containers.
pub(crate) fn has_content(value: ValueRef<'_>) -> bool {
    match value {
        ValueRef::Null => false,
        ValueRef::Array(items) => items.iter().any(|item| has_content(item.into())),
        ValueRef::Map(entries) => entries.iter().any(|(_, value)| has_content(value.into())),
        ValueRef::Struct(structure) => field_values(structure).any(has_content),
        _ => true,
    }
}

/// Whether a field's name denotes a column.
pub(crate) fn is_same_name(field: &str, column: &str, ignore_case: bool) -> bool {
    field == column || (ignore_case && field.to_lowercase() == column.to_lowercase())
}

/// The index of the column that a field's name denotes. An exact match takes precedence.
pub(crate) fn find_column(columns: &[levada_iceberg::Field], name: &str, ignore_case: bool) -> Option<usize> {
    let find = |ignore_case| columns.iter().position(|column| is_same_name(name, &column.name, ignore_case));
    find(false).or_else(|| if ignore_case { find(true) } else { None })
}
