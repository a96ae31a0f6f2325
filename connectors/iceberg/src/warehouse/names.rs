//! The names under which the catalog lists a sink's tables. Pure.

use crate::{
    config::{Mode, Settings},
    mirror::table_name,
    route::table_of_topic,
};
use levada_iceberg::catalog::{NameRules, TableIdent};
use levada_table_sync::target::warehouse::{Entry, Origin};
use std::collections::{BTreeMap, BTreeSet};

/// The tables of a sink with a preset. A captured table has its schema and its name in the database, unless several
/// sources have that schema.
pub(super) fn of_origins(settings: &Settings, origins: &[Origin]) -> Vec<Entry> {
    let mut sources = BTreeMap::<_, BTreeSet<_>>::new();
    for (source, table) in origins.iter().filter_map(|origin| origin.captured.as_ref()) {
        sources.entry(split(table).0).or_default().insert(source);
    }

    let entry = |(index, origin): (usize, &Origin)| {
        let stored = stored_names(settings, origin);

        // The namespace of a change log's table follows a renamed schema.
        let present = if settings.keys.mode().is_change_log() { stored.last() } else { stored.first() };
        let mut entry = of_stored(present?.clone());

        if let Some((schema, name)) = origin.captured.as_ref().map(|(_, table)| split(table)) {
            if !schema.is_empty() && sources[schema].len() == 1 {
                schema.clone_into(&mut entry.namespace);
            }
            name.clone_into(&mut entry.name);
        }
        Some(Entry { origin: Some(index), stored_names: stored.into_iter().map(levels).collect(), ..entry })
    };
    origins.iter().enumerate().filter_map(entry).collect()
}

/// A table under its name in the sink's catalog, with the levels joined as for Glue.
pub(super) fn of_stored(table: TableIdent) -> Entry {
    let TableIdent { namespace, name } = NameRules::OneLevel.fit(table.clone());
    Entry { namespace: namespace.concat(), name, origin: None, stored_names: vec![levels(table)] }
}

/// The reverse of [`levels`].
pub(super) fn ident(levels: &[String]) -> Option<TableIdent> {
    let (name, namespace) = levels.split_last()?;
    Some(TableIdent { namespace: namespace.to_vec(), name: name.clone() })
}

fn levels(table: TableIdent) -> Vec<String> {
    [table.namespace, vec![table.name]].concat()
}

/// A source stores only the qualified name, so the first dot counts.
fn split(table: &str) -> (&str, &str) {
    table.split_once('.').unwrap_or(("", table))
}

fn stored_names(settings: &Settings, origin: &Origin) -> Vec<TableIdent> {
    if settings.keys.mode() != Mode::Mirror {
        // The table's home comes first.
        let name = |topic: &String| TableIdent::parse(&table_of_topic(&settings.routing, topic)?).ok();
        return [&origin.topic].into_iter().chain(&origin.named_topic).map_while(name).collect();
    }

    // A mirror names its tables after those of its source, whose schema may end at any dot but a leading one.
    let Some((_, table)) = &origin.captured else { return Vec::new() };
    let at_dot = |(at, _): (usize, &str)| table_name(&settings.routing, &origin.topic, &table[..at], &table[at + 1..]);
    table.match_indices('.').filter(|(at, _)| *at > 0).map(at_dot).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_connector_api::testkit::config;

    #[test]
    fn a_table_has_its_name_in_the_database_unless_two_sources_share_its_schema() {
        let keys = [
            ("preset", "changes"),
            ("iceberg.tables.dynamic-enabled", "true"),
            ("iceberg.tables.name-template", "${topic}"),
            ("iceberg.tables.debezium-enabled", "false"),
            ("iceberg.catalog.type", "hadoop"),
            ("iceberg.catalog.warehouse", "/warehouse"),
        ];
        let cases = [
            ("shop.public.orders", Some(("shop", "public.orders")), "shop__public|orders"),
            ("crm.public.orders", Some(("crm", "public.orders")), "crm__public|orders"),
            ("shop.My_Schema.a_b.c", Some(("shop", "My Schema.a/b.c")), "My Schema|a/b.c"),
            ("files.eu.prices", None, "files__eu|prices"),
        ];
        let mut origins = cases.map(|(topic, captured, _)| Origin {
            topic: topic.to_owned(),
            captured: captured.map(|(source, table)| (source.to_owned(), table.to_owned())),
            named_topic: None,
        });

        let settings = Settings::read(&config(keys)).unwrap();
        let entries = of_origins(&settings, &origins);

        assert_eq!(entries.len(), cases.len());
        for (entry, (topic, _, expected)) in entries.iter().zip(cases) {
            assert_eq!(format!("{}|{}", entry.namespace, entry.name), expected);
            assert_eq!(entry.stored_names[0].join("."), topic);
        }

        for (origin, source) in origins.iter_mut().zip(["shop", "crm"]) {
            origin.captured = Some((source.to_owned(), "sales.bills".to_owned()));
            origin.named_topic = Some(format!("{source}.sales.bills"));
        }
        let renamed = of_origins(&settings, &origins).remove(0);
        assert_eq!([renamed.namespace, renamed.name], ["shop__sales", "bills"]);
        assert_eq!(renamed.stored_names[0].join("."), "shop.public.orders");
    }
}
