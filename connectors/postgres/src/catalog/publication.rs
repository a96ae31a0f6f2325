//! The publication, which selects the tables that the stream contains.

use super::{
    ENTRIES, TableId, TableInfo, is_restricted, number, optional,
    tables::{PublishedPart, list_tables},
    text, texts,
};
use crate::{
    config::{PublicationMode, StreamingConfig},
    error::{Error, Result},
    net::{Lock, Sql, literal},
};
use std::collections::{BTreeMap, BTreeSet};

/// The comment that marks a publication of [`PublicationMode::Captured`]. Existing databases have it, so it must not change.
pub(crate) const OWN_MARK: &str = "Levada adds the tables that it captures to this publication.";

/// The settings of an existing publication.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct PublicationState {
    /// Whether it is `FOR ALL TABLES`, which includes future tables.
    pub all_tables: bool,
    /// Whether changes of partitions are published as those of their root table (`publish_via_partition_root`).
    pub via_root: bool,
    /// Whether the mode is [`PublicationMode::Captured`], a source has created it in that mode, and this one can alter it.
    pub is_own: bool,
    /// Whether an administrator has restricted it, as far as the catalog shows.
    pub is_restricted: bool,
}

/// The publication of a configuration.
#[derive(Clone, Debug)]
pub(crate) struct Publication {
    name: String,
    mode: PublicationMode,
    via_root: bool,
    stored: bool,
    by_root: bool,
    number: Option<u32>,
}

impl Publication {
    pub(crate) fn new(config: &StreamingConfig) -> Self {
        Self {
            name: config.publication_name.clone(),
            mode: config.publication_mode,
            via_root: config.via_partition_root,
            stored: false,
            by_root: false,
            number: None,
        }
    }

    /// Its name.
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Its OID, once [`Self::inspect`] has run. A recreated publication has a new OID.
    pub(crate) fn number(&self) -> Option<u32> {
        self.number
    }

    /// Whether the publication does not exist yet, or replaces a dropped publication with the OID `before`.
    pub(crate) async fn is_new(&self, sql: &Sql, before: Option<u32>) -> Result<bool> {
        // If the publication with the old OID still exists, the configuration was just changed to name another one.
        let query = format!(
            "SELECT oid = {0}, EXISTS (SELECT FROM pg_publication WHERE oid = {0}) FROM pg_publication WHERE pubname = {1}",
            before.unwrap_or(0),
            literal(&self.name)
        );
        let Some(row) = sql.row("publications can't be listed", &query).await? else { return Ok(true) };
        Ok(before.is_some() && text(&row, 0)? != "t" && text(&row, 1)? != "t")
    }

    /// Whether stored generated columns are in its stream.
    pub(crate) fn shows_stored(&self) -> bool {
        self.stored
    }

    /// Whether changes of partitions are published as those of their root table. Valid after [`Self::inspect`].
    pub(crate) fn is_by_root(&self) -> bool {
        self.by_root
    }

    /// Queries its settings; `None` if it does not exist.
    pub(crate) async fn state(&self, sql: &Sql, version: u32) -> Result<Option<PublicationState>> {
        let via_root = if version >= 130_000 { "pubviaroot" } else { "false" };
        let query = format!(
            "SELECT puballtables, {via_root}, starts_with(obj_description(oid, 'pg_publication'), {}) \
             AND pg_has_role(pubowner, 'USAGE') AND NOT pg_is_in_recovery(), {} FROM pg_publication p WHERE pubname = {}",
            literal(OWN_MARK),
            is_restricted(),
            literal(&self.name)
        );
        let Some(row) = sql.row("publications can't be listed", &query).await? else { return Ok(None) };

        Ok(Some(PublicationState {
            all_tables: text(&row, 0)? == "t",
            via_root: text(&row, 1)? == "t",
            is_own: self.mode == PublicationMode::Captured && optional(&row, 2) == Some("t"),
            is_restricted: text(&row, 3)? == "t",
        }))
    }

