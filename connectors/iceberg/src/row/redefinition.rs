//! Gives a table without rows the columns that a new table would get. Pure.

use super::replacement;
use levada_iceberg::{Field, Schema, Type};

/// `wanted` with the field ids of a table that has `stored`. `None` if that is no change. The `kept` columns cannot be
/// dropped.
pub(crate) fn redefine(stored: &Schema, wanted: &Schema, mut last_id: i32, kept: &[i32]) -> Option<Schema> {
    let mut fields = Vec::new();
    let mut replaced = Vec::new();

    for new in &wanted.fields {
        let mut renumbered = || {
            with_ids(new, &mut || {
                last_id += 1;
                last_id
            })
        };

        match stored.fields.iter().find(|old| old.name == new.name) {
            Some(old) if has_same_type(old, new) => {
                fields.push(Field { doc: new.doc.clone().or_else(|| old.doc.clone()), ..old.clone() });
            }
            // The first record widens it.
            Some(old) if kept.contains(&old.id) && replacement::can_hold(old, &new.kind) => {
                fields.push(Field { required: old.required && new.required, ..old.clone() });
            }
            Some(old) if kept.contains(&old.id) => {
                replaced.push((fields.len(), renumbered()));
                fields.push(old.clone());
            }
            _ => fields.push(renumbered()),
        }
    }

    let is_left = |old: &&Field| kept.contains(&old.id) && wanted.fields.iter().all(|new| new.name != old.name);
    fields.extend(stored.fields.iter().filter(is_left).map(|old| Field { required: false, ..old.clone() }));
    for (index, new) in replaced {
        // The column has had no value, so its successor may get another type again.
        let doc = new.doc.clone();
        replacement::replace(&mut fields, index, new);
        fields[index].doc = doc;
    }

    (fields != stored.fields).then(|| Schema::new(fields, Vec::new()))
}

/// A catalog assigns the ids of a new table itself.
fn has_same_type(one: &Field, other: &Field) -> bool {
    one.required == other.required && with_ids(one, &mut || 0).kind == with_ids(other, &mut || 0).kind
}

fn with_ids(field: &Field, next_id: &mut dyn FnMut() -> i32) -> Field {
    let kind = match &field.kind {
        Type::Struct(fields) => Type::Struct(fields.iter().map(|inner| with_ids(inner, next_id)).collect()),
        Type::List(element) => Type::List(Box::new(with_ids(element, next_id))),
        Type::Map(key, value) => Type::Map(Box::new(with_ids(key, next_id)), Box::new(with_ids(value, next_id))),
        other => other.clone(),
    };

    Field { id: next_id(), kind, ..field.clone() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn schema(columns: &[(i32, &str, Type)]) -> Schema {
        let field = |(id, name, kind): &(i32, &str, Type)| Field::new(*id, (*name).to_owned(), false, kind.clone());
        Schema::new(columns.iter().map(field).collect(), Vec::new())
    }

    fn list(id: i32) -> Type {
        Type::List(Box::new(Field::new(id, "element".to_owned(), false, Type::Int)))
    }

    #[test]
    fn only_partition_columns_outlast_a_migration() {
        let stored = schema(&[(1, "same", list(5)), (2, "retyped", Type::Int), (3, "dropped", Type::Date)]);
        let wanted = schema(&[(1, "retyped", Type::String), (3, "same", list(2))]);

        let free = schema(&[(6, "retyped", Type::String), (1, "same", list(5))]);
        assert_eq!(redefine(&stored, &wanted, 5, &[]).as_ref(), Some(&free));
        assert_eq!(redefine(&free, &wanted, 6, &[]), None);

        let partitioned = redefine(&stored, &wanted, 5, &[2, 3]).unwrap();
        assert_eq!(partitioned.fields[..2], free.fields);
        assert_eq!(partitioned.fields[2..], schema(&[(3, "dropped", Type::Date), (2, "retyped__1", Type::Int)]).fields);
        assert_eq!(redefine(&partitioned, &wanted, 6, &[2, 3]), None);
    }

    #[test]
    fn a_partition_column_that_only_gets_wider_is_not_replaced() {
        assert_eq!(redefine(&schema(&[(1, "n", Type::Int)]), &schema(&[(1, "n", Type::Long)]), 1, &[1]), None);
    }
}
