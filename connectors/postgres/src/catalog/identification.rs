//! How the changes of a mirrored table identify their rows: by a key that is unique after every change, or by all their values.

use super::{TableId, text};
use crate::{
    error::{Error, Result},
    net::Sql,
};
use serde::Deserialize;

/// An expression for the [`Identification`] of the table `c`. The key is the replica identity's index, or else the primary key.
/// `OFFSET 0` keeps the planner from reading all of `pg_class` for each table.
pub(super) const IDENTIFICATION: &str = "json_build_object('oid', c.oid::int8, \
     'has_virtual', EXISTS (SELECT FROM pg_attribute v WHERE v.attrelid = c.oid AND v.attgenerated = 'v' AND NOT v.attisdropped), \
     'key', (SELECT json_build_object('is_primary', i.indisprimary, 'is_identity', i.indisreplident, \
     'id', coalesce((SELECT min(k.oid::int8) FROM pg_constraint k WHERE k.conrelid = c.oid AND k.conindid = i.indexrelid \
     AND k.contype IN ('p', 'u')), i.indexrelid::int8), \
     'columns', (SELECT json_agg(json_build_object('number', p.attnum, 'name', p.attname, 'is_generated', p.attgenerated <> '') \
     ORDER BY k.n) FROM unnest(i.indkey) WITH ORDINALITY k(attnum, n) \
     JOIN pg_attribute p ON p.attrelid = c.oid AND p.attnum = k.attnum WHERE k.n <= i.indnkeyatts)) \
     FROM pg_index i WHERE i.indrelid = c.oid AND i.indisvalid AND i.indimmediate \
     AND (i.indisprimary OR (c.relreplident = 'i' AND i.indisreplident)) ORDER BY i.indisreplident DESC LIMIT 1), \
     'parts', (WITH RECURSIVE tree(oid) AS (SELECT c.oid UNION ALL SELECT h.inhrelid FROM tree t \
     JOIN pg_inherits h ON h.inhparent = t.oid WHERE c.relkind = 'p') \
     SELECT coalesce(json_agg(json_build_object('schema', (SELECT nspname FROM pg_namespace s WHERE s.oid = l.relnamespace), \
     'name', l.relname, 'identity', l.relreplident, \
     'is_root', l.oid = c.oid) ORDER BY l.oid), '[]') FROM tree t \
     CROSS JOIN LATERAL (SELECT x.oid, relname, relkind, relreplident, relnamespace FROM pg_class x WHERE x.oid = t.oid OFFSET 0) l \
     WHERE l.relkind IN ('r', 'p') AND l.relreplident <> 'f'))";

/// The key and the replica identities of a table.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Identification {
    /// The table's OID.
    pub oid: u32,
    /// Whether it has a virtual generated column. The server then rejects its updates under `REPLICA IDENTITY FULL` too.
    pub has_virtual: bool,
    key: Option<Key>,
    /// Those of the table and its partitions whose replica identity is not FULL.
    parts: Vec<Part>,
}

/// A unique index that is not deferrable.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Key {
    /// The OID of its constraint, which survives a `REINDEX`, or else its own.
    pub id: u64,
    /// Its columns in order.
    pub columns: Vec<KeyColumn>,
    is_primary: bool,
    is_identity: bool,
}

/// A column of a [`Key`].
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct KeyColumn {
    /// Its `attnum`.
    pub number: i32,
    name: String,
    is_generated: bool,
}

#[derive(Clone, Debug, Deserialize)]
struct Part {
    schema: String,
    name: String,
    identity: char,
    is_root: bool,
}

impl Identification {
    /// The key, if events have all its columns. `is_intact` says whether the configuration leaves a column as it is.
    pub(crate) fn key(&self, is_intact: impl Fn(&str) -> bool) -> Option<&Key> {
        self.key.as_ref().filter(|key| key.columns.iter().all(|column| !column.is_generated && is_intact(&column.name)))
    }

    /// Those of the table and its partitions that need `REPLICA IDENTITY FULL`, if events have this `key`.
    pub(crate) fn lacking(&self, key: Option<&Key>) -> Vec<TableId> {
        let sends_key = |part: &Part| match (part.identity, key) {
            ('d', Some(key)) => key.is_primary,
            ('i', Some(key)) => key.is_identity && part.is_root,
            _ => false,
        };
        let lacking = self.parts.iter().filter(|part| !sends_key(part));
        lacking.map(|part| TableId { schema: part.schema.clone(), name: part.name.clone() }).collect()
    }
}

/// The identification of each of these tables that still exists.
pub(crate) async fn identifications(sql: &Sql, oids: impl Iterator<Item = u32>) -> Result<Vec<Identification>> {
    let oids = oids.map(|oid| oid.to_string()).collect::<Vec<_>>().join(",");
    let query =
        format!("SET LOCAL jit = off; SELECT {IDENTIFICATION} FROM pg_class c WHERE c.oid = ANY ('{{{oids}}}'::oid[])");
    let parse =
        |text: &str| serde_json::from_str(text).map_err(|error| Error::Protocol(format!("an invalid key: {error}")));
    sql.rows("the tables' replica identities can't be read", &query)
        .await?
        .iter()
        .map(|row| parse(text(row, 0)?))
        .collect()
}
