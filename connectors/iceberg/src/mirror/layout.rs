//! Binds the columns of a source table to field ids, and derives the schema that follows a new description. Pure.

use super::Shape;
use crate::{
    config::Keys,
    datum::find_column,
    error::Rejection,
    row::{Identity, schema},
};
use levada_iceberg::{Field, Schema, Type};
use levada_table_format::records::{Description, counterpart};
use levada_table_sync::target::{identifying_columns, schema_change::Changes};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The column that a record's field is written to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Binding {
    id: i32,
    /// The type that a new column would get. The column is left alone while this stays the same.
    kind: String,
}

/// A description, and where its columns are in the table.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Layout {
    pub description: Description,
    /// By the names of the record's fields, which include those that a transform has added.
    bindings: BTreeMap<String, Binding>,
    /// The fields that have the values of a former column, and so must not be used for a new one of the same name.
    retired: BTreeSet<i32>,
}

/// What may be done to a table.
#[derive(Clone, Copy)]
pub(crate) struct Rules<'a> {
    pub keys: &'a Keys,
    /// Whether the sink created the table.
    pub is_created: bool,
    /// Whether no row of the old schema remains, so that columns can become required.
    pub is_empty: bool,
    /// The table's highest field id so far.
    pub last_field_id: i32,
}

/// The result of following a description.
pub(crate) struct Followed {
    pub layout: Layout,
    pub schema: Schema,
    /// Whether existing rows cannot be found by the new key.
    pub has_other_key: bool,
}

impl Layout {
    pub(crate) fn is_keyless(&self) -> bool {
        self.description.key.is_empty()
    }

    pub(crate) fn identity(&self) -> Identity {
        let Description { columns, key, .. } = &self.description;
        let columns = columns.iter().filter(|column| key.is_empty() || key.contains(&column.number));
        let mut ids: Vec<_> = columns.filter_map(|column| Some(self.bindings.get(column.field())?.id)).collect();
        ids.sort_unstable();
        if key.is_empty() { Identity::Row(ids) } else { Identity::Key(ids) }
    }

