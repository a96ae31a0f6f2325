//! Takes the events of one topic with `preset=mirror`: finds or creates its table, and lets it follow the source before
//! each event is buffered.

use super::steps::Planner;
use crate::{
    assignment::{Assignment, Owned, Slot},
    error::Failure,
    event::{Action, Event},
    kinds::NAME_TAKEN,
    mirror::{Layout, Owner, Rules, Shape, Shapes, State, Tracked, guessed_name, table_name},
    offsets,
    row::schema,
    survey::has_rows,
    table::{Services, creation, rename, sink::TableSink},
};
use levada_connector_api::{ConnectorError, Diagnostic, ErrorKind, Remedy, SinkRecord};
use levada_iceberg::{
    Schema,
    catalog::{CatalogError, LoadedTable, TableIdent},
};
use levada_table_sync::target::follower::{
    Adoption, Follower, Step, Stop, TableError, TableErrorKind, Warning, is_ignored,
};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};
use xxhash_rust::xxh3::xxh3_64;

/// The commits that one record may need, including those that conflict.
const MAX_STEPS: usize = 12;
/// How often a table tries to take a name that is not available.
const RENAME_INTERVAL: Duration = Duration::from_secs(if cfg!(test) { 0 } else { 5 });
/// The subject of the note that only a listing of the catalog could find an idle table.
const UNLISTED: &str = "unlisted";

/// Takes the events of one topic, whose table can change its name.
pub(crate) struct MirrorWriter {
    pub table: TableSink<Tracked>,
    /// Set while the table cannot take a record.
    pub stop: Option<Box<Stop>>,
    owner: Owner,
    shapes: Shapes,
    /// The shape that the table's mapper is set up for, with the generation of the table's state.
    bound: Option<(Arc<Shape>, u64)>,
    /// The generation for which the table's name was last checked.
    named: Option<u64>,
    /// When [`Self::resume`] should be called, also without a record.
    pub due_at: Option<Instant>,
    /// Whether the consumer group has read from the topic before.
    has_begun: bool,
    /// Whether this task or an earlier one may have written a table for the topic.
    may_have_table: bool,
}

impl MirrorWriter {
    /// Its table has no name yet.
    pub(crate) fn new(owned: &Owned, services: &Services) -> Self {
        let (connector, topic) = (services.context.connector().to_owned(), owned.partition.topic.to_string());
        let has_begun = owned.start > Some(0);
        Self {
            table: TableSink::new(TableIdent { namespace: Vec::new(), name: String::new() }, services),
            stop: None,
            owner: Owner {
                connector,
                topic,
                topic_id: owned.topic_id.clone(),
                mirror_id: services.settings.keys.mirror_id.clone(),
            },
            shapes: Shapes::default(),
            bound: None,
            named: None,
            due_at: has_begun.then(Instant::now),
            has_begun,
            may_have_table: has_begun,
        }
    }

    pub(crate) fn name(&self) -> String {
        if self.table.ident.name.is_empty() {
            format!("of topic {}", self.owner.topic)
        } else {
            self.table.ident.to_string()
        }
    }

    fn tracked(&self) -> Option<&Tracked> {
        Some(&self.table.target.as_ref()?.link)
    }

    /// Notes that the table cannot take a record, which a later resynchronization may supersede.
    pub(crate) fn block(&mut self, record: &SinkRecord, error: &ConnectorError) {
        let kind = if error.kind == ErrorKind::Retriable { TableErrorKind::Transient } else { TableErrorKind::Table };
        let cause = TableError::within(error).cloned().unwrap_or_else(|| TableError::new(kind, &error.message));

        let earlier = self.stop.take().map(|stop| *stop);
        self.stop = Some(Box::new(Stop::after(earlier, record, cause)));
    }

    /// Keeps only the key index, in case the task gets the table again.
    pub(crate) fn retire(self, services: &Services) {
        if let Some(target) = self.table.target {
            services.directory.lock().remember(&self.owner.topic, target.ident.clone());
            services.spare_indexes.lock().insert(target.uuid, (target.mapper.id_field_ids(), target.index));
        }
    }

