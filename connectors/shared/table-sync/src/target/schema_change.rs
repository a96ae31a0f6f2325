//! Decides how a copy follows its source from one [`Description`] to the next. Every mirroring sink uses this decision.

use levada_table_format::records::{ColumnDescription, Description, counterpart};

/// The differences between the description that a copy has and a newer one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes<'a> {
    /// The columns that both have, each as it was and as it is, in the new order.
    pub matched: Vec<(&'a ColumnDescription, &'a ColumnDescription)>,
    /// The new columns. One may have the name of a dropped, omitted or renamed column.
    pub added: Vec<&'a ColumnDescription>,
    /// The stored columns that the source's catalog has dropped, or that are newly excluded.
    pub dropped: Vec<&'a ColumnDescription>,
    /// The stored columns that events no longer contain for another reason. A sink keeps them.
    pub omitted: Vec<&'a ColumnDescription>,
    /// Whether the key consists of other columns. Their order does not count.
    pub key_changed: bool,
    /// Whether the table has another schema or name.
    pub table_renamed: bool,
}

impl<'a> Changes<'a> {
    /// Compares two descriptions. The order of their versions is ignored: a caller alters a table only for a higher one.
    pub fn between(stored: &'a Description, new: &'a Description) -> Self {
        let mut changes =
            Self { table_renamed: (&stored.schema, &stored.name) != (&new.schema, &new.name), ..Self::default() };
        for column in &new.columns {
            match counterpart(stored, new, column) {
                Some(old) => changes.matched.push((old, column)),
                None => changes.added.push(column),
            }
        }
        let is_newly_excluded = |number: &i32| {
            stored.version != new.version && new.excluded.contains(number) && !stored.excluded.contains(number)
        };
        (changes.dropped, changes.omitted) =
            (stored.columns.iter()).filter(|old| counterpart(new, stored, old).is_none()).partition(|old| {
                stored.id == new.id && (new.dropped.contains(&old.number) || is_newly_excluded(&old.number))
            });
        let is_in_new_key = |number: &i32| {
            changes.matched.iter().any(|(old, column)| old.number == *number && new.key.contains(&column.number))
        };
        changes.key_changed = stored.key.len() != new.key.len() || !stored.key.iter().all(is_in_new_key);
        changes
    }

    /// The matched columns that have another name. See [`order_renames`] for applying them one by one.
    pub fn renamed(&self) -> impl Iterator<Item = (&'a ColumnDescription, &'a ColumnDescription)> {
        self.matched.iter().copied().filter(|(old, new)| old.name != new.name)
    }

    /// The matched columns that have another type.
    pub fn retyped(&self) -> impl Iterator<Item = (&'a ColumnDescription, &'a ColumnDescription)> {
        self.matched.iter().copied().filter(|(old, new)| old.sql_type != new.sql_type)
    }
}

/// Orders simultaneous renames, given as (from, to), so that each one's new name is free when it runs. A cycle, such as a
/// swap, passes through a name that is not involved and for which `is_taken` is false.
pub fn order_renames(mut renames: Vec<(String, String)>, is_taken: impl Fn(&str) -> bool) -> Vec<(String, String)> {
    renames.retain(|(from, to)| from != to);
    let mut ordered = Vec::with_capacity(renames.len());
    while !renames.is_empty() {
        let is_held = |name: &str| renames.iter().any(|(from, _)| from == name);
        if let Some(free) = renames.iter().position(|(_, to)| !is_held(to)) {
            ordered.push(renames.remove(free));
            continue;
        }
        // Names that were used before stay reserved, because a later rename may still have to leave them.
        let is_involved = |name: &str| renames.iter().chain(&ordered).any(|(from, to)| from == name || to == name);
        let mut spare = "levada_renaming".to_owned();
        while is_involved(&spare) || is_taken(&spare) {
            spare.push('_');
        }
        let blocked = renames.iter().position(|(from, _)| *from == renames[0].1).unwrap_or(0);
        ordered.push((std::mem::replace(&mut renames[blocked].0, spare.clone()), spare));
    }
    ordered
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(id: u64, columns: &[(i32, &str, &str)], key: &[i32], dropped: &[i32]) -> Description {
        let column = |(number, name, kind): &(i32, &str, &str)| ColumnDescription {
            number: *number,
            name: (*name).into(),
            sql_type: (*kind).into(),
            ..ColumnDescription::default()
        };
        let columns = columns.iter().map(column).collect();
        Description { id, columns, key: key.to_vec(), dropped: dropped.to_vec(), ..Description::default() }
    }

    fn names<'a>(columns: impl IntoIterator<Item = &'a ColumnDescription>) -> Vec<&'a str> {
        columns.into_iter().map(|column| column.name.as_str()).collect()
    }

    #[test]
    fn columns_of_one_table_are_followed_by_number() {
        let stored = table(1, &[(1, "id", "int"), (2, "a", "int"), (3, "b", "int"), (4, "c", "int")], &[1], &[]);
        let new = table(1, &[(1, "key", "int"), (2, "a", "text"), (5, "b", "int")], &[1], &[3]);
        let changes = Changes::between(&stored, &new);
        assert_eq!(names(changes.renamed().map(|(_, new)| new)), ["key"]);
        assert_eq!(names(changes.retyped().map(|(_, new)| new)), ["a"]);
        assert_eq!([changes.added, changes.dropped, changes.omitted].map(names), [["b"], ["b"], ["c"]]);
        assert!(!changes.key_changed);
        assert!(Changes::between(&stored, &Description { key: vec![2], ..stored.clone() }).key_changed);
    }

    #[test]
    fn columns_of_another_table_are_matched_by_name_and_none_is_dropped() {
        let stored = table(1, &[(1, "id", "int"), (2, "a", "int")], &[1], &[]);
        let new = table(2, &[(1, "b", "int"), (3, "id", "int")], &[3], &[2]);
        let changes = Changes::between(&stored, &new);
        assert!(changes.dropped.is_empty() && !changes.key_changed && changes.renamed().next().is_none());
        assert_eq!([changes.added, changes.omitted].map(names), [["b"], ["a"]]);
    }

    #[test]
    fn swaps_and_chains_never_rename_to_a_name_in_use() {
        let renames = [("a", "b"), ("b", "a"), ("c", "d"), ("d", "e"), ("x", "y"), ("y", "z"), ("z", "x")];
        let mut columns = ["a", "b", "c", "d", "x", "y", "z", "levada_renaming"].map(str::to_owned);
        let renames = renames.map(|(from, to)| (from.to_owned(), to.to_owned())).to_vec();
        for (from, to) in order_renames(renames, |name| name == "levada_renaming") {
            assert!(!columns.contains(&to), "{to} is in use");
            *columns.iter_mut().find(|name| **name == from).unwrap() = to;
        }
        assert_eq!(columns, ["b", "a", "d", "e", "y", "z", "x", "levada_renaming"]);
    }
}
