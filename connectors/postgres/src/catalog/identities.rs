//! The identities of the published tables: OIDs, column numbers and file nodes. Only the probes for rows take a table lock.

use super::{
    Identification, TableId,
    declared::{CONSTANT, DECLARED_TYPE, partitions},
    generated::{Generation, generation},
    identification::IDENTIFICATION,
    indexes::INDEXES,
    number, shown,
    tables::HAS_NO_NULLS,
    text,
};
use crate::{
    error::{Error, Result},
    net::{Sql, literal},
};
use levada_table_format::records::{DeclaredType, Partition, indexes::Index};
use levada_table_sync::ColumnId;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use tokio::time::{Duration, Instant};

/// The time after which no further relation is probed for rows.
pub(super) const PROBE_TIME: Duration = Duration::from_secs(2);
const ACTION: &str = "the tables' identities can't be read";
const PROBE_ACTION: &str = "a table can't be probed for rows";
/// Old servers have neither column. The positions in a filter's expression tree depend on the text of its statement.
const FILTER_HASH: &str = "hashtext(nullif(concat(to_jsonb(r) ->> 'prattrs', \
    regexp_replace(to_jsonb(r) ->> 'prqual', ':(location|list_start|list_end) -?[0-9]+', '', 'g')), ''))";
/// An expression for [`TableIdentity::partition_keys`]. Each partition has its table's primary key, if there is one.
const PARTITION_KEYS: &str = "CASE WHEN c.relkind = 'p' THEN (SELECT json_agg(json_build_object( \
    'partition', format('%s.%I', l.relnamespace::regnamespace, l.relname), \
    'columns', ARRAY(SELECT attname FROM pg_attribute WHERE attrelid = l.oid \
    AND attnum = ANY ((i.indkey::int2[])[0:i.indnkeyatts - 1]))) ORDER BY l.oid) \
    FROM pg_class l JOIN pg_index i ON i.indrelid = l.oid WHERE l.oid = ANY (leaves.oids) \
    AND (l.relreplident = 'i' AND i.indisreplident OR l.relreplident = 'd' AND i.indisprimary AND (c.relreplident = 'i' \
    OR NOT EXISTS (SELECT FROM pg_index k WHERE k.indrelid = c.oid AND k.indisprimary)))) END";

/// The OIDs of the tables that `c` inherits from or is a partition of.
const ANCESTORS: &str = "ARRAY(WITH RECURSIVE above(id) AS (SELECT inhparent FROM pg_inherits WHERE inhrelid = c.oid \
    UNION SELECT unnest(ARRAY(SELECT inhparent FROM pg_inherits WHERE inhrelid = id)) FROM above) SELECT id FROM above)";
/// The OIDs of the newest partitions of `c`, as an offset must fit one record. `pg_partition_tree` would lock them.
const DESCENDANTS: &str = "ARRAY(WITH RECURSIVE below(id) AS (SELECT inhrelid FROM pg_inherits WHERE inhparent = c.oid \
    AND c.relkind = 'p' UNION SELECT unnest(ARRAY(SELECT inhrelid FROM pg_inherits WHERE inhparent = id)) FROM below) \
    SELECT id FROM below ORDER BY id DESC LIMIT 2000)";

/// An array of the qualified names of the tables in an array of `oids`, if the `condition` holds.
fn qualified_names(oids: &str, condition: &str) -> String {
    format!(
        "ARRAY(SELECT kn.nspname || '.' || kin.relname FROM pg_class kin JOIN pg_namespace kn ON kn.oid = kin.relnamespace \
         WHERE {condition} AND kin.oid = ANY ({oids}))"
    )
}

