//! Decides how an administrator can add a table to a restricted publication without revealing more than before
//! (invariant 16).

use crate::{
    catalog::{self, Entry, Listing, TableId, text},
    error::{Error, Result},
    net::{Sql, literal},
};
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

/// What is proposed for a table that is not published.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Proposal {
    /// Neither it nor a namesake has had a restriction.
    Whole,
    /// It gets the restriction that all its namesakes have, once those of its `lacking` parts have `REPLICA IDENTITY FULL`.
    Repeated { rows: Option<String>, columns: Option<Vec<String>>, lacking: Vec<TableId> },
    /// Its namesakes have different restrictions.
    Ambiguous,
    /// Under the restriction of its namesakes, PostgreSQL would reject its updates.
    Unfit,
    /// It may have had a restriction that no entry shows any more.
    Unknown,
}

/// A table that is not published.
#[derive(Debug, Deserialize)]
struct Candidate {
    oid: u32,
    schema: String,
    name: String,
    /// The table itself, or its partitions.
    leaves: Vec<Leaf>,
}

/// A table or partition with rows of its own.
#[derive(Debug, Deserialize)]
struct Leaf {
    oid: u32,
    schema: String,
    name: String,
    is_full: bool,
    /// The columns of the index that is its replica identity, if it has one.
    key: Vec<String>,
    /// Whether it has no unpublished generated column that would make its updates fail under `FULL`.
    tolerates_full: bool,
}

/// The proposals for the tables with these OIDs, which the `publication` lacks.
pub(super) async fn load(
    sql: &Sql,
    publication: &str,
    listing: &Listing,
    oids: &[u32],
) -> Result<BTreeMap<TableId, Proposal>> {
    let mut candidates = Vec::<Candidate>::new();
    for row in sql.rows("the unpublished tables can't be read", &query(publication, oids)).await? {
        let candidate = serde_json::from_str(text(&row, 0)?);
        candidates.push(candidate.map_err(|error| Error::Protocol(format!("an invalid table: {error}")))?);
    }

    let names: HashSet<_> = candidates.iter().map(|table| &table.name).collect();
    let is_needed = |entry: &Entry| entry.filter_columns.is_some() && names.contains(&entry.table.name);
    let filtered: Vec<_> = listing.members().filter(|(_, entry)| is_needed(entry)).map(|(oid, _)| oid).collect();
    let filters = catalog::row_filters(sql, listing.number, &filtered).await?;

    let precedents = Precedents::new(listing, &filters);
    let proposal = |table: Candidate| {
        let proposal = precedents.propose(&table);
        (TableId { schema: table.schema, name: table.name }, proposal)
    };
    Ok(candidates.into_iter().map(proposal).collect())
}

/// What the administrator has decided so far, indexed for many candidates. Pure.
struct Precedents<'a> {
    listing: &'a Listing,
    /// The row filters as SQL, by the tables' OIDs. That of a locked table is missing.
    filters: &'a BTreeMap<u32, String>,
    /// The members by their names without the schema.
    namesakes: HashMap<&'a str, Vec<(u32, &'a Entry)>>,
    /// The OIDs of the tables that are or were restricted.
    restricted_oids: HashSet<u32>,
    /// Their schemas, by their names.
    restricted_names: HashMap<&'a str, HashSet<&'a str>>,
}

impl<'a> Precedents<'a> {
    fn new(listing: &'a Listing, filters: &'a BTreeMap<u32, String>) -> Self {
        let mut namesakes = HashMap::<_, Vec<_>>::new();
        for (oid, entry) in listing.members() {
            namesakes.entry(entry.table.name.as_str()).or_default().push((oid, entry));
        }

        let former = listing.record.iter().flatten().map(|(oid, table)| (*oid, table));
        let present = listing.entries.iter().filter(|(_, entry)| entry.is_restricted());

        let mut restricted_oids = HashSet::new();
        let mut restricted_names = HashMap::<_, HashSet<_>>::new();
        for (oid, table) in former.chain(present.map(|(oid, entry)| (*oid, &entry.table))) {
            restricted_oids.insert(oid);
            restricted_names.entry(table.name.as_str()).or_default().insert(table.schema.as_str());
        }
        Self { listing, filters, namesakes, restricted_oids, restricted_names }
    }

