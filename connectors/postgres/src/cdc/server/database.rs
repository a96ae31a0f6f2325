//! The reader's SQL session, and its queries about tables, types and transactions.

use super::{
    identity_cache::{IdentityCache, Refresh},
    target::Target,
    writers::Writers,
};
use crate::{
    catalog::{self, ExpressionId, Publication, Revision, Revisions, Slot, TableId, TableIdentity, TableInfo},
    cdc::machine::{DatabaseSnapshot, PendingCommits, Planner, ResyncMark},
    config::{GuardrailAction, SourceConfig, identity, server_options, whole_transactions},
    datatype::{depends_on_currency, is_money},
    doctor::too_many,
    error::{Error, Result},
    filter::Filters,
    lsn::Lsn,
    net::{self, Lock, Replication, SourceServer, Sql, application, literal},
    pattern::Patterns,
    pgoutput::{Relation, Transcoder},
    preparation::{Access, Alteration},
    table::Table,
    table_reports::transaction,
};
use levada_connector_api::{ErrorKind, Remedy};
use levada_table_sync::Outline;
use std::{
    collections::{HashMap, HashSet},
    time::Duration,
};
use tokio::time::Instant;

/// The first server version that streams uncommitted transactions in parts.
const PARTS_VERSION: u32 = 140_000;
/// The lock timeout of the heartbeat's query. The stream stalls during the wait.
const HEARTBEAT_LOCK_TIMEOUT: Duration = Duration::from_secs(1);
/// The statement timeout of the heartbeat's query.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(5);

/// The captured database. Its session is mostly idle and may be closed meanwhile, so it reconnects when necessary.
pub(crate) struct Database<'a> {
    /// The configuration.
    pub config: &'a SourceConfig,
    /// The session.
    pub sql: Sql,
    /// The server's version: 150004.
    pub version: u32,
    /// The replication slot.
    pub slot: Slot,
    /// The publication.
    pub publication: Publication,
    /// The transactions that the first reads of a mirror wait for.
    pub writers: Writers,
    /// The OIDs of the mirrored tables whose parts are not opened in one round trip.
    pub(super) opened_stepwise: HashSet<u32>,
    /// What the last part of a load has found instead of an ordinary table, by OID. `None` if it has failed.
    pub(super) unusual_members: HashMap<u32, Option<Target>>,
    /// The tables of a mirror's last scan.
    pub identity_cache: IdentityCache,
    revisions: Revisions,
    /// When a lock last kept the values of a table from being read, by its name.
    pub(super) locked_at: HashMap<String, Instant>,
    /// The SQL that computes each generated column.
    pub(super) expressions: HashMap<ExpressionId, String>,
    /// The server of all sessions.
    pub server: SourceServer,
    /// Converts the stream's text, unless the server does.
    pub transcoder: Option<Transcoder>,
}

impl<'a> Database<'a> {
    /// Connects.
    pub(crate) async fn open(config: &'a SourceConfig) -> Result<Self> {
        let (server, sql) = SourceServer::open(config).await?;
        let version = catalog::server_version(&sql).await?;
        let (slot, publication) = (Slot::new(&config.streaming), Publication::new(&config.streaming));

        Ok(Self {
            config,
            sql,
            version,
            slot,
            publication,
            writers: Writers::default(),
            opened_stepwise: HashSet::new(),
            unusual_members: HashMap::new(),
            identity_cache: IdentityCache::default(),
            revisions: Revisions::default(),
            locked_at: HashMap::new(),
            expressions: HashMap::new(),
            transcoder: None,
            server,
        })
    }

    /// Opens a further SQL session.
    pub(crate) async fn connect(&self) -> Result<Sql> {
        self.server.connect(self.config).await
    }

    /// Opens a replication session in the name of a connector.
    pub(crate) async fn connect_replication(&self, connector: &str) -> Result<Replication> {
        self.server.connect_replication(&application(connector)).await
    }