    /// Whether it exists, and lacks the option `publish_generated_columns` although the server has it.
    pub(crate) async fn omits_stored(&self, sql: &Sql, version: u32) -> Result<bool> {
        let query =
            format!("SELECT 1 FROM pg_publication WHERE pubname = {} AND pubgencols = 'n'", literal(&self.name));
        Ok(version >= 180_000 && sql.row("the publication can't be inspected", &query).await?.is_some())
    }

    /// Whether it exists, and the role may alter it.
    pub(crate) async fn is_alterable(&self, sql: &Sql) -> Result<bool> {
        let query = format!(
            "SELECT 1 FROM pg_publication WHERE pubname = {} AND pg_has_role(pubowner, 'USAGE')",
            literal(&self.name)
        );
        Ok(sql.row("the publication's owner can't be read", &query).await?.is_some())
    }

    /// Whether changes of partitions are published as those of their root table. The setting of an existing publication
    /// overrides `publish.via.partition.root`, unless the connector alters the publication at startup.
    pub(crate) fn shows_roots(&self, version: u32, state: Option<PublicationState>) -> bool {
        state.map_or(self.via_root && version >= 130_000, |state| state.via_root || self.turns_to_roots(version, state))
    }

    /// Whether the source enables `publish_via_partition_root`. That would override the restrictions of partitions.
    pub(crate) fn turns_to_roots(&self, version: u32, state: PublicationState) -> bool {
        let may = self.mode == PublicationMode::Filtered && !state.all_tables && !state.is_restricted;
        self.via_root && may && !state.via_root && version >= 130_000
    }

    /// The OID and name of every table that could be captured, named as in the stream.
    pub(crate) async fn candidates(&self, sql: &Sql, version: u32) -> Result<Vec<(u32, TableId)>> {
        let state = self.state(sql, version).await?;
        // A partition may be published without its parent table.
        let alone = state.filter(|state| state.via_root).map(|_| shown(&self.name, version));
        list_tables(sql, self.shows_roots(version, state), alone.as_deref()).await
    }

    /// Records its settings, if it exists.
    pub(crate) async fn inspect(&mut self, sql: &Sql, version: u32) -> Result<()> {
        let stored = if version >= 180_000 { "pubgencols = 's'" } else { "false" };
        let query = format!("SELECT oid, {stored} FROM pg_publication WHERE pubname = {}", literal(&self.name));
        let row = sql.row("the publication can't be inspected", &query).await?;
        self.number = row.as_ref().map(|row| number(row, 0)).transpose()?;
        self.stored = row.as_ref().map(|row| text(row, 1)).transpose()? == Some("t");
        self.by_root = self.state(sql, version).await?.is_some_and(|state| state.via_root);
        Ok(())
    }

    /// Records the row filter and column list of each table, so that a snapshot reads no more than the stream sends. As
    /// in the stream, they do not apply to a table whose whole schema is also published.
    pub(crate) async fn restrict(
        &self,
        sql: &Sql,
        version: u32,
        oids: &[u32],
        tables: impl Future<Output = Result<Vec<TableInfo>>>,
    ) -> Result<Vec<TableInfo>> {
        let (mut tables, mut parts, withheld) = tokio::try_join!(biased; tables, self.published_parts(sql, version, oids), self.withheld(sql, version, oids))?;

        for table in &mut tables {
            table.published = parts.remove(&table.oid).unwrap_or_default();
            table.published.omits_children = withheld.is_some();

            // A table can leave the publication during its read, and takes its row filter with it.
            if withheld.as_ref().is_some_and(|withheld| withheld.contains(&table.oid)) {
                table.published.rows = Some("false".to_owned());
            }
        }
        Ok(tables)
    }