/// A published table.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct TableIdentity {
    pub oid: u64,
    pub schema: String,
    pub name: String,
    /// Whether someone has added it to the publication by its name.
    pub is_listed: bool,
    /// The file node of the table, or of each of its leaf partitions, by OID. A partition can change unseen while it is
    /// detached, so the ids of the transactions that attached it are added to its file node.
    pub files: BTreeMap<u64, u64>,
    /// The published columns.
    pub columns: Vec<ColumnIdentity>,
    /// The index that gives events their key.
    pub key: Option<KeyIdentity>,
    /// Identifies the operations and rows that the publication omits, if any.
    pub restriction: Option<String>,
    /// The OID of its entry in the publication.
    pub entry: Option<u64>,
    /// A hash of that entry's column list and row filter, if it has either.
    pub filter_hash: Option<i32>,
    /// See [`indirect_entries`].
    #[serde(default)]
    pub indirect_entries: BTreeSet<u64>,
    /// The transaction that last wrote the publication's catalog row.
    pub publication_version: Option<u64>,
    /// Whether tables other than partitions inherit from it.
    #[serde(default)]
    pub has_children: bool,
    /// The qualified names of the tables that it inherits from.
    #[serde(default)]
    pub parents: BTreeSet<String>,
    /// Those of the tables that it is a partition of, and of its own partitions.
    #[serde(default)]
    pub partitioning: BTreeSet<String>,
    /// The highest column number so far.
    #[serde(default)]
    pub highest: i32,
    /// The partitions whose replica identity is an index that may lack the table's key. A mirror does not ask for them.
    pub partition_keys: Option<Vec<PartitionKey>>,
    /// What only a mirror asks for.
    pub mirror: Option<MirrorFacts>,
}

/// The replica identity of a partition.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct PartitionKey {
    /// The partition's qualified name, as SQL.
    pub partition: String,
    pub columns: BTreeSet<String>,
}

/// What a mirror needs to know of a table besides its columns.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct MirrorFacts {
    /// The highest column number so far.
    pub highest: i32,
    /// The numbers of the dropped columns.
    pub dropped: Vec<i32>,
    pub identification: Identification,
    #[serde(default)]
    pub indexes: Vec<Index>,
    /// The newest partitions of a partitioned table.
    pub partitions: Option<Vec<Partition>>,
    /// The numbers of the columns that are not generated.
    pub ordinary_columns: Option<Vec<i32>>,
}

/// A published column.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct ColumnIdentity {
    pub number: i32,
    pub name: String,
    pub type_oid: u32,
    pub modifier: i32,
    /// The transaction that last wrote its catalog row.
    pub version: u64,
    pub has_default: bool,
    pub is_required: bool,
    /// `atthasmissing`, of the table or of any of its partitions.
    pub is_filled: bool,
    /// For a mirror, the value in the rows that are older than the column, if it is short and the same in all.
    pub constant: Option<String>,
    /// Whether it is a generated column that the publication does not send.
    pub is_unsent: bool,
    /// How a generated column gets its values, outside a mirror.
    pub generation: Option<Generation>,
    /// The labels of the enum types in its values, and the attribute numbers of the composite ones, by OID.
    pub labels: Option<Labels>,
    /// What a mirror declares about its type.
    pub declared: Option<DeclaredType>,
}

/// Each label with a version that does not reveal it.
#[derive(Clone, Debug, Default, Deserialize)]
pub(crate) struct Labels(BTreeMap<u64, (String, String)>);

impl Labels {
    /// A column with the labels if its values are sent unchanged, and otherwise with their versions (invariant 16).
    pub(crate) fn into_column(self, is_intact: bool) -> levada_table_sync::Column {
        let mut column = levada_table_sync::Column::default();
        if is_intact {
            column.labels.extend(self.0.into_iter().map(|(id, (label, _))| (id, label)));
        } else {
            column.label_versions.extend(self.0.into_iter().map(|(id, (_, version))| (id, version)));
        }
        column
    }
}

/// A unique index.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct KeyIdentity {
    /// The OID of its constraint, which survives a `REINDEX`, or else its own.
    pub id: Option<u64>,
    pub columns: BTreeSet<i32>,
    pub is_deferrable: bool,
    /// Whether the table has a primary key with a column that this index lacks.
    pub omits_primary_key: bool,
}