    /// Creates the slot without a snapshot. With `replace`, an existing slot is dropped first. Returns where its stream
    /// starts.
    pub(crate) async fn create_slot(&self, replication: &mut Replication, replace: bool) -> Result<Lsn> {
        let made = if replace {
            self.slot.recreate(&self.sql, replication, self.version, false).await
        } else {
            self.slot.create(replication, self.version, false).await
        };
        Ok(made?.start)
    }

    /// Has the server stream everything that commits from `from` on.
    pub(crate) async fn open_stream(&self, replication: &mut Replication, from: Lsn) -> Result<()> {
        let params = self.config.streaming.slot_stream_params.as_deref().unwrap_or_default();
        // A server that streams transactions in parts does not spill large ones to its own disk.
        let parts = self.version >= PARTS_VERSION && !whole_transactions(params);
        let mut options = server_options(params, self.version);
        options.push(("proto_version".to_owned(), if parts { "2" } else { "1" }.to_owned()));
        options.push(("publication_names".to_owned(), net::identifier(self.publication.name())));
        if parts {
            options.push(("streaming".to_owned(), "on".to_owned()));
        }
        replication.start(self.slot.name(), from.0, &options).await
    }

    /// Replaces the session.
    pub(crate) async fn reconnect(&mut self) -> Result<()> {
        self.sql = self.connect().await?;
        Ok(())
    }

    /// Replaces the session if it has ended.
    pub(crate) async fn reconnect_if_closed(&mut self) -> Result<()> {
        if self.sql.is_closed() { self.reconnect().await } else { Ok(()) }
    }

    /// The OID and name of every table that the filters select.
    pub(super) async fn selected(&self, filters: &Filters) -> Result<Vec<(u32, TableId)>> {
        let mut tables = self.publication.candidates(&self.sql, self.version).await?;
        tables.retain(|(oid, id)| filters.table_with_id(*oid, &id.schema, &id.name));
        Ok(tables)
    }

    /// The OID and name of every captured table. No table outside a restricted publication is one (invariant 16).
    pub(crate) async fn captured(&self, filters: &Filters) -> Result<Vec<(u32, TableId)>> {
        let mut tables = self.selected(filters).await?;
        let oids: Vec<_> = tables.iter().map(|(oid, _)| *oid).collect();
        let withheld = self.publication.withheld(&self.sql, self.version, &oids).await?.unwrap_or_default();
        tables.retain(|(oid, _)| !withheld.contains(oid));

        let config = &self.config.capture;
        let max = usize::try_from(config.max_tables).unwrap_or(0);
        if max > 0 && tables.len() > max && config.max_tables_action == GuardrailAction::Fail {
            return Err(Error::Setup(too_many(tables.len(), max)));
        }
        Ok(tables)
    }

    /// The catalog's view of an announced table. The planner gets the types that it needs for the table.
    pub(crate) async fn describe(&mut self, relation: &Relation, planner: &mut Planner) -> Result<Option<TableInfo>> {
        match self.describe_once(relation, planner).await {
            Err(error) if is_worth_a_new_session(&error) => {
                self.reconnect().await?;
                self.describe_once(relation, planner).await
            }
            other => other,
        }
    }

    async fn describe_once(&self, relation: &Relation, planner: &mut Planner) -> Result<Option<TableInfo>> {
        let observe_names = || catalog::observe_names(&self.sql, planner.filters(), Some(relation.oid));
        let (mut info, ()) = tokio::try_join!(biased; catalog::table_info(&self.sql, relation.oid), observe_names())?;

        let has_generated = info.iter().flat_map(|info| &info.columns).any(|column| column.generated);
        if has_generated && self.config.reads_generated() {
            // The publication's column list decides whether they are read.
            info = self.published_definitions(&[relation.oid]).await?.pop();
            observe_names().await?;
        }

        let whole = info.as_ref().map(|info| planner.with_generated(relation.clone(), info));
        self.load_types(whole.as_ref().unwrap_or(relation), planner).await?;
        Ok(info)
    }

    /// The tables as the session `sql` sees them, each with the part that is published. Waits for locked tables.
    pub(crate) async fn tables_to_read(&self, sql: &Sql, oids: &[u32]) -> Result<Vec<TableInfo>> {
        // The snapshot's transaction may be older than the publication, so the publication is read in the main session.
        Box::pin(self.publication.restrict(&self.sql, self.version, oids, catalog::table_infos(sql, oids))).await
    }

