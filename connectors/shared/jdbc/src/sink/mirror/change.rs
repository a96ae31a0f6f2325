//! Runs the follower's steps on a topic's tables, and keeps their stored state true. The caller holds the transaction or lock.

mod resync;

use super::{
    column_type::Candidates,
    ddl::{self, Actual, Alteration, Definition, OtherKey, Plan, Rules, Step, Tracked, Wanted},
    driver::Mirroring,
    exclusions,
    indexes::{self, StoredIndexes},
    position::Positions,
    size::BulkWork,
    state::{Pending, State, Store, quoted},
};
use crate::{
    Backend,
    kinds::COLUMNS_KEPT,
    sink::{
        columns::{Mismatch, no_table},
        database::{DriverResult, SinkError},
        encode::structs::POINT,
        field_selection::FieldSelection,
        naming::TableName,
        plan::TableDescription,
        route::{MINOR_UNITS, Route, Translation, table_of},
    },
};
use levada_connector_api::{Diagnostic, DiagnosticKind, Remedy, SinkRecord};
use levada_table_format::records::{Constants, Description, DistinctRows, counterpart, indexes::IndexList};
use levada_table_sync::{
    resync_remedy,
    target::follower::{self, Adoption, Discrepancies, Follower, Side, TableError, TargetCopy},
};

/// PostgreSQL's own type for points.
const PLAIN_POINT: &str = "point";

/// Makes a table leave the open cut, so that it is then altered on its own.
pub(super) fn reject_in_cut<D: Mirroring>(is_in_cut: bool) -> DriverResult<(), D> {
    if is_in_cut { Err(D::Error::stop(TableError::table("the table has to be altered"))) } else { Ok(()) }
}

/// One change of a topic's tables.
pub(super) struct Change<'a, D: Mirroring> {
    pub database: &'a D,
    pub connection: &'a mut D::Connection,
    pub store: &'a Store,
    pub topic: &'a str,
    /// The qualified name of the source's table, if the records have one.
    pub source_table: String,
    /// The offset of the first record.
    pub offset: i64,
    pub state: State,
    /// Whether a cut's transaction is open. DDL would commit it in MySQL.
    pub is_in_cut: bool,
    /// Whether the connection serves only this topic, and has no time limit.
    pub is_dedicated: bool,
    /// Set if the records cannot be written completely.
    pub gap: Option<Diagnostic>,
    /// Set if the table keeps columns that the source has lost, or has triggers that fire.
    pub notice: Option<Diagnostic>,
    /// Whether it has only added enum labels or partitions, which must be committed before the step is run again.
    pub has_new_objects: bool,
    /// Whether a new table gets its primary key only after its first rows.
    pub defers_key: bool,
    /// The values that the existing rows get in new columns.
    pub constants: Constants,
}

