//! Derives the names that a source's tables had at a moment, under which the catalog lists them (invariant 24). Pure.

use levada_connect::store::{ServedName, ServedTable};
use levada_table_sync::{TableRecord, consistency::Membership};
use std::collections::BTreeMap;

/// The name that a table has now.
pub(super) fn present(record: &TableRecord) -> ServedName {
    ServedName { table: record.table.clone(), named_topic: record.named_topic.clone() }
}

/// The names at a moment, by topic, where they differ from what the `listed` tables have, or else from the present ones.
/// `in_cut` has the tables that the moment's cut lists, and `captured` the source's tables with their topics.
pub(super) fn at_cut<'a>(
    in_cut: &BTreeMap<String, Membership>,
    captured: impl Iterator<Item = (String, &'a TableRecord)>,
    listed: &[ServedTable],
) -> BTreeMap<String, ServedName> {
    let listed: BTreeMap<_, _> = listed.iter().map(|table| (&table.topic, table)).collect();

    let mut names = BTreeMap::new();
    for (topic, record) in captured {
        let name = match in_cut.get(&topic) {
            Some(Membership { table, named_topic, .. }) => {
                ServedName { table: table.clone(), named_topic: named_topic.clone() }
            }
            // A cut lists each table that has been renamed by then.
            None if record.kept_key.is_some() => continue,
            None => present(record),
        };

        if name != listed.get(&topic).map_or_else(|| present(record), |table| table.name()) {
            names.insert(topic, name);
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rename_shows_from_the_cut_that_has_it() {
        let record = TableRecord { table: "c".into(), kept_key: Some("a".into()), ..TableRecord::default() };
        let listed = [ServedTable { topic: "t".into(), table: "a".into(), ..ServedTable::default() }];

        let name_at = |in_cut: Option<&str>| {
            let entry = |table: &str| ("t".to_owned(), Membership { table: table.into(), ..Membership::default() });
            let in_cut = in_cut.map(entry).into_iter().collect();
            at_cut(&in_cut, [("t".to_owned(), &record)].into_iter(), &listed).remove("t").map(|name| name.table)
        };

        assert_eq!(name_at(None), None);
        assert_eq!(name_at(Some("a")), None);
        assert_eq!(name_at(Some("b")).unwrap(), "b");
    }
}