    /// The same without exact sizes. It waits only for a locked table that has a row filter.
    async fn published_definitions(&self, oids: &[u32]) -> Result<Vec<TableInfo>> {
        let tables = catalog::table_definitions(&self.sql, oids);
        Box::pin(self.publication.restrict(&self.sql, self.version, oids, tables)).await
    }

    /// The plan by which a snapshot reads a table.
    pub(crate) async fn plan(&self, info: &TableInfo, planner: &mut Planner) -> Result<Table> {
        if self.config.preset.is_mirror()
            && let Some(table) = self.identify(&[info.oid], planner).await?.pop()
        {
            return decided(planner.mirrored_query(&planner.see(table).0));
        }
        catalog::observe_names(&self.sql, planner.filters(), Some(info.oid)).await?;
        decided(self.plan_observed(info, planner).await?)
    }

    /// The same outside a mirror, once the filters have the table's names.
    pub(super) async fn plan_observed(&self, info: &TableInfo, planner: &mut Planner) -> Result<Table> {
        let relation = planner.relation_to_read(info);
        self.load_types(&relation, planner).await?;
        Ok(planner.table_to_read(info))
    }

    /// The outlines of those of these tables that still exist and can be read. A scan has given the filters their names.
    pub(crate) async fn outlines(&self, oids: &[u32], planner: &mut Planner) -> Result<Vec<Outline>> {
        let mut outlines = Vec::new();
        for info in self.published_definitions(oids).await? {
            let table = self.plan_observed(&info, planner).await?;
            if !table.is_undecided() {
                outlines.push(planner.outline(&table, Some(&info)));
            }
        }
        Ok(outlines)
    }

    /// The catalog's view and the plan of each of these tables that still exists.
    pub(crate) async fn plan_all(&self, oids: &[u32], planner: &mut Planner) -> Result<Vec<(TableInfo, Table)>> {
        let (infos, mut tables) = (self.published_definitions(oids).await?, Vec::new());
        let identities = if self.config.preset.is_mirror() { self.identify(oids, planner).await? } else { Vec::new() };
        let mut identities: HashMap<_, _> = identities.into_iter().map(|table| (table.oid as u32, table)).collect();
        for info in infos {
            let table = match identities.remove(&info.oid) {
                Some(table) => decided(planner.mirrored_query(&planner.see(table).0))?,
                None => self.plan(&info, planner).await?,
            };
            tables.push((info, table));
        }
        Ok(tables)
    }

    /// Those of these mirrored tables that the session `sql` sees. The filters get their names.
    pub(super) async fn identities(&self, sql: &Sql, oids: &[u32], filters: &Filters) -> Result<Vec<TableIdentity>> {
        let (tables, ()) = tokio::try_join!(
            biased;
            catalog::identities_of(sql, self.version, self.publication.name(), true, oids),
            catalog::observe_names(sql, filters, oids.first().copied().filter(|_| oids.len() == 1)),
        )?;
        Ok(tables)
    }

    /// Those of these mirrored tables that still exist. The planner gets the types of their columns.
    async fn identify(&self, oids: &[u32], planner: &mut Planner) -> Result<Vec<TableIdentity>> {
        let tables = Box::pin(self.identities(&self.sql, oids, planner.filters())).await?;
        self.load_declared(&tables, planner).await?;
        Ok(tables)
    }

    /// The catalog's revision.
    pub(crate) async fn revision(&self, filters: &Filters) -> Result<Revision> {
        Box::pin(self.revisions.load(&self.sql, self.version, self.config, filters)).await
    }

    /// A mirrored table at some time since the last [`Self::snapshot`], unless it was dropped.
    pub(crate) async fn look_up(&mut self, oid: u32, planner: &mut Planner) -> Result<Option<TableIdentity>> {
        // Masks follow the newest names, which the cache may lack (invariant 16).
        if !planner.filters().redaction.follows_columns() {
            if let Some(refresh) = self.identity_cache.begin_lookup() {
                let revision = self.revision(planner.filters()).await?;
                match refresh {
                    Refresh::Compare => self.identity_cache.compare(&revision),
                    Refresh::Reload(oids) => {
                        let tables = self.identify(&oids, planner).await?;
                        self.identity_cache.replace(revision, tables);
                    }
                }
            }
            if let Some(table) = self.identity_cache.get(oid) {
                return Ok(Some(table.clone()));
            }
        }
        Ok(self.identify(&[oid], planner).await?.pop())
    }

