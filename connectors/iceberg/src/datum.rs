//! A value with its optional schema, and uniform access to the members of structs and JSON objects.

use levada_connector_api::{Schema, Value};

static NULL: Value = Value::Null;

/// A part of a record.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Datum<'a> {
    pub value: &'a Value,
    pub schema: Option<&'a Schema>,
}

impl<'a> Datum<'a> {
    /// A struct's own schema takes precedence.
    pub(crate) fn new(value: &'a Value, schema: Option<&'a Schema>) -> Self {
        match value {
            Value::Struct(structure) => Self { value, schema: Some(&structure.schema) },
            _ => Self { value, schema },
        }
    }

    pub(crate) fn null() -> Self {
        Self { value: &NULL, schema: None }
    }

    /// A null that only carries a type.
    pub(crate) fn of_type(schema: &'a Schema) -> Self {
        Self { value: &NULL, schema: Some(schema) }
    }

    /// Whether it has named members.
    pub(crate) fn is_object(self) -> bool {
        match self.value {
            Value::Struct(_) => true,
            Value::Map(entries) => entries.iter().all(|(key, _)| matches!(key, Value::String(_))),
            _ => false,
        }
    }

    /// The schema of an array's elements or a map's values.
    pub(crate) fn inner_schema(self) -> Option<&'a Schema> {
        self.schema?.value_schema.as_deref()
    }

    /// The fields of a struct, also of a null one, or the entries of a map that have string keys.
    pub(crate) fn members(self) -> impl Iterator<Item = (&'a str, Self)> {
        let (values, entries): (&[Value], &[(Value, Value)]) = match self.value {
            Value::Struct(structure) => (&structure.values, &[]),
            Value::Map(entries) => (&[], entries),
            _ => (&[], &[]),
        };
        let fields = self.schema.map_or(&[][..], |schema| &schema.fields).iter().enumerate();
        let fields = fields.map(move |(index, field)| {
            (field.name.as_str(), Self::new(values.get(index).unwrap_or(&NULL), Some(&field.schema)))
        });
        fields.chain(entries.iter().filter_map(move |(key, value)| match key {
            Value::String(name) => Some((name.as_str(), Self::new(value, self.inner_schema()))),
            _ => None,
        }))
    }

    pub(crate) fn member(self, name: &str) -> Option<Self> {
        self.members().find(|(known, _)| *known == name).map(|(_, member)| member)
    }

    /// A member by its dotted path, or by a name that contains dots.
    pub(crate) fn path(self, path: &str) -> Option<Self> {
        path.split('.').try_fold(self, Self::member).or_else(|| self.member(path))
    }
}

/// Whether a value contains anything but nulls and empty containers.
pub(crate) fn has_content(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Array(items) => items.iter().any(has_content),
        Value::Map(entries) => entries.iter().any(|(_, value)| has_content(value)),
        Value::Struct(structure) => structure.values.iter().any(has_content),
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