    fn propose(&self, table: &Candidate) -> Proposal {
        // The entry of a partitioned table overrides the restrictions of its partitions.
        let leaves = table.leaves.iter().map(|leaf| (leaf.oid, &leaf.schema, &leaf.name));
        let was_restricted = |(oid, schema, name): (u32, &String, &String)| {
            let schemas = self.restricted_names.get(name.as_str());
            self.restricted_oids.contains(&oid) || schemas.is_some_and(|schemas| schemas.contains(schema.as_str()))
        };
        if leaves.chain([(table.oid, &table.schema, &table.name)]).any(was_restricted) {
            return Proposal::Unknown;
        }

        let namesakes = self.namesakes.get(table.name.as_str()).map_or(&[][..], Vec::as_slice);
        let Some((oid, model)) = namesakes.iter().find(|(_, entry)| entry.is_restricted()) else {
            // Without a record, nothing shows that a table without a namesake is not a restricted one that was replaced.
            let is_vouched_for = self.listing.record.is_some() || !namesakes.is_empty();
            let is_new = is_vouched_for && !self.restricted_names.contains_key(table.name.as_str());
            return if is_new { Proposal::Whole } else { Proposal::Unknown };
        };

        let is_unread =
            |(oid, entry): &(u32, &Entry)| entry.filter_columns.is_some() && !self.filters.contains_key(oid);
        if namesakes.iter().any(is_unread) {
            return Proposal::Unknown;
        }

        let rows = self.filters.get(oid);
        if namesakes.iter().any(|(oid, entry)| self.filters.get(oid) != rows || entry.columns != model.columns) {
            return Proposal::Ambiguous;
        }

        let Some(lacking) = lacking(table, model) else { return Proposal::Unfit };
        Proposal::Repeated { rows: rows.cloned(), columns: model.columns.clone(), lacking }
    }
}

/// The parts of a table that need `REPLICA IDENTITY FULL` under the restriction of `model`; `None` if that does not
/// help. An identity must have the columns of a row filter, and lie within a column list.
fn lacking(table: &Candidate, model: &Entry) -> Option<Vec<TableId>> {
    let mut lacking = Vec::new();
    for leaf in &table.leaves {
        let key: BTreeSet<_> = leaf.key.iter().collect();
        let has_filter = !key.is_empty() && model.filter_columns.iter().flatten().all(|column| key.contains(column));

        match &model.columns {
            Some(listed) if has_filter && leaf.key.iter().all(|column| listed.contains(column)) => {}
            None if has_filter || (leaf.is_full && leaf.tolerates_full) => {}
            None if leaf.tolerates_full => {
                lacking.push(TableId { schema: leaf.schema.clone(), name: leaf.name.clone() });
            }
            _ => return None,
        }
    }
    Some(lacking)
}