    /// Gives the planner what it needs to describe these mirrored tables.
    pub(crate) async fn load_declared(&self, tables: &[TableIdentity], planner: &mut Planner) -> Result<()> {
        let types = || tables.iter().flat_map(|table| &table.columns).map(|column| column.type_oid);
        self.load_new_types(types(), planner).await?;
        self.load_money_scale(types().collect(), planner).await?;
        planner.note_unversioned(tables);
        Ok(())
    }

    /// Reads the decimal places of `money` once, if one of these types needs them.
    async fn load_money_scale(&self, oids: Vec<u32>, planner: &mut Planner) -> Result<()> {
        if planner.types.money_scale.is_none() && oids.into_iter().any(|oid| is_money(&planner.types, oid)) {
            let session = self.server.connect_with_currency(self.config).await?;
            planner.types.money_scale = Some(catalog::money_scale(&session).await?);
        }
        Ok(())
    }

    /// Loads the types if the planner lacks one of these, and has not looked for it before.
    pub(crate) async fn load_new_types(&self, oids: impl Iterator<Item = u32>, planner: &mut Planner) -> Result<()> {
        let sought = planner.sought_types.len();
        planner.sought_types.extend(oids.filter(|oid| !planner.types.contains(*oid)));
        if planner.sought_types.len() > sought {
            catalog::load_types(&self.sql, &mut planner.types).await?;
        }
        Ok(())
    }

    async fn load_types(&self, relation: &Relation, planner: &mut Planner) -> Result<()> {
        match planner.resync_for(relation) {
            Some(ResyncMark::Types) => catalog::load_types(&self.sql, &mut planner.types).await?,
            Some(ResyncMark::Labels) => catalog::load_labels(&self.sql, &mut planner.types).await?,
            None => {}
        }

        if depends_on_currency(&self.config.types) {
            let oids = relation.columns.iter().map(|column| column.type_oid).collect();
            Box::pin(self.load_money_scale(oids, planner)).await?;
        }
        Ok(())
    }

    /// Which transactions are visible now.
    pub(crate) async fn snapshot(&mut self) -> Result<DatabaseSnapshot> {
        self.identity_cache.snapshot_taken();
        match self.snapshot_after("").await {
            Err(Error::Broken(_)) => {
                self.reconnect().await?;
                self.snapshot_after("").await
            }
            other => other,
        }
    }

    /// Which transactions are visible to a query after the statements `before`.
    pub(super) async fn snapshot_after(&self, before: &str) -> Result<DatabaseSnapshot> {
        let text = snapshot_text(&self.sql, self.version, before).await?;
        DatabaseSnapshot::parse(&text).ok_or_else(|| Error::Protocol(format!("{text:?} as the current snapshot")))
    }

    /// The transactions that have not ended, for a stream that begins now.
    pub(crate) async fn pending_commits(&mut self) -> Result<PendingCommits> {
        let snapshot = self.snapshot().await?;
        let query = "SELECT clock_timestamp(), (SELECT string_agg(backend_xid::text, ',') FROM pg_stat_activity \
                     WHERE datname = current_database())";
        let row = self.sql.row("the server's clock and transactions can't be read", query).await?;
        let field = |index| row.as_ref().and_then(|row| row.get(index));
        let xids: Vec<_> = field(1).unwrap_or_default().split(',').filter_map(|xid| xid.parse().ok()).collect();
        Ok(PendingCommits::new(&snapshot, &xids, field(0).unwrap_or("infinity")))
    }

