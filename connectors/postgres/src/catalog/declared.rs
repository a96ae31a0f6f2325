//! The SQL for what a mirror declares to its sinks besides built-in types: other types, collations, partitions and locales.

use super::number;
use crate::{error::Result, net::Sql};

/// The `DeclaredType` of the column `a` as JSON. It is null for a built-in type with its default collation.
pub(crate) const DECLARED_TYPE: &str = "CASE WHEN a.atttypid >= 16384 OR (a.attcollation NOT IN (0, 100) AND a.atttypid NOT IN (19, 1003)) \
     THEN (WITH RECURSIVE chain(id, modifier, is_array, depth) AS (SELECT a.atttypid, a.atttypmod, false, 0 UNION ALL \
     SELECT CASE t.typtype WHEN 'd' THEN t.typbasetype ELSE t.typelem END, greatest(modifier, t.typtypmod), is_array OR t.typtype <> 'd', \
     depth + 1 FROM chain JOIN pg_type t ON t.oid = id WHERE t.typtype = 'd' OR (t.typcategory = 'A' AND t.typelem <> 0 AND NOT is_array)) \
     SELECT nullif(jsonb_strip_nulls(jsonb_build_object('collation', (SELECT collname FROM pg_collation l \
     WHERE l.oid = a.attcollation AND l.oid <> 100)) || CASE WHEN t.oid < 16384 THEN '{}' ELSE jsonb_build_object('name', t.typname, \
     'id', t.oid::int8, 'is_array', is_array, 'schema', (SELECT nspname FROM pg_namespace s WHERE s.oid = t.typnamespace), \
     'arguments', string_to_array(substring(format_type(t.oid, modifier) FROM '[(]([^()]*)[)]$'), ','), \
     'extension', (SELECT min(x.extname::text) FROM pg_depend d JOIN pg_extension x ON x.oid = d.refobjid \
     WHERE d.classid = 'pg_type'::regclass AND d.objid = t.oid AND d.deptype = 'e'), \
     'labels', CASE t.typtype WHEN 'e' THEN ARRAY(SELECT e.enumlabel FROM pg_enum e WHERE e.enumtypid = t.oid ORDER BY e.enumsortorder) END) \
     END), '{}') FROM chain JOIN pg_type t ON t.oid = id ORDER BY depth DESC LIMIT 1) END";

/// The `attmissingval` of the column `a` in the relations `leaves.oids` of the table `c`, as text. A character without a
/// Unicode equivalent would fail the whole query. A value of over 500 bytes is left out.
pub(super) const CONSTANT: &str = "CASE WHEN a.atthasmissing OR c.relkind = 'p' THEN (SELECT min(v) \
     FROM (SELECT array_to_string(f.attmissingval, '') AS v FROM pg_attribute f WHERE f.attrelid = ANY (leaves.oids) \
     AND f.attname = a.attname AND f.atthasmissing) m HAVING min(v) = max(v) AND octet_length(min(v)) <= 500 \
     AND (getdatabaseencoding() = 'UTF8' OR min(v) ~ '^[ -~]*$')) END";

/// The partitions that a description has (invariant 9).
const MAX_PARTITIONS: usize = 64;
/// The longest bounds of such a partition.
const MAX_BOUNDS: usize = 1000;

/// The strategy and the columns by which the table `oid` is partitioned. `pg_get_partkeydef` would lock it.
pub(crate) fn partition_key(oid: &str) -> String {
    format!(
        "(SELECT pk.partstrat::text || ARRAY(SELECT f.attname FROM unnest(pk.partattrs::int2[]) WITH ORDINALITY u(number, place) \
         LEFT JOIN pg_attribute f ON f.attrelid = pk.partrelid AND f.attnum = u.number ORDER BY place)::text \
         FROM pg_partitioned_table pk WHERE pk.partrelid = {oid})"
    )
}

/// The newest of the partitions `leaves.oids` of the table `c`, as JSON.
pub(super) fn partitions() -> String {
    format!(
        "CASE WHEN c.relkind = 'p' THEN (SELECT json_agg(newest) FROM (SELECT x.relname AS name, (SELECT y.relname FROM pg_class y \
         WHERE y.oid = i.inhparent AND y.oid <> c.oid) AS parent, {} AS key, pg_get_expr(x.relpartbound, 0) AS bounds \
         FROM pg_class x JOIN pg_inherits i ON i.inhrelid = x.oid WHERE x.oid = ANY (leaves.oids) ORDER BY x.oid DESC \
         LIMIT {MAX_PARTITIONS}) newest WHERE length(bounds) <= {MAX_BOUNDS}) END",
        partition_key("i.inhparent")
    )
}

/// The database's collation. The column for a locale of another provider than libc depends on the version.
pub(crate) async fn default_collation(sql: &Sql) -> Result<Option<String>> {
    let query = "SELECT coalesce(to_jsonb(d)->>'datlocale', to_jsonb(d)->>'daticulocale', datcollate::text) FROM pg_database d \
                 WHERE datname = current_database()";
    Ok(sql.row("the database's collation can't be read", query).await?.and_then(|row| row.get(0).map(str::to_owned)))
}

/// The decimal places of `money`. The session must have the server's `lc_monetary`.
pub(crate) async fn money_scale(sql: &Sql) -> Result<u8> {
    let row = sql.row("lc_monetary can't be read", "SELECT scale(0::money::numeric)").await?;
    row.map_or(Ok(crate::datatype::C_MONEY_SCALE), |row| number(&row, 0))
}