/// Lists each [`Candidate`]. It takes no table lock. Servers before version 18 ignore generated columns in an identity.
fn query(publication: &str, oids: &[u32]) -> String {
    format!(
        "SET LOCAL jit = off; SELECT json_build_object('oid', c.oid::int8, 'schema', n.nspname, 'name', c.relname, 'leaves', ARRAY( \
         WITH RECURSIVE tree (oid) AS (SELECT c.oid UNION ALL SELECT inhrelid FROM tree JOIN pg_inherits ON inhparent = tree.oid \
         WHERE c.relkind = 'p') \
         SELECT json_build_object('oid', l.oid::int8, 'schema', (SELECT nspname FROM pg_namespace WHERE oid = l.relnamespace), \
         'name', l.relname, 'is_full', l.relreplident = 'f', \
         'key', ARRAY(SELECT attname FROM pg_index i JOIN pg_attribute ON attrelid = l.oid \
         AND attnum = ANY ((i.indkey::int2[])[0:i.indnkeyatts - 1]) WHERE i.indrelid = l.oid AND i.indisvalid AND i.indimmediate \
         AND CASE l.relreplident WHEN 'd' THEN i.indisprimary WHEN 'i' THEN i.indisreplident END), \
         'tolerates_full', NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = l.oid AND NOT attisdropped \
         AND (attgenerated = 'v' OR attgenerated = 's' AND to_jsonb(p) ->> 'pubgencols' = 'n'))) \
         FROM tree, LATERAL (SELECT * FROM pg_class WHERE oid = tree.oid AND relkind = 'r' OFFSET 0) l ORDER BY l.oid)) \
         FROM pg_publication p, pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace \
         WHERE p.pubname = {} AND c.oid = ANY (ARRAY{oids:?}::oid[])",
        literal(publication)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(schema: &str, name: &str) -> TableId {
        TableId { schema: schema.to_owned(), name: name.to_owned() }
    }

    fn names(list: &str) -> Vec<String> {
        list.split_whitespace().map(str::to_owned).collect()
    }

    /// Proposes `new.bills` with this key. Each namesake has its row filter on `customer` and its column list, or "".
    fn proposal(key: &str, namesakes: &[(&str, &str)], record: Option<&[(u32, TableId)]>) -> Proposal {
        let mut listing = Listing { record: record.map(<[_]>::to_vec), ..Listing::default() };
        let mut filters = BTreeMap::new();
        for (oid, (filter, columns)) in (1..).zip(namesakes) {
            let entry = Entry {
                table: id(&format!("t{oid}"), "bills"),
                is_excepted: false,
                filter_columns: (!filter.is_empty()).then(|| names("customer")),
                columns: (!columns.is_empty()).then(|| names(columns)),
                omitted_columns: Vec::new(),
            };
            listing.entries.insert(oid, entry);
            filters.extend((!["", "locked"].contains(filter)).then(|| (oid, (*filter).to_owned())));
        }

        let TableId { schema, name } = id("new", "bills");
        let leaf = Leaf {
            oid: 100,
            schema: schema.clone(),
            name: name.clone(),
            is_full: false,
            key: names(key),
            tolerates_full: true,
        };
        Precedents::new(&listing, &filters).propose(&Candidate { oid: 100, schema, name, leaves: vec![leaf] })
    }

    #[test]
    fn a_restriction_is_repeated_with_the_identity_that_it_needs() {
        let filter = |lacking| Proposal::Repeated { rows: Some("a".to_owned()), columns: None, lacking };
        assert_eq!(proposal("id customer", &[("a", ""), ("a", "")], None), filter(Vec::new()));
        assert_eq!(proposal("id", &[("a", "")], None), filter(vec![id("new", "bills")]));

        let list = Proposal::Repeated { rows: None, columns: Some(names("id")), lacking: Vec::new() };
        assert_eq!(proposal("id", &[("", "id")], None), list);
        for (key, namesake) in [("", ("", "id")), ("id customer", ("", "id")), ("id", ("a", "customer id"))] {
            assert_eq!(proposal(key, &[namesake], None), Proposal::Unfit, "{key} {namesake:?}");
        }
    }

    #[test]
    fn nothing_is_proposed_unless_all_namesakes_agree() {
        for other in [("b", ""), ("", ""), ("a", "id")] {
            assert_eq!(proposal("id", &[("a", ""), other], None), Proposal::Ambiguous, "{other:?}");
        }
        assert_eq!(proposal("id", &[("a", ""), ("locked", "")], None), Proposal::Unknown);
    }

    #[test]
    fn only_a_table_that_is_known_to_be_new_is_proposed_whole() {
        assert_eq!(proposal("id", &[], Some(&[(7, id("new", "other"))])), Proposal::Whole);
        assert_eq!(proposal("id", &[("", "")], None), Proposal::Whole);
        assert_eq!(proposal("id", &[], None), Proposal::Unknown);

        let renamed = (100, id("new", "invoices"));
        let replaced = (7, id("new", "bills"));
        for former in [renamed, replaced] {
            assert_eq!(proposal("id", &[("a", "")], Some(&[former])), Proposal::Unknown);
        }
        assert_eq!(proposal("id", &[("", "")], Some(&[(7, id("dropped", "bills"))])), Proposal::Unknown);
    }
}