    /// Counts the transactions that cannot have committed before `since`. That holds for a transaction that is still
    /// idle, and for one whose current statement started later. It also holds for a prepared transaction, if no
    /// prepared transaction is being committed. Those of other databases are never streamed, and count too.
    ///
    /// The server hides the state of other roles' sessions. But without a synchronous standby, nothing keeps a commit that is
    /// in the log invisible, so a transaction that still runs some seconds after `since` counts as well.
    pub(crate) async fn count_uncommitted(&self, xids: &[u32], since: &str) -> Result<usize> {
        let numbers: Vec<_> = xids.iter().map(|xid| format!("'{xid}'")).collect();
        let (numbers, since) = (numbers.join(", "), literal(since));
        let query = format!(
            "SELECT (SELECT count(*) FROM pg_stat_activity WHERE backend_xid::text IN ({numbers}) \
             AND (state LIKE 'idle in transaction%' OR query_start >= {since} OR datname <> current_database() \
             OR (current_setting('synchronous_standby_names') = '' \
             AND clock_timestamp() > greatest({since}, pg_conf_load_time()) + interval '5 s'))) + \
             (SELECT count(*) FROM pg_prepared_xacts WHERE transaction::text IN ({numbers}) AND NOT EXISTS \
             (SELECT FROM pg_stat_activity WHERE query ILIKE 'commit prepared%' OR query = '<insufficient privilege>'))"
        );
        let row = self.sql.row("the running transactions can't be read", &query).await?;
        Ok(row.as_ref().and_then(|row| row.get(0)).and_then(|count| count.parse().ok()).unwrap_or(0))
    }

    /// The transactions whose commit is in the log and waits for a synchronous standby. The server shows those of other roles only
    /// to members of `pg_read_all_stats`. For other roles, each hidden transaction may be one.
    pub(crate) async fn held_commits(&self) -> Result<Vec<u32>> {
        let query = "SELECT backend_xid FROM pg_stat_activity WHERE datname = current_database() AND (wait_event = 'SyncRep' \
                     OR (state IS NULL AND current_setting('synchronous_standby_names') <> ''))";
        let rows = self.sql.rows("the waiting commits can't be read", query).await?;
        Ok(rows.iter().filter_map(|row| row.get(0)?.parse().ok()).collect())
    }

    /// The end of the WAL. The server is made to flush up to there, so that the stream reaches it soon.
    pub(crate) async fn end_of_log(&self) -> Result<Lsn> {
        LogEnd::read(&self.sql).await?.flush(&self.sql).await
    }

    /// The oldest transaction whose rows the slot keeps.
    pub(crate) async fn xmin(&self) -> Result<Option<i64>> {
        let query = format!(
            "SELECT coalesce(catalog_xmin, xmin) FROM pg_replication_slots WHERE slot_name = {}",
            literal(self.slot.name())
        );
        let row = self.sql.row("the slot's xmin can't be read", &query).await?;
        Ok(row.as_ref().and_then(|row| row.get(0)).and_then(|text| text.parse().ok()))
    }

    /// Runs `heartbeat.action.query` with a short timeout, because its table may be locked.
    pub(crate) async fn run_heartbeat_query(&self, query: &str) -> Result<()> {
        let action = "heartbeat.action.query failed";
        let (lock, statement) = (HEARTBEAT_LOCK_TIMEOUT.as_millis(), HEARTBEAT_TIMEOUT.as_millis());
        self.sql
            .execute(
                action,
                &format!("BEGIN; SET LOCAL lock_timeout = {lock}; SET LOCAL statement_timeout = {statement}"),
            )
            .await?;
        self.sql.execute(action, query).await?;
        self.sql.execute(action, "COMMIT").await
    }
}

/// A plan that may be read. Otherwise the table would look empty.
fn decided(table: Table) -> Result<Table> {
    if table.is_undecided() { Err(Error::Undecided(table.id.to_string())) } else { Ok(table) }
}

/// The end of the WAL.
pub(crate) struct LogEnd {
    pub end: Lsn,
    pub is_flushed: bool,
}