/// The tables of a publication that `is_captured` selects.
pub(crate) async fn identities(
    sql: &Sql,
    version: u32,
    publication: &str,
    is_mirror: bool,
    is_captured: impl Fn(&TableId) -> bool,
) -> Result<Vec<TableIdentity>> {
    let mut oids = Vec::new();
    for row in sql.rows(ACTION, &shown(publication, version)).await? {
        if is_captured(&TableId { schema: text(&row, 1)?.to_owned(), name: text(&row, 2)?.to_owned() }) {
            oids.push(number(&row, 0)?);
        }
    }
    let mut tables = identities_of(sql, version, publication, is_mirror, &oids).await?;
    // A table may have been renamed between the two queries.
    tables.retain(|table| is_captured(&TableId { schema: table.schema.clone(), name: table.name.clone() }));
    Ok(tables)
}

/// Those of these tables that still exist, by name.
pub(crate) async fn identities_of(
    sql: &Sql,
    version: u32,
    publication: &str,
    is_mirror: bool,
    oids: &[u32],
) -> Result<Vec<TableIdentity>> {
    let oids = oids.iter().map(u32::to_string).collect::<Vec<_>>().join(",");
    let parse =
        |text: &str| serde_json::from_str(text).map_err(|error| Error::Protocol(format!("an invalid table: {error}")));
    sql.rows(ACTION, &query(version, publication, is_mirror, &oids))
        .await?
        .iter()
        .map(|row| parse(text(row, 0)?))
        .collect()
}