    /// Finds an existing table, so that its problems are reported while it is idle, and retries its rename.
    pub(crate) fn resume(&mut self, services: &Services, assignment: &Assignment) -> Result<(), Failure> {
        if self.due_at.is_none_or(|due_at| due_at > Instant::now()) {
            return Ok(());
        }
        if !self.table.exists() {
            self.find(None, services, assignment)?;
        }
        self.table.refresh(services, assignment)?;
        self.named = None;
        self.settle(services, assignment)
    }

    /// Buffers an event's operation. A record that does not fit stops this table, unless errors are tolerated.
    pub(crate) fn accept(
        &mut self,
        event: &Event<'_>,
        slot: Slot,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<(), Failure> {
        match self.take(event, slot, services, assignment) {
            Err(Failure::Record(reason)) if !services.settings.tolerates_errors => {
                Err(Failure::from(TableError::record(format!(
                    "the record at offset {} of topic {} does not fit: {reason}. To skip it, set errors.tolerance=all",
                    event.record.offset(),
                    self.owner.topic
                ))))
            }
            outcome => outcome,
        }
    }

    fn take(
        &mut self,
        event: &Event<'_>,
        slot: Slot,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<(), Failure> {
        let (record, keys) = (event.record, &services.settings.keys);
        // A tombstone only repeats its delete event.
        if is_ignored(&record.unpack()) || event.action == Action::Tombstone {
            return Ok(());
        }
        if record.partition() != 0 {
            return Err(Failure::Task(ConnectorError::config(format!(
                "topic {} has several partitions, so its changes have no order; preset=mirror needs a topic with one",
                self.owner.topic
            ))));
        }
        let shape = self.shapes.of(event)?;
        if !self.table.exists() {
            self.attach(&shape, services, assignment)?;
        }
        self.table.refresh(services, assignment)?;
        if !self.prepare(event, slot, &shape, services, assignment)? || event.action == Action::Announce {
            return Ok(());
        }

        self.table.with_target(|table, target| {
            let effect = target.mapper.map(event, keys)?;
            table.push(target, effect, event, slot, keys, assignment)
        })
    }

    /// Commits the transitions that an event needs, and sets the mapper up for it. Returns whether it is to be written.
    fn prepare(
        &mut self,
        event: &Event<'_>,
        slot: Slot,
        shape: &Arc<Shape>,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<bool, Failure> {
        let (record, keys) = (event.record, &services.settings.keys);
        for _ in 0..MAX_STEPS {
            self.settle(services, assignment)?;
            let Some(tracked) = self.tracked() else { return Ok(false) };
            let (step, generation) =
                (Follower::of(&tracked.state).step(std::slice::from_ref(&record.unpack())), tracked.generation);
            if matches!(step, Step::Skip) || self.table.has_record(record, slot, assignment)? {
                return Ok(false);
            }
            let is_bound =
                self.bound.as_ref().is_some_and(|bound| Arc::ptr_eq(&bound.0, shape) && bound.1 == generation);
            if is_bound && matches!(step, Step::Alter | Step::Write(_)) {
                return Ok(true);
            }
            // The end of a resynchronization reads its rows.
            if matches!(step, Step::End(_)) && self.table.buffered_records() > 0 {
                self.table.commit(services, assignment)?;
                continue;
            }
            let Some(target) = self.table.target.as_deref_mut() else { return Ok(false) };
            let (next, metadata) = (target.cursors.get(&slot).map(|it| it.next), target.reload(services, assignment)?);
            let has_moved = target.cursors.get(&slot).map(|cursor| cursor.next) != next;
            if target.link.generation != generation || has_moved {
                continue;
            }

            match Planner::new(target, &metadata, keys)?.next(step, (slot, record.offset()), shape, services)? {
                Some(_) if !target.buffer.operations.is_empty() => drop(self.table.commit(services, assignment)?),
                Some(transition) => {
                    transition.commit(target, &metadata, Some((slot, record.offset())), services, assignment)?;
                }
                None => {
                    let layout = target.link.state.active();
                    let names = layout.map(|layout| layout.names(shape, target.mapper.schema(), keys));
                    target.mapper.set_names(names.unwrap_or_default());
                    self.bound = Some((Arc::clone(shape), generation));
                    return Ok(true);
                }
            }
        }
        Err(ConnectorError::retriable(
            "it could not follow its source, because its commits conflict or have no response",
        )
        .into())
    }

    /// After a change of the table's state, reports its warning and gives it its source's name.
    fn settle(&mut self, services: &Services, assignment: &Assignment) -> Result<(), Failure> {
        let Some(tracked) = self.tracked() else {
            self.due_at = None;
            return Ok(());
        };
        if self.named == Some(tracked.generation) {
            return Ok(());
        }
        let State { source, discrepancies, .. } = tracked.state.clone();
        let wanted = source
            .as_ref()
            .map(|(schema, name)| table_name(&services.settings.routing, &self.owner.topic, schema, name));
        let mut obstacle = None;
        if let Some(wanted) = wanted.filter(|wanted| *wanted != self.table.ident) {
            self.table.commit(services, assignment)?;
            let Some(target) = self.table.target.as_deref_mut().filter(|target| target.buffer.operations.is_empty())
            else {
                return Err(ConnectorError::retriable("it is renamed once its records are committed").into());
            };
            match rename::rename(target, &wanted, services, assignment) {
                Ok(None) => self.table.ident = wanted,
                // Stopping could block a later rename in this topic that the name's holder is waiting for.
                Ok(Some(reason)) => {
                    let (name, topic) = (&self.table.ident, &self.owner.topic);
                    obstacle = Some(format!(
                        "table {name} has the rows of topic {topic}, and cannot take the name {wanted} yet: {reason}, or \
                         change iceberg.tables.name-template"
                    ));
                }
                Err(failure) => {
                    services.directory.lock().outdate(&self.owner.topic);
                    (self.table.target, self.due_at) = (None, Some(Instant::now()));
                    return Err(failure);
                }
            }
        }
        self.due_at = obstacle.as_ref().map(|_| Instant::now() + RENAME_INTERVAL);
        self.named = self.tracked().map(|tracked| tracked.generation);
        let (name, topic) = (source.map(|(schema, name)| format!("{schema}.{name}")), &self.owner.topic);
        let obstacle = obstacle
            .zip(name.as_ref())
            .map(|(text, name)| Diagnostic::degraded(text).with_kind(NAME_TAKEN).with_table(name).with_topic(topic));
        for (subject, note) in [("name", obstacle), ("standing", discrepancies.diagnostic(topic, name.as_deref()))] {
            self.table.notes.remove(subject);
            self.table.notes.extend(note.map(|note| (subject, note)));
        }
        Ok(())
    }

    /// Opens the table that the topic has fed before, if there is one.
    fn find(&mut self, hint: Option<&TableIdent>, services: &Services, assignment: &Assignment) -> Result<(), Failure> {
        let found = {
            let mut directory = services.directory.lock();
            let guess = guessed_name(&services.settings.routing, &self.owner.topic);
            match directory.find(&*services.catalog, &self.owner, hint.or(guess.as_ref())) {
                // A new topic has no table under another name.
                Err(_) if directory.is_unlistable() && !self.may_have_table => None,
                // Its next record names the table.
                Err(error) if directory.is_unlistable() && hint.is_none() => {
                    let topic = &self.owner.topic;
                    let text = format!("the table of topic {topic} is not maintained until its next change: {error}");
                    self.table.notes.insert(UNLISTED, Diagnostic::note(text).with_topic(topic));
                    None
                }
                found => found?,
            }
        };
        let Some((ident, loaded)) = found else { return Ok(()) };
        self.table.ident = ident;
        self.open(loaded, None, services, assignment)?;
        let completed =
            self.table.target.as_ref().map_or(Ok(()), |target| rename::complete(target, &*services.catalog));
        completed.map_err(|error| {
            self.table.target = None;
            ConnectorError::retriable(format!("its rename could not be completed: {error}")).into()
        })
    }

    fn open(
        &mut self,
        loaded: LoadedTable,
        replaced: Option<Owner>,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<(), Failure> {
        (self.bound, self.named) = (None, None);
        self.may_have_table = true;
        self.table.notes.remove(UNLISTED);
        let tracked = Tracked::new(self.owner.clone(), replaced);
        self.table.adopt(loaded, tracked, services, assignment)
    }

    /// Opens the topic's table, adopts the one with the source's name, or creates it.
    fn attach(&mut self, shape: &Shape, services: &Services, assignment: &Assignment) -> Result<(), Failure> {
        let (settings, description) = (&services.settings, &shape.description);
        let wanted = table_name(&settings.routing, &self.owner.topic, &description.schema, &description.name);
        self.table.ident = wanted.clone();
        self.find(Some(&wanted), services, assignment)?;
        if self.table.exists() {
            return Ok(());
        }
        self.table.settings = settings.table(&wanted.to_string()).clone();
        let mut loaded = self.load_or_create(shape, services)?;
        let other = |loaded: &LoadedTable| {
            State::read(&loaded.metadata).map(|state| state.map(|it| it.owner).filter(|it| !it.is(&self.owner)))
        };
        // In a backlog, either topic may have a rename ahead that frees the name. Until then, `settle` reports it.
        if other(&loaded)?.is_some_and(|it| it.connector == self.owner.connector && it.topic != self.owner.topic) {
            self.table.ident.name =
                format!("{}_levada_{:08x}", wanted.name, xxh3_64(self.owner.topic.as_bytes()) as u32);
            loaded = self.load_or_create(shape, services)?;
        }
        let replaced = other(&loaded)?;
        let is_foreign = |it: &Owner| !it.has_names_of(&self.owner) || it.mirror_id != self.owner.mirror_id;
        let (connector, key) = (&self.owner.connector, "iceberg.tables.takeover-enabled");
        if let Some(other) = replaced.as_ref().filter(|it| is_foreign(it) && !settings.keys.takes_over) {
            let error = TableError::table(format!(
                "connector {} mirrors topic {} into it; choose other names with iceberg.tables.name-template",
                other.connector, other.topic
            ));
            return Err(error
                .with_remedy(Remedy::set("If that connector was removed, run", connector, &[(key, "true")]))
                .into());
        }
        let (branch, properties) = (&self.table.settings.branch, &loaded.metadata.properties);
        let is_known = State::read(&loaded.metadata)?.is_some()
            || properties.contains_key(&offsets::key(&self.owner.connector, branch));
        let adoption = Adoption { connector, key, is_allowed: settings.keys.takes_over };
        if let Some(objection) = adoption.objection("it").filter(|_| !is_known)
            && has_rows(&loaded, branch, settings)?
        {
            return Err(objection.into());
        }
        self.open(loaded, replaced, services, assignment)
    }

    fn load_or_create(&self, shape: &Shape, services: &Services) -> Result<LoadedTable, Failure> {
        let keys = &services.settings.keys;
        match services.catalog.load_table(&self.table.ident) {
            Err(CatalogError::NotFound(_)) if keys.auto_create => {}
            Err(CatalogError::NotFound(_)) => {
                let reason = "it does not exist; create it, or set iceberg.tables.auto-create-enabled=true";
                return Err(ConnectorError::retriable(reason).into());
            }
            loaded => return Ok(loaded?),
        }
        let rules = Rules { keys, is_created: true, is_empty: true, last_field_id: 0 };
        let followed = Layout::follow(None, &Schema::default(), shape, rules);
        let schema = followed.map_err(|reason| TableError::record(reason.to_string()))?.schema;
        let spec = schema::partition_spec(&schema, keys, &self.table.settings)?;
        let mut new = creation::definition((schema, spec), services);

        // The catalog may assign other field ids, so the layout is stored with the first commit.
        let mut state = State { owner: self.owner.clone(), is_created: true, ..State::default() };
        if self.has_begun {
            state.discrepancies.warn(Warning::CreatedLate);
        }
        new.properties.extend([state.property()]);
        creation::create(&self.table.ident, &new, services)
    }
}