impl LogEnd {
    pub(crate) async fn read(sql: &Sql) -> Result<Self> {
        let query = "SELECT CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_insert_lsn() END, \
             CASE WHEN pg_is_in_recovery() THEN true ELSE pg_current_wal_insert_lsn() <= pg_current_wal_flush_lsn() END";
        let row = sql.row("the end of the log can't be read", query).await?;
        let field = |index| row.as_ref().and_then(|row| row.get(index));
        let end = field(0).and_then(|end| end.parse().ok());
        let end = end.ok_or_else(|| Error::Protocol("no response to the query for the end of its WAL".to_owned()))?;
        Ok(Self { end, is_flushed: field(1) == Some("t") })
    }

    /// Returns the position, and makes the server flush up to there. The session `sql` must have no open transaction.
    pub(crate) async fn flush(self, sql: &Sql) -> Result<Lsn> {
        if !self.is_flushed {
            flush_log(sql).await?;
        }
        Ok(self.end)
    }
}

/// Makes the server flush the asynchronous commits. The session `sql` must have no open transaction.
pub(crate) async fn flush_log(sql: &Sql) -> Result<()> {
    // The end of an empty transaction wakes the WAL writer for all of them.
    sql.send("the log can't be written out", "SELECT txid_current()").await
}

/// Whether the same query may work in a new session.
pub(super) fn is_worth_a_new_session(error: &Error) -> bool {
    matches!(error, Error::Broken(_) | Error::Server { .. }) && error.kind() == ErrorKind::Retriable
}

/// The snapshot of a query that follows the statements `before`, as `pg_current_snapshot` shows it.
pub(super) async fn snapshot_text(sql: &Sql, version: u32, before: &str) -> Result<String> {
    let function = if version < 130_000 { "txid_current_snapshot" } else { "pg_current_snapshot" };
    let row = sql.row("the current snapshot can't be read", &format!("{before}SELECT {function}()")).await?;
    Ok(row.as_ref().and_then(|row| row.get(0)).unwrap_or_default().to_owned())
}

/// Sets the replica identities of `replica.identity.autoset.values`, and returns whether any has changed. On a standby, it
/// fails with the statements for the primary.
pub(crate) async fn set_replica_identities(config: &SourceConfig, sql: &Sql, tables: &[&TableId]) -> Result<bool> {
    let mut any = false;
    let mut loaded = None;
    let mut for_primary = Vec::new();
    for entry in config.streaming.replica_identity.as_deref().unwrap_or_default() {
        let (table, identity) =
            identity(entry).map_err(|reason| Error::Setup(format!("replica.identity.autoset.values: {reason}")))?;
        let pattern = Patterns::new(&[table]);
        for id in tables.iter().filter(|id| pattern.matches(&id.to_string())) {
            let action = format!("the replica identity of {id} can't be set");
            let mut query = format!("ALTER TABLE {} REPLICA IDENTITY {identity}", id.quoted());
            let present = format!(
                "SELECT CASE c.relreplident WHEN 'f' THEN 'FULL' WHEN 'd' THEN 'DEFAULT' WHEN 'n' THEN 'NOTHING' ELSE \
                 (SELECT 'USING INDEX \"' || x.relname || '\"' FROM pg_index i JOIN pg_class x ON x.oid = i.indexrelid \
                 WHERE i.indrelid = c.oid AND i.indisreplident) END FROM pg_class c WHERE c.oid = to_regclass({})",
                literal(&id.quoted())
            );
            // The statement locks the table even if it changes nothing.
            if sql.row(&action, &present).await?.is_none_or(|row| row.get(0) == Some(identity.as_str())) {
                continue;
            }

            let access = match &mut loaded {
                Some(access) => access,
                empty => empty.insert(Box::pin(Access::load(sql, config)).await?),
            };
            if access.is_standby {
                for_primary.push(transaction(&format!("{query};")));
                continue;
            }

            if identity == "FULL" {
                query = access.own_sql(&[Alteration::FullIdentity((*id).clone())]);
            }
            sql.alter(&action, Lock::AccessExclusive, &query).await?;
            any = true;
        }
    }

    if for_primary.is_empty() {
        return Ok(any);
    }
    let remedy = Remedy::sql("run on the primary", for_primary.join(" "));
    Err(Error::Setup(format!("replica.identity.autoset.values: a standby cannot set a replica identity; {remedy}")))
}