/// One statement, so that it sees a migration completely or not at all. The key is chosen as by `TableInfo::key`.
fn query(version: u32, publication: &str, is_mirror: bool, oids: &str) -> String {
    let mirror = if is_mirror {
        format!(
            "json_build_object('highest', c.relnatts, 'identification', {IDENTIFICATION}, 'dropped', ARRAY(SELECT d.attnum \
             FROM pg_attribute d WHERE d.attrelid = c.oid AND d.attisdropped ORDER BY 1), 'indexes', {INDEXES}, 'partitions', {}, \
             'ordinary_columns', ARRAY(SELECT o.attnum FROM pg_attribute o WHERE o.attrelid = c.oid AND o.attnum > 0 \
             AND NOT o.attisdropped AND o.attgenerated = ''))",
            partitions()
        )
    } else {
        "NULL".to_owned()
    };
    let list = if version >= 150_000 { "r.prattrs::int2[]" } else { "NULL::int2[]" };
    // The table's entry gets a new OID with each row filter.
    let filter = if version >= 150_000 { "CASE WHEN r.prqual IS NOT NULL THEN r.oid END" } else { "NULL" };
    let restriction =
        format!("nullif(nullif(concat(p.pubinsert, p.pubupdate, p.pubdelete, p.pubtruncate, {filter}), 'tttt'), '')");
    let is_sent = if version >= 180_000 {
        format!("a.attgenerated = 's' AND (p.pubgencols = 's' OR {list} IS NOT NULL)")
    } else {
        "false".to_owned()
    };
    // `OFFSET 0` keeps the planner from reading all of `pg_class` for each table.
    let leaves = "WITH RECURSIVE below(oid, attached) AS (SELECT c.oid, 0::int8 UNION ALL \
         SELECT i.inhrelid, b.attached + i.xmin::text::int8 FROM below b \
         JOIN pg_inherits i ON i.inhparent = b.oid WHERE c.relkind = 'p') \
         SELECT array_agg(l.oid) AS oids, json_object_agg(l.oid::int8, l.relfilenode::int8 + b.attached) AS files \
         FROM below b, LATERAL (SELECT x.oid, relfilenode FROM pg_class x WHERE x.oid = b.oid AND relkind = 'r' OFFSET 0) l";
    // The id of the transaction that wrote a label shows a rename that was undone.
    let label = if is_mirror { "e.enumlabel || ' ' || e.xmin::text" } else { "e.enumlabel::text" };
    let labels = format!(
        "CASE WHEN a.atttypid >= 16384 THEN (WITH RECURSIVE inside(oid) AS (SELECT a.atttypid UNION \
         SELECT unnest(ARRAY[t.typbasetype, t.typelem] || ARRAY(SELECT f.atttypid FROM pg_attribute f \
         WHERE f.attrelid = t.typrelid AND f.attnum > 0)) FROM inside JOIN pg_type t USING (oid)) \
         SELECT json_object_agg(id::int8, ARRAY[label, coalesce(version, label)]) \
         FROM (SELECT e.oid AS id, {label} AS label, e.xmin::text AS version FROM inside \
         JOIN pg_enum e ON e.enumtypid = inside.oid UNION ALL SELECT t.oid, ARRAY(SELECT f.attnum FROM pg_attribute f \
         WHERE f.attrelid = t.typrelid AND f.attnum > 0 AND NOT f.attisdropped ORDER BY 1)::text, NULL FROM inside \
         JOIN pg_type t USING (oid) WHERE t.typtype = 'c') parts) END"
    );
    let declared = if is_mirror { DECLARED_TYPE } else { "NULL" };
    let generation = if is_mirror { "NULL".to_owned() } else { generation() };
    let constant = if is_mirror { CONSTANT } else { "NULL" };
    let columns = format!(
        "SELECT json_agg(json_build_object('number', a.attnum, 'name', a.attname, 'type_oid', a.atttypid::int8, \
         'modifier', a.atttypmod, 'version', a.xmin::text::int8, 'is_required', {HAS_NO_NULLS}, \
         'has_default', a.atthasdef OR a.attidentity <> '', \
         'is_filled', CASE WHEN c.relkind = 'p' THEN EXISTS (SELECT FROM pg_attribute f WHERE f.attrelid = ANY (leaves.oids) \
         AND f.attname = a.attname AND f.atthasmissing) ELSE a.atthasmissing END, 'constant', {constant}, \
         'is_unsent', a.attgenerated <> '' AND NOT ({is_sent}), 'generation', {generation}, \
         'labels', {labels}, 'declared', {declared}) ORDER BY a.attnum) \
         FROM pg_attribute a WHERE a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped \
         AND ({list} IS NULL OR a.attnum = ANY ({list}))"
    );
    let key = "SELECT json_build_object('columns', (i.indkey::int2[])[0:i.indnkeyatts - 1], 'is_deferrable', NOT i.indimmediate, \
         'id', coalesce((SELECT min(k.oid::int8) FROM pg_constraint k WHERE k.conrelid = c.oid \
         AND k.conindid = i.indexrelid AND k.contype IN ('p', 'u')), i.indexrelid::int8), \
         'omits_primary_key', EXISTS (SELECT FROM pg_index k WHERE k.indrelid = c.oid AND k.indisprimary \
         AND NOT (k.indkey::int2[])[0:k.indnkeyatts - 1] <@ (i.indkey::int2[])[0:i.indnkeyatts - 1])) \
         FROM pg_index i JOIN pg_class x ON x.oid = i.indexrelid WHERE i.indrelid = c.oid AND i.indisunique AND i.indisvalid \
         AND i.indpred IS NULL AND i.indexprs IS NULL \
         ORDER BY (c.relreplident = 'i' AND i.indisreplident) DESC, i.indisprimary DESC, i.indisreplident DESC, x.relname LIMIT 1";
    let partition_keys = if is_mirror { "NULL" } else { PARTITION_KEYS };
    let indirect = indirect_entries(version);
    let parents = qualified_names(ANCESTORS, "NOT c.relispartition");
    let partitioning =
        qualified_names(&format!("{ANCESTORS} || {DESCENDANTS}"), "(c.relispartition OR c.relkind = 'p')");
    // The planner overestimates the recursive queries, and would spend far longer on compiling them than on running them.
    format!(
        "SET LOCAL jit = off; \
         SELECT json_build_object('oid', c.oid::int8, 'schema', n.nspname, 'name', c.relname, \
         'is_listed', r.prrelid IS NOT NULL AND NOT c.relispartition, 'files', coalesce(leaves.files, '{{}}'), \
         'filter_hash', {FILTER_HASH}, 'highest', c.relnatts, 'partition_keys', {partition_keys}, \
         'entry', r.oid::int8, 'indirect_entries', {indirect}, 'publication_version', p.xmin::text::int8, \
         'has_children', c.relkind = 'r' AND EXISTS (SELECT FROM pg_inherits h WHERE h.inhparent = c.oid), \
         'parents', {parents}, 'partitioning', {partitioning}, \
         'columns', coalesce(({columns}), '[]'), 'key', ({key}), 'restriction', {restriction}, 'mirror', {mirror}) \
         FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace LEFT JOIN pg_publication p ON p.pubname = {} \
         LEFT JOIN pg_publication_rel r ON r.prpubid = p.oid AND r.prrelid = c.oid CROSS JOIN LATERAL ({leaves}) leaves \
         WHERE c.oid = ANY ('{{{oids}}}'::oid[]) ORDER BY n.nspname, c.relname",
        literal(publication)
    )
}

