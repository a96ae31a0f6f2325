//! Follows each present column of a table back through the descriptions of its target. Pure.
//!
//! An *era* is a range of offsets in which each stored name means one column, with types that DuckDB unites unchanged. So the
//! records of an era can be read together by name. New and dropped columns begin no era, nor does a rename that keeps the
//! stored name.

use crate::sql::distinct;
use levada_table_format::records::{StoredColumn, StoredDescription};
use std::collections::BTreeMap;

/// See the module's documentation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Era {
    /// Its first offset. The first era also has the records before the first description.
    pub start: i64,
    /// When it began, in milliseconds since the epoch.
    pub time_ms: i64,
    /// By identity.
    pub fields: BTreeMap<u32, Field>,
}

/// Where an era has the values of a column.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Field {
    /// Its name in the target.
    pub name: String,
    /// Its name in DuckDB, which numbers the names that differ only in case.
    pub read_as: String,
    /// 0 for the column's last type. Earlier types that cannot be united with it count from 1, the oldest first.
    pub variant: usize,
}

impl Era {
    /// Whether the `fields` of a description fit it.
    fn admits(&self, fields: &BTreeMap<u32, Field>) -> bool {
        fields.iter().all(|(identity, field)| match self.fields.get(identity) {
            Some(known) => known == field,
            None => !self.fields.values().any(|known| known.read_as.eq_ignore_ascii_case(&field.read_as)),
        })
    }
}

/// The eras of the `descriptions`, none of which is of a gone table. The records before them also have the `former` names.
pub(crate) fn of(descriptions: &[&StoredDescription], former: &[String]) -> Vec<Era> {
    let variants = variants(descriptions);

    let mut eras: Vec<Era> = Vec::new();
    for (stored, variants) in descriptions.iter().zip(variants) {
        let names = distinct(stored.columns.iter().map(|column| column.stored_as.clone()));
        let field = |((column, read_as), variant): ((&StoredColumn, String), usize)| {
            (column.identity, Field { name: column.stored_as.clone(), read_as, variant })
        };
        let fields: BTreeMap<_, _> = stored.columns.iter().zip(names).zip(variants).map(field).collect();

        let is_former = |field: &Field| former.iter().any(|name| name.eq_ignore_ascii_case(&field.name));
        let takes_former_name = eras.len() == 1 && fields.values().any(is_former);

        match eras.last_mut() {
            Some(era) if era.admits(&fields) && !takes_former_name => era.fields.extend(fields),
            Some(_) => eras.push(Era { start: stored.offset, time_ms: stored.time_ms, fields }),
            None => eras.push(Era { start: 0, time_ms: i64::MIN, fields }),
        }
    }
    eras
}

/// The [`Field::variant`] of each column of each description.
///
/// A narrower type is united with the earlier one too. No truncation follows that change, so unchanged rows would otherwise
/// have no value under the column's own name.
fn variants(descriptions: &[&StoredDescription]) -> Vec<Vec<usize>> {
    // By identity, the widest type of each variant, the newest first.
    let mut widest = BTreeMap::<u32, Vec<&StoredColumn>>::new();

    let mut ages = Vec::new();
    for stored in descriptions.iter().rev() {
        let mut own = Vec::new();
        for column in &stored.columns {
            let types = widest.entry(column.identity).or_default();
            let is_united = |known: &&StoredColumn| {
                known.schema == column.schema || known.holds_values_of(column) || column.holds_values_of(known)
            };
            let age = types.iter().position(is_united).unwrap_or(types.len());

            match types.get_mut(age) {
                Some(known) if known.schema == column.schema || known.holds_values_of(column) => {}
                Some(known) => *known = column,
                None => types.push(column),
            }
            own.push((column.identity, age));
        }
        ages.push(own);
    }

    let count = |identity: u32| widest.get(&identity).map_or(0, Vec::len);
    let variant = |(identity, age): (u32, usize)| if age == 0 { 0 } else { count(identity) - age };
    ages.into_iter().rev().map(|own| own.into_iter().map(variant).collect()).collect()
}

/// The name that a column has in the source while `stored` holds.
pub(crate) fn name_of<'a>(stored: &'a StoredDescription, column: &StoredColumn) -> Option<&'a String> {
    let described = stored.description.columns.iter().find(|described| described.number == column.number);
    described.map(|described| &described.name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{stored, table};

    /// The start of each era, with the variant of the column that has the identity 2.
    fn eras(tables: &[&[(i32, &str, &str)]], former: &[&str]) -> Vec<(i64, Option<usize>)> {
        let descriptions = stored(tables.iter().map(|columns| table(columns)));
        let former: Vec<_> = former.iter().map(ToString::to_string).collect();

        let eras = of(&descriptions.list.iter().collect::<Vec<_>>(), &former);
        eras.iter().map(|era| (era.start, era.fields.get(&2).map(|field| field.variant))).collect()
    }

    const ID: (i32, &str, &str) = (1, "id", "int");

    #[test]
    fn renames_new_and_dropped_columns_and_similar_types_begin_no_era() {
        let tables: [&[_]; 5] = [
            &[ID, (2, "amount", "int")],
            &[ID, (2, "total", "long")],
            &[ID, (2, "total", "int"), (3, "note", "text")],
            &[ID, (2, "id2", "int")],
            &[ID],
        ];
        assert_eq!(eras(&tables, &[]), [(0, Some(0))]);
    }

    #[test]
    fn earlier_types_count_from_the_oldest_and_a_type_may_return() {
        let typed = |kind| [ID, (2, "price", kind)];

        let found = eras(&[&typed("decimal"), &typed("int"), &typed("text"), &typed("long")], &[]);
        assert_eq!(found, [(0, Some(1)), (10, Some(0)), (20, Some(2)), (30, Some(0))]);
    }

    #[test]
    fn a_name_that_another_column_has_had_begins_an_era() {
        assert_eq!(eras(&[&[ID, (2, "a", "int")], &[ID], &[ID, (3, "A", "int")]], &[]), [(0, Some(0)), (20, None)]);
        assert_eq!(eras(&[&[ID], &[ID, (2, "a", "int")]], &["a"]), [(0, None), (10, Some(0))]);
    }
}