    /// If it is restricted, those of these tables that are outside it. None of their rows may be read.
    pub(crate) async fn withheld(&self, sql: &Sql, version: u32, oids: &[u32]) -> Result<Option<BTreeSet<u32>>> {
        if version < 150_000 || oids.is_empty() {
            return Ok(None);
        }

        // Each part of a read asks this, so it must not list all tables as `shown` does.
        let query = format!(
            "SET LOCAL jit = off; SELECT asked FROM pg_publication p LEFT JOIN LATERAL (SELECT asked \
             FROM unnest(ARRAY{oids:?}::oid[]) asked, \
             LATERAL (SELECT asked || ARRAY(SELECT relid::oid FROM pg_partition_ancestors(asked))) up (lineage) \
             WHERE NOT coalesce((SELECT bool_and(NOT prexcept) FROM {ENTRIES} e WHERE prpubid = p.oid AND prrelid = ANY (lineage)), \
             puballtables OR EXISTS (SELECT FROM pg_class c JOIN pg_publication_namespace ON pnnspid = c.relnamespace \
             WHERE c.oid = ANY (lineage) AND pnpubid = p.oid)) OFFSET 0) outside ON true WHERE pubname = {} AND {}",
            literal(&self.name),
            is_restricted()
        );
        let rows = sql.rows("the publication's tables can't be listed", &query).await?;
        if rows.is_empty() {
            return Ok(None);
        }

        let outside = rows.iter().filter(|row| optional(row, 0).is_some());
        outside.map(|row| number(row, 0)).collect::<Result<_>>().map(Some)
    }

    async fn published_parts(&self, sql: &Sql, version: u32, oids: &[u32]) -> Result<BTreeMap<u32, PublishedPart>> {
        if version < 150_000 || oids.is_empty() {
            return Ok(BTreeMap::new());
        }
        let oids: Vec<_> = oids.iter().map(u32::to_string).collect();
        let query = format!(
            "SELECT r.prrelid, pg_get_expr(r.prqual, r.prrelid), (SELECT json_agg(a.attname) FROM pg_attribute a \
             WHERE a.attrelid = r.prrelid AND a.attnum = ANY (r.prattrs)) \
             FROM pg_publication p JOIN pg_publication_rel r ON r.prpubid = p.oid JOIN pg_class c ON c.oid = r.prrelid \
             WHERE p.pubname = {} AND r.prrelid = ANY ('{{{}}}'::oid[]) AND (r.prqual IS NOT NULL OR r.prattrs IS NOT NULL) \
             AND NOT EXISTS (SELECT FROM pg_publication_namespace s WHERE s.pnpubid = p.oid AND s.pnnspid = c.relnamespace)",
            literal(&self.name),
            oids.join(",")
        );
        let mut parts = BTreeMap::<u32, _>::new();
        for row in sql.rows("the publication's row filters can't be read", &query).await? {
            let columns = optional(&row, 2).map(|names| texts(Some(names)));
            let rows = optional(&row, 1).map(str::to_owned);
            parts.insert(number(&row, 0)?, PublishedPart { rows, columns, omits_children: false });
        }
        Ok(parts)
    }

    /// Runs statements that alter it, without waiting long for a table that is locked.
    pub(crate) async fn alter(&self, sql: &Sql, statement: &str) -> Result<()> {
        sql.alter(&format!("publication {} can't be altered", self.name), Lock::ShareUpdateExclusive, statement).await
    }

    /// The operations that it does not publish, each with its letter in `skipped.operations`.
    pub(crate) async fn omitted_operations(&self, sql: &Sql) -> Result<Vec<(&'static str, &'static str)>> {
        let query = format!(
            "SELECT pubinsert, pubupdate, pubdelete, pubtruncate FROM pg_publication WHERE pubname = {}",
            literal(&self.name)
        );
        let Some(row) = sql.row("the publication can't be inspected", &query).await? else { return Ok(Vec::new()) };
        let all = [("INSERT", "c"), ("UPDATE", "u"), ("DELETE", "d"), ("TRUNCATE", "t")].into_iter().enumerate();
        Ok(all.filter(|(at, _)| optional(&row, *at) == Some("f")).map(|(_, operation)| operation).collect())
    }