/// An array with the OID of each entry of the publication `p` that includes the table `c` through an ancestor or a schema. The
/// table can leave those for a while too, so the ids of the transactions that have attached and moved it are added.
fn indirect_entries(version: u32) -> String {
    let schemas = if version >= 150_000 {
        " UNION ALL SELECT s.oid::int8 + up.attached + d.xmin::text::int8 FROM up, LATERAL (SELECT xmin, refobjid FROM pg_depend \
         WHERE classid = 'pg_class'::regclass AND objid = up.id AND refclassid = 'pg_namespace'::regclass OFFSET 0) d \
         JOIN pg_publication_namespace s ON s.pnnspid = d.refobjid WHERE s.pnpubid = p.oid"
    } else {
        ""
    };
    format!(
        "ARRAY(WITH RECURSIVE up(id, attached) AS (SELECT c.oid, 0::int8 UNION ALL SELECT i.inhparent, \
         up.attached + i.xmin::text::int8 FROM up, LATERAL (SELECT inhparent, xmin FROM pg_inherits WHERE inhrelid = up.id \
         OFFSET 0) i WHERE c.relispartition) SELECT e.oid::int8 + up.attached FROM up, LATERAL (SELECT oid FROM pg_publication_rel \
         WHERE prrelid = up.id AND prpubid = p.oid OFFSET 0) e WHERE up.id <> c.oid{schemas})"
    )
}

/// Takes the OIDs of tables and of those that have their names now. Returns each successor that was created with that name,
/// if its predecessor no longer exists. A table that is swapped in gets its name by a rename.
///
/// A rename updates the table's row type, and so does a change of its owner, which also writes `pg_shdepend`. Nothing updates its
/// system columns. So the commands that wrote these rows show what happened last.
pub(crate) async fn recreated(sql: &Sql, successions: &[(u64, u64)]) -> Result<BTreeSet<u64>> {
    if successions.is_empty() {
        return Ok(BTreeSet::new());
    }
    let pairs: Vec<_> = successions.iter().map(|(old, new)| format!("({old}::oid, {new}::oid)")).collect();
    let query = format!(
        "SELECT s.successor FROM (VALUES {}) s (predecessor, successor) JOIN pg_class c ON c.oid = s.successor \
         JOIN pg_type t ON t.oid = c.reltype WHERE NOT EXISTS (SELECT FROM pg_class WHERE oid = s.predecessor) \
         AND (EXISTS (SELECT FROM pg_attribute a WHERE a.attrelid = c.oid AND a.attnum = -1 AND a.xmin = t.xmin AND a.cmin = t.cmin) \
         OR EXISTS (SELECT FROM pg_shdepend d WHERE d.dbid = (SELECT oid FROM pg_database WHERE datname = current_database()) \
         AND d.classid = 'pg_class'::regclass AND d.objid = c.oid AND d.xmin = t.xmin AND d.cmin = t.cmin))",
        pairs.join(", ")
    );
    sql.rows(ACTION, &query).await?.iter().map(|row| number(row, 0)).collect()
}

/// A log position after all commits that earlier queries have seen.
pub(crate) async fn seen_position(sql: &Sql) -> Result<u64> {
    let query = "SELECT CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_insert_lsn() END \
         - '0/0'::pg_lsn";
    sql.row(ACTION, query).await?.map_or(Ok(0), |row| number(&row, 0))
}

/// The server's time, in milliseconds since the epoch.
pub(crate) async fn server_time_ms(sql: &Sql) -> Result<i64> {
    let query = "SELECT (extract(epoch FROM clock_timestamp()) * 1000)::bigint";
    sql.row(ACTION, query).await?.map_or(Ok(0), |row| number(&row, 0))
}

