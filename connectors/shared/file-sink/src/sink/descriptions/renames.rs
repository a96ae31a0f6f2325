//! Gives the fields of rows and keys their stored names. Only the schema changes, so no value is copied.

use levada_connector_api::{Schema, SinkRecord, Value};
use levada_table_format::records::{Descriptions, StoredColumn, StoredDescription};
use std::{collections::HashMap, sync::Arc};

/// The stored names that differ from the present ones, by the latter.
type Names = HashMap<String, String>;

/// The renamed columns of one description.
#[derive(Debug)]
pub(super) struct Renames {
    row: Names,
    /// A key has the event's names, which the preset's transform changes only in the row.
    key: Names,
    /// The field that has the row before an update.
    old_row: String,
}

impl Renames {
    /// `None` if all columns of `stored` have their present names.
    pub(super) fn of(descriptions: &Descriptions, stored: &StoredDescription, old_row: &str) -> Option<Self> {
        let mut renames = Self { row: Names::new(), key: Names::new(), old_row: old_row.to_owned() };

        for column in stored.columns.iter().filter(|column| column.stored_as != column.field) {
            renames.row.insert(column.field.clone(), column.stored_as.clone());

            let first_name = descriptions.list.iter().find_map(|earlier| {
                event_name(earlier, earlier.column(column.identity).filter(|own| own.field == column.stored_as)?)
            });
            if let Some(name) = event_name(stored, column) {
                renames.key.insert(name.to_owned(), first_name.unwrap_or(&column.stored_as).to_owned());
            }
        }
        (!renames.row.is_empty()).then_some(renames)
    }
}

fn event_name<'a>(stored: &'a StoredDescription, column: &StoredColumn) -> Option<&'a str> {
    stored.description.columns.iter().find(|described| described.number == column.number).map(|found| found.field())
}

/// Applies [`Renames`] to many records, which mostly share their schemas.
#[derive(Debug)]
pub(in crate::sink) struct Renamer {
    renames: Arc<Renames>,
    row: Option<Renamed>,
    key: Option<Renamed>,
}

#[derive(Debug)]
struct Renamed {
    given: Arc<Schema>,
    stored: Arc<Schema>,
    /// The index of the old row.
    old_row: Option<usize>,
}

impl Renamer {
    pub(super) fn new(renames: Arc<Renames>) -> Self {
        Self { renames, row: None, key: None }
    }

    /// The schema in the files for rows with the `given` one. It has the same fields in the same order.
    #[inline]
    pub(in crate::sink) fn row_schema(&mut self, given: &Arc<Schema>) -> &Arc<Schema> {
        &Renamed::cached(&mut self.row, given, &self.renames.row, Some(&self.renames.old_row)).stored
    }

    /// Renames a record in place. That allocates nothing unless its row is shared.
    pub(in crate::sink) fn apply(&mut self, record: &mut SinkRecord) {
        let Renames { row, key, old_row } = &*self.renames;

        for (last, names, old_row, schema, value) in [
            (&mut self.row, row, Some(old_row.as_str()), &mut record.value_schema, &mut record.value),
            (&mut self.key, key, None, &mut record.key_schema, &mut record.key),
        ] {
            let Value::Struct(fields) = value else { continue };
            let renamed = Renamed::cached(last, &fields.schema, names, old_row);
            if let Some(schema) = schema {
                *schema = Arc::clone(&renamed.stored);
            }

            let fields = Arc::make_mut(fields);
            fields.schema = Arc::clone(&renamed.stored);
            if let Some(index) = renamed.old_row
                && let Some((Value::Struct(old), field)) =
                    fields.values.get_mut(index).zip(renamed.stored.fields.get(index))
            {
                Arc::make_mut(old).schema = Arc::clone(&field.schema);
            }
        }
    }
}

impl Renamed {
    #[inline]
    fn cached<'a>(last: &'a mut Option<Self>, given: &Arc<Schema>, names: &Names, old_row: Option<&str>) -> &'a Self {
        // A plugin library gets new instances with each batch.
        if let Some(known) = last.as_mut().filter(|known| !Arc::ptr_eq(&known.given, given)) {
            if known.given == *given {
                known.given = Arc::clone(given);
            } else {
                *last = None;
            }
        }
        last.get_or_insert_with(|| Self::new(given, names, old_row))
    }

    fn new(given: &Arc<Schema>, names: &Names, old_row: Option<&str>) -> Self {
        let old_row = old_row.and_then(|name| given.field(name)).map(|(index, _)| index);

        let mut stored = with_names(given, names);
        if let Some(field) = old_row.and_then(|index| stored.fields.get_mut(index)) {
            field.schema = Arc::new(with_names(&field.schema, names));
        }
        Self { given: Arc::clone(given), stored: Arc::new(stored), old_row }
    }
}

/// A field that is bound by name, such as a transform's, yields to the column that is stored under that name.
fn with_names(given: &Schema, names: &Names) -> Schema {
    let taken: Vec<_> = given.fields.iter().filter_map(|field| names.get(&field.name)).collect();
    let is_taken = |name: &str| taken.iter().any(|stored| *stored == name);

    let mut stored = given.clone();
    for field in &mut stored.fields {
        if let Some(name) = names.get(&field.name) {
            field.name.clone_from(name);
        } else if is_taken(&field.name) {
            let mut candidates = (1..=2 * given.fields.len()).map(|suffix| format!("{}__{suffix}", field.name));
            field.name = candidates.find(|name| !is_taken(name) && given.field(name).is_none()).unwrap_or_default();
        }
    }
    stored
}