impl<D: Mirroring> Change<'_, D> {
    /// Reads the state, and completes it if a crash has interrupted a change.
    pub(super) async fn load(&mut self, topic_id: Option<String>) -> DriverResult<(), D> {
        let stored = self.store.read::<D>(self.connection, Some(self.topic)).await?.pop();
        self.state = stored.map(|(_, state)| state).unwrap_or_default();
        if let Some(Pending { side, columns, tracked }) = self.state.pending.take() {
            if self.column_names(&table_of(&tracked.description)).await? == columns {
                *self.state.side(side) = Some(tracked);
            }
            self.save().await?;
        }
        if self.state.topic_id.as_ref().zip(topic_id.as_ref()).is_some_and(|(stored, current)| stored != current) {
            self.state.target.iter_mut().for_each(|tracked| tracked.description.version = 0);
            self.state.discrepancies = Discrepancies::default();
        }
        self.state.topic_id = topic_id.or(self.state.topic_id.take());
        if !self.source_table.is_empty() {
            self.state.source_table = Some(self.source_table.clone());
        }
        Ok(())
    }

    /// Carries out the follower's resets, and returns the step that the run then needs.
    pub(super) async fn next_step(&mut self, run: &[SinkRecord]) -> DriverResult<follower::Step, D> {
        if self.state.needs_key_for(run) {
            Box::pin(self.build_key()).await?;
        }
        self.defers_key =
            run.first().is_some_and(DistinctRows::begin_at) && self.database.may_defer_key(self.connection).await?;
        if let Some(list) = run.first().and_then(|first| IndexList::of(&first.headers)) {
            Box::pin(self.store_indexes(list)).await?;
        }
        loop {
            let step = Follower::of(&self.state).step(run);
            if self.state.loads_directly && step == follower::Step::Write(Side::Target) {
                // These tombstones are for the rows from before the resynchronization, and there were none.
                return Ok(follower::Step::Skip);
            }
            let follower::Step::Reset { discrepancies, consumes } = step else { return Ok(step) };
            self.state.discrepancies = discrepancies;
            self.discard_resync().await?;
            if consumes {
                return Ok(follower::Step::Skip);
            }
        }
    }

    /// Returns the route of the records, or `None` if they are not written.
    pub(super) async fn run(
        &mut self,
        step: &follower::Step,
        translation: Translation,
    ) -> DriverResult<Option<Route>, D> {
        if self.state.is_released {
            self.reclaim(&translation.description).await?;
        }
        let mut wanted = Box::pin(self.wanted(step, &translation)).await?;
        Box::pin(self.follow_objects(&translation.description, &wanted)).await?;
        if self.has_new_objects {
            return Ok(None);
        }
        let side = match *step {
            follower::Step::Skip | follower::Step::Reset { .. } => return Ok(None),
            follower::Step::Alter => Side::Target,
            follower::Step::Write(side) => self.state.written_side(side),
            follower::Step::Begin => {
                self.state.resync_offset = self.offset;
                self.discard_resync().await?;
                if Box::pin(self.can_load_directly(&wanted)).await? {
                    return self.begin_direct_load(&wanted).await.map(|()| None);
                }
                Side::Staging
            }
            follower::Step::End(end) if self.state.loads_directly => {
                return Box::pin(self.end_direct_load(&wanted, end)).await.map(|()| None);
            }
            follower::Step::End(end) => return self.end(&wanted, end).await.map(|()| None),
        };
        if side == Side::Staging {
            wanted = self.staged(&wanted);
        }
        let plan = match self.follow(side, &wanted, false).await? {
            Ok(plan) => plan,
            Err(OtherKey::Unannounced) if *step != follower::Step::Alter => {
                let table = table_of(&wanted.description);
                let text =
                    format!("the source's key has changed, but its rows were not resynchronized into table {table}");
                return Err(D::Error::stop(TableError::record(text)));
            }
            Err(_) => return Ok(None),
        };
        let table = table_of(&plan.result.description);
        if *step == follower::Step::Write(Side::Target) && self.state.may_have_rows {
            let sql = self.own_rows(&table).await?;
            if self.has_rows(&table).await? {
                let text =
                    format!("table {table} has rows and the source has no key, so the snapshot would duplicate them");
                let empty = Remedy::sql("Run in the target", format!("DELETE FROM {sql};"));
                return Err(D::Error::stop(TableError::table(text).with_remedy(empty)));
            }
            self.state.may_have_rows = false;
            self.save().await?;
        }
        if !matches!(step, follower::Step::Write(_)) {
            return Ok(None);
        }
        let column = |own: &str| plan.mapping.iter().find(|(name, _)| name == own).map(|(_, target)| target.clone());
        let mut route = translation.route(table, column);
        route.appends = self.state.lacks_key;
        Ok(Some(route))
    }

    /// Builds the deferred primary key, unless a user has added one or dropped the table.
    async fn build_key(&mut self) -> DriverResult<(), D> {
        reject_in_cut::<D>(self.is_in_cut)?;
        if let Some((name, key)) = self.state.description().map(|stored| (table_of(stored), ddl::key_names(stored)))
            && let Some(table) = self.database.load_table(self.connection, &name).await?
            && D::inspect(self.connection, &table).await?.key.is_empty()
        {
            self.check_small(BulkWork::Rewrite, &name).await?;
            if self.state.is_released {
                // The rows may no longer be the sink's own, so none are merged.
                self.check_free(&name).await?;
                D::alter(self.connection, &table, &Alteration::AddKey(key)).await?;
            } else {
                D::build_key(self.connection, &table, key).await?;
            }
        }
        self.state.lacks_key = false;
        self.save().await
    }

    async fn store_indexes(&mut self, list: IndexList) -> DriverResult<(), D> {
        if let Some(old) = self.state.index_goal() {
            let (table, prefix) = (table_of(&old.description), indexes::name_prefix(&self.store.connector, self.topic));
            indexes::drop_removed::<D>(self.connection, &table, &prefix, &old.stored.list, &list).await?;
        }
        // Without evolution, the sink runs no DDL on its tables.
        self.state.indexes = self.database.settings().evolve.then_some(StoredIndexes { offset: self.offset, list });
        self.save().await
    }

    async fn save(&mut self) -> DriverResult<(), D> {
        let target = self
            .state
            .target
            .as_ref()
            .filter(|_| !self.state.is_released)
            .map(|tracked| table_of(&tracked.description));
        self.store.write::<D>(self.connection, self.topic, target.as_ref(), &self.state).await
    }

    /// Takes up the table again after a reset of the offsets, unless it is gone or the topic now carries another table.
    async fn reclaim(&mut self, new: &Description) -> DriverResult<(), D> {
        let stored = self
            .state
            .target
            .take()
            .filter(|Tracked { description: old, .. }| old.id == new.id || old.version >= new.version);
        if let Some(tracked) = stored {
            let name = table_of(&tracked.description);
            if self.database.load_table(self.connection, &name).await?.is_some() {
                self.check_free(&name).await?;
                self.state.may_have_rows = tracked.description.key.is_empty();
                self.state.target = Some(tracked);
            }
        }
        self.state.is_released = false;
        self.save().await
    }

    fn resync(&self, instruction: &str) -> Remedy {
        resync_remedy(instruction, None, &self.source_table, None)
    }

    fn backend(&self) -> Backend {
        D::backend(self.connection)
    }

    async fn wanted(&mut self, step: &follower::Step, translation: &Translation) -> DriverResult<Wanted, D> {
        let fields = &translation.fields;
        let defined = self.database.define_columns(self.connection, &Vec::from_iter(fields), fields).await?;
        let mut columns: Vec<_> = (fields.iter().zip(&defined))
            .map(|(field, column)| Definition {
                name: field.name.clone(),
                sql_type: D::declared(column).to_owned(),
                not_null: field.key || !field.schema.optional,
                initial: None,
            })
            .collect();
        for (field, column) in fields.iter().zip(&mut columns) {
            if let Some(kept) = self.kept_type(&translation.description, field).await? {
                column.sql_type = kept;
            }
        }
        let (source, mut choices) = (&translation.description, Vec::new());
        let is_declared = source.family.is_some();
        if is_declared && self.database.settings().native {
            choices = self.database.choose_types(self.connection, source).await?;
        }
        let is_staged =
            matches!(step, follower::Step::Write(Side::Staging) | follower::Step::End(_)) && !self.state.loads_directly;
        let stored = self.state.staging.as_ref().filter(|_| is_staged).or(self.state.target.as_ref());
        let mut description = Description { partitions: Vec::new(), ..source.clone() };
        for (index, described) in description.columns.iter_mut().enumerate() {
            let Some(column) = columns.iter_mut().find(|column| column.name == described.name) else { continue };
            let candidates = Candidates {
                generic: &column.sql_type,
                chosen: choices.get(index).and_then(|choice| choice.sql_type.as_deref()),
                configured: translation.overrides.get(&described.number).map(String::as_str),
                is_declared,
            };
            let old = stored.and_then(|stored| counterpart(&stored.description, source, described));
            candidates.apply(described, old, *step == follower::Step::Begin);
            column.sql_type.clone_from(&described.sql_type);
            if self.database.settings().fills_constants() {
                column.initial = self.constants.0.get(&described.number).cloned();
            }
        }
        for (index, column) in columns.iter().enumerate() {
            let is_same = |other: &&Definition| ddl::is_same_column(self.backend(), &other.name, &column.name);
            if let Some(other) = columns[..index].iter().find(is_same) {
                let text = format!(
                    "the source's columns {} and {} would be one column in the target; rename or exclude one",
                    other.name, column.name
                );
                return Err(D::Error::stop(TableError::record(text)));
            }
        }
        Ok(Wanted { description, columns })
    }

    /// Creates the enum types, labels and partitions that the rows of `source` need.
    async fn follow_objects(&mut self, source: &Description, wanted: &Wanted) -> DriverResult<(), D> {
        if !self.database.settings().evolve {
            return Ok(());
        }
        let new = &wanted.description;
        let stored = self.state.description().unwrap_or(new);
        let (name, mut actual) = (table_of(stored), Actual::default());
        let enums: Vec<_> = new.columns.iter().filter(|column| column.labels().is_some()).collect();
        if !enums.is_empty()
            && let Some(table) = self.database.load_table(self.connection, &name).await?
        {
            actual = D::inspect(self.connection, &table).await?;
        }
        for column in enums {
            // A table that the user has created may have an enum type of another name.
            let old = counterpart(stored, new, column).filter(|old| old.sql_type == column.sql_type);
            let own = old.and_then(|old| actual.columns.iter().find(|it| it.name == old.name)?.cast.as_ref());
            for sql_type in own.into_iter().chain([&column.sql_type]) {
                self.has_new_objects |= D::follow_labels(self.connection, sql_type, column).await?;
            }
        }
        if !self.has_new_objects && !source.partitions.is_empty() {
            self.has_new_objects = D::follow_partitions(self.connection, &name, &source.partitions).await?;
        }
        Ok(())
    }

    /// The type of an existing column in PostgreSQL that its staging column must have too. A point keeps PostgreSQL's own type
    /// although PostGIS has a better one, because its readers depend on it. A cast from `money` would assume two decimal places.
    async fn kept_type(&mut self, new: &Description, field: &FieldSelection) -> DriverResult<Option<String>, D> {
        let is_money = field.schema.parameters.contains_key(MINOR_UNITS);
        if self.backend() != Backend::Postgres || !(is_money || field.schema.name.as_deref() == Some(POINT)) {
            return Ok(None);
        }
        let stored = self.state.target.as_ref().map_or(new, |tracked| &tracked.description);
        let described = new.columns.iter().find(|column| column.name == field.name);
        let name = described.and_then(|column| counterpart(stored, new, column)).map_or(&field.name, |old| &old.name);
        let Some(table) = self.database.load_table(self.connection, &table_of(stored)).await? else { return Ok(None) };
        let columns = D::inspect(self.connection, &table).await?.columns;
        let own = columns.into_iter().find(|column| column.name == *name).and_then(|column| column.cast);
        Ok(own.filter(|own| is_money || own == PLAIN_POINT))
    }

    /// Brings one table to `wanted`.
    async fn follow(&mut self, side: Side, wanted: &Wanted, refills: bool) -> DriverResult<Result<Plan, OtherKey>, D> {
        let (settings, name) = (self.database.settings(), table_of(&wanted.description));
        let before = self.state.clone();
        let mut stored = self.state.side(side).clone();
        let current = stored.as_ref().map_or_else(|| name.clone(), |tracked| table_of(&tracked.description));
        let mut table = self.database.load_table(self.connection, &current).await?;
        if side == Side::Target && (stored.is_none() || table.is_none()) {
            self.check_free(&name).await?;
        }
        // A rename has run before a crash, or by hand.
        if let Some(tracked) = stored.as_mut().filter(|_| table.is_none() && current != name) {
            table = self.database.load_table(self.connection, &name).await?;
            tracked.description.schema.clone_from(&wanted.description.schema);
            tracked.description.name.clone_from(&wanted.description.name);
        }
        let drops =
            side == Side::Staging || settings.evolve && settings.mirror.is_some_and(|mirror| mirror.drops_columns);
        let rules = Rules { backend: self.backend(), drops, refills };
        let plan = match table {
            Some(table) => {
                if side == Side::Target && stored.is_none() {
                    self.check_detached(&table).await?;
                    self.check_adoptable(&name).await?;
                }
                let actual = D::inspect(self.connection, &table).await?;
                self.notice = self.notice.take().or_else(|| actual.notice.clone());
                if settings.evolve && self.backend() == Backend::Postgres {
                    for column in ddl::only_generated_in_target(stored.as_ref(), &actual, &wanted.description) {
                        Box::pin(self.stop_generating(table.names().table, &column)).await?;
                    }
                }

                self.state.may_have_rows |=
                    side == Side::Target && stored.is_none() && wanted.description.key.is_empty();
                match ddl::follow(stored.as_ref(), &actual, wanted, rules) {
                    Ok(plan) => plan,
                    other => return Ok(other),
                }
            }
            // A topic that is read from its start builds the table again.
            None if stored.is_some() && !refills && self.offset > 0 => {
                let forget = self.store.forget_own_sql::<D>(self.connection, self.topic);
                let error = TableError::table(format!("table {current} is gone"))
                    .with_remedy(Remedy::sql("Restore it, or run in the target", forget))
                    .with_remedy(self.resync("and then run").into_next_step());
                return Err(D::Error::stop(error));
            }
            None if side == Side::Target && !settings.create => {
                return Err(D::Error::setup(settings.keys.create, no_table(settings, &name)));
            }
            None => ddl::create(wanted, rules),
        };
        let mut current = stored.map_or(name, |tracked| table_of(&tracked.description));
        if plan.changes_existing_table() {
            self.check_small(BulkWork::Rewrite, &current).await?;
        }
        if side == Side::Target
            && plan.steps.iter().any(|(step, _)| matches!(step, Step::Alter(Alteration::Retype { .. })))
        {
            Box::pin(self.await_readers(&current)).await?;
        }
        for (step, after) in &plan.steps {
            Box::pin(self.step(side, &current, step, after, &plan.mapping)).await?;
            current = table_of(&after.description);
        }
        if !plan.unwritten.is_empty() {
            let text = format!(
                "table {current} may lack values of {}, because records from before a change of type were replayed",
                plan.unwritten.join(", ")
            );
            let gap = Diagnostic::degraded(text)
                .with_kind(DiagnosticKind::GAP)
                .with_occurrence(jiff::Timestamp::now().to_string());
            self.gap = Some(gap.with_remedy(self.resync("when the replay has ended, run")));
        }
        if !plan.spared.is_empty() {
            let text = format!(
                "table {current} keeps columns that its source no longer has ({}), because the sink drops none from an \
                 adopted table; drop them unless you need them",
                plan.spared.join(", ")
            );
            self.notice = Some(Diagnostic::note(text).with_kind(COLUMNS_KEPT));
        }
        if side == Side::Target {
            let result = &plan.result.description;
            let report = exclusions::report(self.backend(), result, &ddl::kept_exclusions(result, result));
            self.notice = report.or(self.notice.take());
        }
        *self.state.side(side) = Some(plan.result.clone());
        if self.state != before {
            self.save().await?;
        }
        Ok(Ok(plan))
    }

    /// Fails while a snapshot still has the table in step, and would not see its rows after a change of type (invariant 19).
    async fn await_readers(&mut self, name: &TableName) -> DriverResult<(), D> {
        reject_in_cut::<D>(self.is_in_cut)?;
        let settings = self.database.settings();
        if !settings.evolve || !settings.mirror.is_some_and(|mirror| mirror.has_whole_transactions) {
            return Ok(());
        }
        let departure = Positions::new(settings, &self.store.connector)?.row_of::<D>(self.connection, self.topic);
        D::await_older_snapshots(self.connection, name, &departure).await
    }

    /// Turns a generated column into an ordinary one, which keeps its values.
    async fn stop_generating(&mut self, name: &TableName, column: &str) -> DriverResult<(), D> {
        reject_in_cut::<D>(self.is_in_cut)?;
        tracing::info!(table = %name, column, "the column is no longer generated, as in its source");

        let backend = self.backend();
        let sql = format!("ALTER TABLE {} ALTER {} DROP EXPRESSION", quoted(backend, name), backend.quote(column));
        self.execute(name, &sql).await.map(drop)
    }

    async fn check_free(&mut self, name: &TableName) -> DriverResult<(), D> {
        let key = self.database.settings().keys.table;
        if self.store.is_own(name) {
            return Err(
                Mismatch(format!("the sink uses table {name} itself; exclude it in the source, or set {key}")).into()
            );
        }
        let source_table = self.state.target.is_none().then_some(self.source_table.as_str());
        self.store.check_free::<D>(self.connection, self.topic, source_table, name, key).await
    }

    /// A partition that the source has detached is a table of its own, whose rows must not appear in its former parent's copy.
    async fn check_detached(&mut self, table: &D::Table) -> DriverResult<(), D> {
        let Some((root, detach)) = D::partition_root(self.connection, table).await? else { return Ok(()) };
        let states = self.store.read::<D>(self.connection, None).await?;
        let mut copies = states.iter().filter_map(|(_, state)| state.description().map(table_of));
        if !copies.any(|copy| copy.name == root.name && (copy.schema.is_none() || copy.schema == root.schema)) {
            return Ok(());
        }
        let name = table.names().table;
        let error = TableError::table(format!("table {name} is a partition of {root} only in the target"));
        let sql = format!("{detach} DELETE FROM {};", quoted(self.backend(), name));
        Err(D::Error::stop(error.with_remedy(Remedy::sql("To have it copied as a table, run in the target", sql))))
    }

    async fn check_adoptable(&mut self, name: &TableName) -> DriverResult<(), D> {
        let is_allowed = self.database.settings().mirror.is_some_and(|mirror| mirror.adopts_tables);
        let adoption = Adoption { connector: &self.store.connector, key: "mirror.adopt.tables", is_allowed };
        let Some(objection) = adoption.objection(&format!("table {name}")) else { return Ok(()) };
        if self.has_rows(name).await? { Err(D::Error::stop(objection)) } else { Ok(()) }
    }

    async fn has_rows(&mut self, name: &TableName) -> DriverResult<bool, D> {
        let sql = format!("SELECT 1 FROM {} LIMIT 1", self.own_rows(name).await?);
        Ok(!self.execute(name, &sql).await?.is_empty())
    }

    /// Fails if work on an existing table needs a dedicated connection, and this is not one.
    async fn check_small(&mut self, work: BulkWork, name: &TableName) -> DriverResult<(), D> {
        reject_in_cut::<D>(self.is_in_cut)?;
        if self.is_dedicated { Ok(()) } else { work.check_small::<D>(self.connection, name).await }
    }

    /// Runs one step on the table `name`.
    async fn step(
        &mut self,
        side: Side,
        name: &TableName,
        step: &Step,
        after: &Tracked,
        mapping: &[(String, String)],
    ) -> DriverResult<(), D> {
        reject_in_cut::<D>(self.is_in_cut)?;
        let (backend, settings) = (self.backend(), self.database.settings());
        let is_transactional = ddl::is_transactional(backend);
        if !is_transactional && let Some(columns) = ddl::names_after(step, &self.column_names(name).await?) {
            self.state.pending = Some(Pending { side, columns, tracked: after.clone() });
            self.save().await?;
        }
        match step {
            Step::Create(columns, key) if self.defers_key && side == Side::Target => {
                self.state.lacks_key = !key.is_empty();
                D::create(self.connection, name, columns, &[]).await?;
            }
            Step::Create(columns, key) => D::create(self.connection, name, columns, key).await?,
            Step::Alter(Alteration::Rename(_) | Alteration::Columns { .. })
                if side == Side::Target && !settings.evolve =>
            {
                let columns: Vec<_> = mapping.iter().map(|(_, name)| name.as_str()).collect();
                let (columns, key) = (columns.join(", "), settings.keys.evolve);
                let text = format!(
                    "the source's table has a new name or new columns ({columns}); alter table {name} alike, or remove the key {key}"
                );
                return Err(Mismatch(text).into());
            }
            Step::Alter(_) if side == Side::Target && !settings.evolve => {}
            Step::Alter(alteration) => {
                if side == Side::Target && self.state.indexes.is_some() {
                    let prefix = indexes::name_prefix(&self.store.connector, self.topic);
                    indexes::before_alteration::<D>(self.connection, name, &prefix, alteration).await?;
                }
                self.alter(name, alteration).await?;
            }
            Step::Clear => self.clear(name).await?,
            Step::Refill { key } => self.refill(name, key, mapping).await?,
        }
        (*self.state.side(side), self.state.pending) = (Some(after.clone()), None);
        if is_transactional { Ok(()) } else { self.save().await }
    }

    async fn clear(&mut self, name: &TableName) -> DriverResult<(), D> {
        let rows = self.own_rows(name).await?;
        self.execute(name, &format!("DELETE FROM {rows}")).await.map(drop)
    }

    async fn alter(&mut self, name: &TableName, alteration: &Alteration) -> DriverResult<(), D> {
        let ((table, actual), backend) = (self.inspect(name).await?, self.backend());
        match alteration {
            Alteration::Rename(new) => {
                self.check_free(new).await?;
                let is_itself = backend == Backend::Sqlite && new.name.eq_ignore_ascii_case(&name.name);
                if !is_itself && self.database.load_table(self.connection, new).await?.is_some() {
                    let text = format!(
                        "table {name} cannot follow its source's rename, because table {new} exists; rename or drop that one"
                    );
                    return Err(Mismatch(text).into());
                }
            }
            // A column that a resync has yet to fill stays nullable.
            Alteration::ForbidNull(columns) => {
                let mut filled = Vec::new();
                for column in actual.columns.iter().filter(|column| !column.not_null && columns.contains(&column.name))
                {
                    let (table, quoted) = (quoted(backend, name), backend.quote(&column.name));
                    if self
                        .execute(name, &format!("SELECT 1 FROM {table} WHERE {quoted} IS NULL LIMIT 1"))
                        .await?
                        .is_empty()
                    {
                        filled.push(column.name.clone());
                    }
                }
                if filled.is_empty() {
                    return Ok(());
                }
                return D::alter(self.connection, &table, &Alteration::ForbidNull(filled)).await;
            }
            _ => {}
        }
        tracing::info!(table = %name, ?alteration, "the table follows its source");
        D::alter(self.connection, &table, alteration).await
    }

    async fn inspect(&mut self, name: &TableName) -> DriverResult<(D::Table, Actual), D> {
        let table = self.database.load_table(self.connection, name).await?;
        let table = table.ok_or_else(|| D::Error::table_vanished(name))?;
        let actual = D::inspect(self.connection, &table).await?;
        Ok((table, actual))
    }

    async fn column_names(&mut self, name: &TableName) -> DriverResult<Vec<String>, D> {
        let table = self.database.load_table(self.connection, name).await?;
        Ok(table.iter().flat_map(|table| table.names().names).map(str::to_owned).collect())
    }

    /// A table in SQL, without the tables that inherit from it.
    async fn own_rows(&mut self, name: &TableName) -> DriverResult<String, D> {
        let only = self.database.load_table(self.connection, name).await?.as_ref().map_or("", D::only);
        Ok(format!("{only}{}", quoted(self.backend(), name)))
    }

    async fn execute(&mut self, table: &TableName, sql: &str) -> DriverResult<Vec<Vec<String>>, D> {
        D::query(self.connection, &format!("table {table} cannot follow its source"), sql).await
    }
}