/// The relations among `oids` that certainly have no rows. One that cannot be read at once counts as having some.
pub(crate) async fn empty_relations(sql: &Sql, oids: &BTreeSet<u64>) -> Result<BTreeSet<u64>> {
    let started = Instant::now();
    let mut empty = BTreeSet::new();
    if oids.is_empty() {
        return Ok(empty);
    }
    let array = oids.iter().map(u64::to_string).collect::<Vec<_>>().join(",");
    let names = format!(
        "SELECT oid, oid::regclass, relkind = 'r' AND NOT relhassubclass AND NOT (has_any_column_privilege(oid, 'SELECT') \
         AND has_schema_privilege(relnamespace, 'USAGE')) FROM pg_class WHERE oid = ANY ('{{{array}}}'::oid[])"
    );
    for row in sql.rows(PROBE_ACTION, &names).await? {
        if started.elapsed() > PROBE_TIME {
            break;
        }

        // A role that owns nothing may not read a new partition, but every role sees the size of its file.
        let oid: u64 = number(&row, 0)?;
        let has_rows = if text(&row, 2)? == "t" {
            has_row(sql, &format!("pg_relation_size({oid}::oid) size"), "size IS DISTINCT FROM 0").await?
        } else {
            has_row(sql, text(&row, 1)?, "true").await?
        };
        if has_rows == Some(false) {
            empty.insert(oid);
        }
    }
    Ok(empty)
}

/// Those of `columns` that may have a value. One that cannot be read at once counts as having some.
pub(crate) async fn filled_columns(sql: &Sql, columns: &BTreeSet<ColumnId>) -> Result<BTreeSet<ColumnId>> {
    let started = Instant::now();
    let mut filled = columns.clone();
    if columns.is_empty() {
        return Ok(filled);
    }

    let pairs: Vec<_> = columns.iter().map(|(table, column)| format!("({table}::oid, {column})")).collect();
    let names = format!(
        "SELECT attrelid, attnum, attrelid::regclass, quote_ident(attname) FROM pg_attribute \
         WHERE (attrelid, attnum) IN (VALUES {})",
        pairs.join(", ")
    );
    for row in sql.rows(PROBE_ACTION, &names).await? {
        if started.elapsed() > PROBE_TIME {
            break;
        }

        // `IS NOT NULL` is false for a composite value with a null field.
        let has_value = format!("{} IS DISTINCT FROM NULL", text(&row, 3)?);
        if has_row(sql, text(&row, 2)?, &has_value).await? == Some(false) {
            filled.remove(&(number(&row, 0)?, number(&row, 1)?));
        }
    }
    Ok(filled)
}

/// Whether a row of a relation meets a condition. `None` unless a short query shows that (invariant 14).
pub(super) async fn has_row(sql: &Sql, relation: &str, condition: &str) -> Result<Option<bool>> {
    let probe = format!(
        "SET LOCAL lock_timeout = 200; SET LOCAL statement_timeout = 1000; SET LOCAL row_security = off; \
         SELECT 1 FROM {relation} WHERE {condition} LIMIT 1"
    );
    match sql.row(PROBE_ACTION, &probe).await {
        Ok(row) => Ok(Some(row.is_some())),
        Err(Error::Server { .. }) => Ok(None),
        Err(error) => Err(error),
    }
}

/// The tables among `oids` that may have had rows. A truncation resets the size, and the statistics are late, so both count.
pub(crate) async fn written_tables(sql: &Sql, oids: &BTreeSet<u64>) -> Result<BTreeSet<u64>> {
    if oids.is_empty() {
        return Ok(BTreeSet::new());
    }
    let array = oids.iter().map(u64::to_string).collect::<Vec<_>>().join(",");
    let query = format!(
        "SET LOCAL lock_timeout = 200; SELECT DISTINCT id FROM unnest('{{{array}}}'::oid[]) id, \
         LATERAL (SELECT id UNION SELECT relid::oid FROM pg_partition_tree(id)) tree (part) \
         WHERE pg_stat_get_tuples_inserted(part) > 0 OR pg_relation_size(part) > 0"
    );
    match sql.rows(PROBE_ACTION, &query).await {
        Err(Error::Server { .. }) => Ok(oids.clone()),
        rows => rows?.iter().map(|row| number(row, 0)).collect(),
    }
}