    /// The ids of the fields by which this layout's rows are found among those of a resynchronization, in each of the two.
    pub(crate) fn identifying_fields<'a>(&'a self, new: &'a Self) -> impl Iterator<Item = (i32, i32)> {
        let columns = identifying_columns(&self.description, &new.description).into_iter();
        columns.filter_map(|(was, now)| Some((self.bindings.get(was.field())?.id, new.bindings.get(now.field())?.id)))
    }

    /// The binding of a field of a record whose description may be older or newer.
    fn binding(&self, description: &Description, field: &str) -> Option<&Binding> {
        match description.column_of(field) {
            Some(column) => self.bindings.get(counterpart(&self.description, description, column)?.field()),
            None => self.bindings.get(field).filter(|_| self.description.column_of(field).is_none()),
        }
    }

    /// The field of a shape's records that each column is written from, by field id. A value of a former type is left
    /// out unless the column was only promoted, because a resynchronization follows it in the topic.
    pub(crate) fn names(&self, shape: &Shape, schema: &Schema, keys: &Keys) -> BTreeMap<i32, String> {
        let name = |field: &levada_connector_api::Field| {
            let binding = self.binding(&shape.description, &field.name)?;
            let kind = schema::column(&field.name, &field.schema, 0, keys).ok()?.kind;
            let fits =
                kind.to_string() == binding.kind || common_type(&schema.field(binding.id)?.kind, &kind).is_some();
            fits.then(|| (binding.id, field.name.clone()))
        };
        shape.row.fields.iter().filter_map(name).collect()
    }

    /// Whether an older description can be one from before this layout. Otherwise the source has lost its history.
    pub(crate) fn succeeds(&self, older: &Description) -> bool {
        let changes = Changes::between(older, &self.description);
        !changes.key_changed && changes.omitted.is_empty()
    }

    /// The layout and the schema for a shape. Without a `stored` layout, columns are matched by name.
    pub(crate) fn follow(
        stored: Option<&Self>,
        table: &Schema,
        shape: &Shape,
        rules: Rules<'_>,
    ) -> Result<Followed, Rejection> {
        let (description, keys, unbound) = (&shape.description, rules.keys, Self::default());
        let old = stored.unwrap_or(&unbound);
        let changes = Changes::between(&old.description, description);
        // The columns that a rebuilt table lacks would have only nulls after its resynchronization.
        let lacking = changes.omitted.iter().filter(|_| rules.is_empty && old.description.id != description.id);
        let mut obsolete: BTreeSet<i32> = changes
            .dropped
            .iter()
            .chain(lacking)
            .filter_map(|column| Some(old.bindings.get(column.field())?.id))
            .collect();
        let mut former: BTreeSet<i32> = old.bindings.values().map(|it| it.id).chain(old.retired.clone()).collect();
        let mut layout = Self { description: description.clone(), ..Self::default() };
        let (mut fields, mut last_id) = (table.fields.clone(), rules.last_field_id);
        for field in &shape.row.fields {
            let column = description.column_of(&field.name);
            let name = column.map_or(&field.name, |column| &column.name);
            let new = schema::column(name, &field.schema, last_id, keys)?;
            let (kind, bound) = (new.kind.to_string(), old.binding(description, &field.name));
            let is_free = |index: &usize| !former.contains(&fields[*index].id);
            let found = match bound {
                Some(bound) => fields.iter().position(|field| field.id == bound.id),
                None => find_column(&fields, name, keys.case_insensitive).filter(is_free),
            };
            let kept = found.and_then(|index| match bound {
                Some(bound) if bound.kind != kind => Some((index, common_type(&fields[index].kind, &new.kind)?)),
                _ => Some((index, fields[index].kind.clone())),
            });
            let index = if let Some((index, kind)) = kept {
                fields[index].kind = kind;
                index
            } else {
                obsolete.extend(found.map(|index| fields[index].id));
                let index = found.unwrap_or(fields.len());
                last_id = new.id;
                fields.insert(index, new);
                index
            };
            let target = &mut fields[index];
            if changes.renamed().any(|(_, renamed)| Some(renamed) == column) {
                target.name.clone_from(name);
            }
            let is_key = column.is_some_and(|column| description.key.contains(&column.number));
            if is_key && !target.kind.is_primitive() {
                return Err(Rejection::new(format!(
                    "key column `{name}` has the type {}, which cannot identify rows in Iceberg; give the source table \
                     another key, or exclude it",
                    target.kind
                )));
            }
            let may_require = rules.is_empty && (is_key || (rules.is_created && !keys.force_optional));
            target.required = (target.required || may_require) && (is_key || !field.schema.optional);
            former.insert(target.id);
            layout.bindings.insert(field.name.clone(), Binding { id: target.id, kind });
        }
        if let Some(column) = (description.columns.iter())
            .find(|column| description.key.contains(&column.number) && !layout.bindings.contains_key(column.field()))
        {
            let name = &column.name;
            return Err(Rejection::new(format!(
                "the events lack key column `{name}`; remove the transform that drops or renames it"
            )));
        }
        if rules.is_created && keys.drops_columns {
            fields.retain(|field| !obsolete.contains(&field.id));
        }
        layout.retire(&mut fields, &former);
        let identity = layout.identity();
        let has_other_key =
            stored.is_some() && (changes.key_changed || (!layout.is_keyless() && identity != old.identity()));
        Ok(Followed { layout, schema: with_identifiers(fields, identity), has_other_key })
    }

    /// Makes the unbound fields among `former` optional, and renames every unbound field whose name is needed.
    fn retire(&mut self, fields: &mut [Field], former: &BTreeSet<i32>) {
        let bound: BTreeSet<i32> = self.bindings.values().map(|binding| binding.id).collect();
        let names = fields.iter().filter(|field| bound.contains(&field.id)).map(|field| field.name.clone());
        let names: BTreeSet<String> = names.collect();
        for field in fields.iter_mut().filter(|field| !bound.contains(&field.id)) {
            if former.contains(&field.id) {
                field.required = false;
                self.retired.insert(field.id);
            }
            while names.contains(&field.name) {
                field.name = format!("{}_old_{}", field.name, field.id);
            }
        }
    }
}

/// Declares the key as the identifier fields, if Iceberg allows that for all of its columns.
fn with_identifiers(fields: Vec<Field>, identity: Identity) -> Schema {
    let is_allowed = |id: &i32| {
        fields
            .iter()
            .any(|field| field.id == *id && field.required && !matches!(field.kind, Type::Float | Type::Double))
    };
    let identifiers = match identity {
        Identity::Key(ids) if ids.iter().all(is_allowed) => ids,
        _ => Vec::new(),
    };
    Schema::new(fields, identifiers)
}

/// The type to which a column can be promoted so that it also holds `wanted`.
fn common_type(current: &Type, wanted: &Type) -> Option<Type> {
    match (current, wanted) {
        (Type::Int | Type::Long, Type::Long) | (Type::Long, Type::Int) => Some(Type::Long),
        (Type::Float, Type::Double) => Some(Type::Double),
        (Type::Decimal { scale, .. }, Type::Decimal { scale: other, .. }) if scale == other => Some(wanted.clone()),
        (Type::List(element), Type::List(other)) => Some(Type::List(Box::new(Field {
            kind: common_type(&element.kind, &other.kind)?,
            ..Field::clone(element)
        }))),
        _ => (current.to_string() == wanted.to_string()).then(|| current.clone()),
    }
}