    /// The tables that it publishes.
    pub(crate) async fn tables(&self, sql: &Sql, version: u32) -> Result<Vec<TableId>> {
        let shown = shown(&self.name, version);
        let query = format!("SELECT schemaname, tablename FROM ({shown}) shown ORDER BY 1, 2");
        let rows = sql.rows("the publication's tables can't be listed", &query).await?;
        rows.iter()
            .map(|row| Ok(TableId { schema: text(row, 0)?.to_owned(), name: text(row, 1)?.to_owned() }))
            .collect()
    }
}

/// The row filters of these tables in the publication with the OID `publication`, as SQL. There are none while one of
/// the tables is locked.
pub(crate) async fn row_filters(sql: &Sql, publication: u32, oids: &[u32]) -> Result<BTreeMap<u32, String>> {
    if oids.is_empty() {
        return Ok(BTreeMap::new());
    }

    let query = format!(
        "SET LOCAL lock_timeout = 200; SELECT prrelid, pg_get_expr(prqual, prrelid) FROM pg_publication_rel \
         WHERE prpubid = {publication} AND prrelid = ANY (ARRAY{oids:?}::oid[])"
    );
    let rows = match sql.rows("the publication's row filters can't be read", &query).await {
        Err(Error::Server { .. }) => Vec::new(),
        rows => rows?,
    };

    let mut filters = BTreeMap::new();
    for row in &rows {
        let oid = number(row, 0)?;
        filters.extend(optional(row, 1).map(|filter| (oid, filter.to_owned())));
    }
    Ok(filters)
}

/// A query for the tables of publication `name`: `oid`, `schemaname`, `tablename`. Since PostgreSQL 16, the view
/// `pg_publication_tables` blocks on locked tables, so this reimplements its function
/// (`src/backend/catalog/pg_publication.c`).
pub(crate) fn shown(name: &str, version: u32) -> String {
    let name = literal(name);
    if version < 150_000 {
        return format!(
            "SELECT c.oid, p.schemaname, p.tablename FROM pg_publication_tables p \
             JOIN pg_namespace n ON n.nspname = p.schemaname \
             JOIN pg_class c ON c.relnamespace = n.oid AND c.relname = p.tablename WHERE p.pubname = {name}"
        );
    }

    // The server hashes the result of `NOT IN`. Within `CASE`, it would run a `NOT EXISTS` again for each table.
    format!(
        "WITH RECURSIVE own AS (SELECT oid, puballtables, pubviaroot FROM pg_publication WHERE pubname = {name}), \
         entries AS (SELECT prrelid, prexcept FROM own JOIN {ENTRIES} e ON prpubid = own.oid), \
         listed AS (SELECT prrelid AS oid FROM entries WHERE NOT prexcept \
         UNION SELECT c.oid FROM own JOIN pg_publication_namespace s ON s.pnpubid = own.oid \
         JOIN pg_class c ON c.relnamespace = s.pnnspid WHERE c.relkind IN ('r', 'p') AND c.relpersistence = 'p' \
         UNION SELECT c.oid FROM own JOIN pg_class c ON own.puballtables AND c.relkind IN ('r', 'p') \
         AND c.relpersistence = 'p' AND c.oid >= 16384 AND CASE WHEN c.relispartition THEN pg_partition_root(c.oid)::oid \
         ELSE c.oid END NOT IN (SELECT prrelid FROM entries WHERE prexcept)), \
         below (root, oid) AS (SELECT oid, oid FROM listed UNION SELECT b.root, i.inhrelid FROM below b \
         JOIN pg_class c ON c.oid = b.oid AND c.relkind = 'p' JOIN pg_inherits i ON i.inhparent = b.oid) \
         SELECT DISTINCT c.oid, n.nspname AS schemaname, c.relname AS tablename FROM own CROSS JOIN below b \
         JOIN pg_class c ON c.oid = b.oid JOIN pg_namespace n ON n.oid = c.relnamespace \
         WHERE CASE WHEN own.pubviaroot THEN b.oid NOT IN (SELECT oid FROM below WHERE root <> oid) \
         AND b.root = b.oid WHEN own.puballtables THEN c.relkind = 'r' ELSE c.relkind <> 'p' END"
    )
}
