//! Replaces the columns of a history whose type Iceberg cannot change. The old column keeps its values under another name.

use crate::datum::{Datum, find_column};
use levada_connector_support::change_events::TEXT_OF;
use levada_iceberg::{Field, Schema, Type};

/// The comment of a column that has become text. It stays text, because a source sends a column as text from its first
/// NaN on, and with its own type again after each restart.
const BECAME_TEXT: &str = "Text, because the source column has had values of several types.";

/// The comment of a new column. Its very first value may be one that the source has to send as text.
pub(super) fn comment(datum: Datum<'_>) -> Option<String> {
    let schema = datum.inner_schema().or(datum.schema)?;
    schema.parameters.contains_key(TEXT_OF).then(|| BECAME_TEXT.to_owned())
}

/// Whether `column` can take the values that a new column would give the type `wanted`, if need be after widening.
pub(super) fn can_hold(column: &Field, wanted: &Type) -> bool {
    is_compatible(&column.kind, wanted, stays_text(column))
}

/// Whether a column has the text of values whose own type could not hold all of them.
pub(crate) fn stays_text(column: &Field) -> bool {
    column.doc.as_deref() == Some(BECAME_TEXT)
}

fn is_compatible(stored: &Type, wanted: &Type, stays_text: bool) -> bool {
    match (stored, wanted) {
        // The fields of a struct are replaced one by one.
        (Type::Struct(_), Type::Struct(_))
        | (Type::Int | Type::Long, Type::Int | Type::Long)
        | (Type::Float | Type::Double, Type::Float | Type::Double) => true,
        (Type::Decimal { scale, .. }, Type::Decimal { scale: needed, .. }) => needed <= scale,
        (Type::List(stored), Type::List(wanted)) | (Type::Map(_, stored), Type::Map(_, wanted)) => {
            is_compatible(&stored.kind, &wanted.kind, stays_text)
        }
        (Type::String, _) if stays_text => wanted.is_primitive() && *wanted != Type::Binary,
        _ => stored == wanted,
    }
}

/// Whether a type is a string, or a list of them.
pub(crate) fn is_text(kind: &Type) -> bool {
    match kind {
        Type::List(element) => is_text(&element.kind),
        other => *other == Type::String,
    }
}

/// Puts `new` in the place of a column, which moves to the end as `NAME__1`, or with the next free number.
pub(super) fn replace(fields: &mut Vec<Field>, index: usize, mut new: Field) {
    if is_text(&new.kind) && !is_text(&fields[index].kind) {
        new.doc = Some(BECAME_TEXT.to_owned());
    }

    let old = std::mem::replace(&mut fields[index], new);
    retire(fields, old);
}

/// Adds a column that has lost its name, as `NAME__1` or with the next free number.
pub(super) fn retire(fields: &mut Vec<Field>, old: Field) {
    let mut names = (1..=fields.len() + 1).map(|number| format!("{}__{number}", old.name));
    let name = names.find(|name| find_column(fields, name, true).is_none()).unwrap_or_default();
    fields.push(Field { name, required: false, ..old });
}

/// Whether a column has a name that [`retire`] gives.
pub(super) fn is_retired(column: &Field) -> bool {
    column.name.rsplit_once("__").is_some_and(|(_, number)| number.parse::<u32>().is_ok())
}

/// The name of a column of `old` that `new` has replaced.
pub(crate) fn replaced_column(old: &Schema, new: &Schema) -> Option<String> {
    let is_replaced = |column: &&Field| {
        let successor = find_column(&new.fields, &column.name, true);
        successor.is_some_and(|index| new.fields[index].id != column.id)
    };
    old.fields.iter().find(is_replaced).map(|column| column.name.clone())
}
