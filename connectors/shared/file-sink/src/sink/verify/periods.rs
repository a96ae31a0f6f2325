//! Finds the names under which a stored row has the table's present columns. Pure.

use super::rows::Picker;
use levada_connector_api::verify::Column;
use levada_table_format::records::{Descriptions, StoredDescription};
use std::ops::Range;

/// The pickers for the rows under one description.
pub(super) struct PeriodPickers {
    /// The positions of those rows.
    pub range: Range<i64>,
    pub own_rows: Picker,
    pub old_rows: Picker,
}

impl PeriodPickers {
    /// For the row at `position`. The rows before the first description have its names.
    pub(super) fn at(descriptions: &Descriptions, columns: &[Column], position: i64) -> Self {
        let next = descriptions.list.iter().find(|stored| stored.offset > position);
        let own = descriptions.at(position);
        let range = own.map_or(i64::MIN, |own| own.offset)..next.map_or(i64::MAX, |next| next.offset);

        let periods = descriptions.last_with_columns().zip(own.or(next));
        let names: Vec<_> = columns.iter().map(|column| stored_name(periods, &column.name)).collect();
        Self { range, own_rows: Picker::named(columns, names.clone()), old_rows: Picker::named(columns, names) }
    }
}

/// `None` if the column did not exist then. A field that is no described column's is bound by name.
fn stored_name(periods: Option<(&StoredDescription, &StoredDescription)>, field: &str) -> Option<String> {
    let Some((present, then)) = periods else { return Some(field.to_owned()) };

    match present.columns.iter().find(|column| column.field == field) {
        Some(column) => then.column(column.identity).map(|column| column.stored_as.clone()),
        None => Some(field.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_connector_api::{Schema, SchemaType};
    use levada_table_format::records::{Description, StoredColumn, StoredSchema};

    fn stored(columns: &[(u32, &str, &str)]) -> StoredDescription {
        let column = |&(identity, field, stored_as): &(u32, &str, &str)| StoredColumn {
            identity,
            number: 0,
            field: field.to_owned(),
            stored_as: stored_as.to_owned(),
            schema: StoredSchema::of(&Schema::new(SchemaType::Int32)),
        };
        let columns = columns.iter().map(column).collect();
        StoredDescription { offset: 0, time_ms: 0, description: Description::default(), columns }
    }

    #[test]
    fn a_column_is_read_under_its_name_of_that_time_and_never_under_another_ones() {
        let then = stored(&[(1, "amount", "amount")]);
        let present = stored(&[(1, "total", "amount"), (2, "amount", "amount__1")]);
        let name = |period, field| stored_name(Some((&present, period)), field);

        assert_eq!(name(&then, "total").as_deref(), Some("amount"));
        assert_eq!(name(&then, "amount"), None);
        assert_eq!(name(&present, "amount").as_deref(), Some("amount__1"));
        assert_eq!(name(&then, "added").as_deref(), Some("added"));
    }
}
