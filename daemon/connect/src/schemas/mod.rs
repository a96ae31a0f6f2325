//! The built-in schema registry: the topic `_schemas` and the state replayed from it.
//!
//! `levada-schema-registry` makes the decisions. This module appends the resulting records and reads them back before it
//! responds, so a response always matches the state after a restart. The REST interface and the converters call it.
//!
//! Parsing and comparing schemas can be slow. That work uses a snapshot on a blocking thread, and blocks no lookup.

mod blocking;
mod error;

pub use blocking::for_converters;
pub use error::SchemasError;

use super::store::{InternalTopic, TopicSpec};
use bytes::Bytes;
use levada_bus::{Bus, TopicReader, WriteRecord};
use levada_env::{
    Instant,
    time::{self, Duration},
};
use levada_schema_registry::{
    Change, Proposal, Proposals, Record, Registration, RegistryError, SchemaVersion, State, Subject,
};
use std::sync::Arc;
use tokio::sync::{Mutex, MutexGuard, Notify, Semaphore};

/// The topic's name in Confluent's registry.
pub const TOPIC: &str = "_schemas";
/// Proposals for one change before the caller is asked to try again.
const MAX_ATTEMPTS: u64 = 100;
/// How long a node has to complete its accepted proposal before another node does.
const COMPLETION_WAIT: Duration = Duration::from_secs(3);
const COMPLETION_POLL: Duration = Duration::from_millis(5);
/// How long a lookup may be delayed by superseding stale records. It exceeds [`COMPLETION_WAIT`].
const REPAIR_TIMEOUT: Duration = Duration::from_secs(5);
/// The delay before [`SchemaRegistry::follow`] tries again.
const FOLLOW_RETRY: Duration = Duration::from_secs(5);
/// Threads that parse or compare schemas at the same time.
const MAX_COMPUTATIONS: usize = 2;

/// The topic, key and value of the record that reserves the schema ids up to `id`.
pub fn id_reservation(id: i32) -> (&'static str, Bytes, Bytes) {
    let record = Record::reserved_ids(id);
    (TOPIC, record.key.into(), record.value.unwrap_or_default().into())
}

/// The built-in schema registry.
pub struct SchemaRegistry {
    topic: InternalTopic,
    replay: Mutex<Replay>,
    /// Held for a whole change, so that the changes of this node do not invalidate each other.
    changing: Mutex<()>,
    computations: Arc<Semaphore>,
    enabled: bool,
    reserved_ids: i32,
}

/// The read position in the topic, and the state up to it.
#[derive(Default)]
struct Replay {
    reader: Option<Box<dyn TopicReader>>,
    /// Copied on a change while a snapshot is in use.
    state: Arc<State>,
    proposals: Proposals,
}

impl Replay {
    /// The offset of the next record; zero while there is no topic.
    fn end_offset(&self) -> i64 {
        self.reader.as_ref().and_then(|reader| reader.positions().pop()).map_or(0, |(_, offset)| offset)
    }
}

impl SchemaRegistry {
    /// Creates a registry on `bus`. The first registration creates the topic with this replication factor; -1 is the
    /// broker's default.
    pub fn new(bus: Arc<dyn Bus>, replication_factor: i16) -> Self {
        let name = TOPIC.to_owned();
        let spec = TopicSpec { name, partitions: 1, replication_factor, exact_partitions: true };
        Self {
            topic: InternalTopic::new(bus, spec),
            replay: Mutex::default(),
            changing: Mutex::default(),
            computations: Arc::new(Semaphore::new(MAX_COMPUTATIONS)),
            enabled: true,
            reserved_ids: 0,
        }
    }

    /// `schema.registry.enable`: a disabled registry rejects every request and never accesses the topic.
    pub fn enabled(self, enabled: bool) -> Self {
        Self { enabled, ..self }
    }

    /// New schemas get ids above `reserved_ids`, which a recovery has skipped.
    pub fn with_reserved_ids(self, reserved_ids: i32) -> Self {
        Self { reserved_ids, ..self }
    }

    /// Runs a query on the topic's current state. The query must be quick; see [`Self::compute`].
    pub async fn read<T>(
        &self,
        query: impl FnOnce(&State) -> levada_schema_registry::Result<T>,
    ) -> Result<T, SchemasError> {
        Ok(query(&self.current().await?.state)?)
    }

    /// Supersedes stale records as they arrive, until the future is dropped. The node that wrote them may have died, and
    /// compaction could otherwise remove the later values before anyone makes a request.
    pub async fn follow(self: Arc<Self>) {
        if !self.enabled {
            return;
        }

        let written = Notify::new();
        let is_clean = |replay: MutexGuard<'_, Replay>| replay.proposals.repair(&replay.state).is_none();
        let supersede = async {
            loop {
                written.notified().await;
                while !self.current().await.is_ok_and(is_clean) {
                    time::sleep(FOLLOW_RETRY).await;
                }
            }
        };

        tokio::select! {
            () = self.topic.tail(|_| written.notify_one()) => {}
            () = supersede => {}
        }
    }

    /// Reads to the end of the topic, and supersedes stale records unless a change is about to do so.
    async fn current(&self) -> Result<MutexGuard<'_, Replay>, SchemasError> {
        let mut replay = self.replay.lock().await;
        self.refresh(&mut replay, None).await?;
        if let Ok(_changing) = self.changing.try_lock()
            && let Ok(Err(error)) = time::timeout(REPAIR_TIMEOUT, Box::pin(self.repair(&mut replay))).await
        {
            tracing::debug!(%error, "stale records of the schema registry are superseded later");
        }
        Ok(replay)
    }

    /// As [`Self::read`], for work that parses or compares schemas.
    pub async fn compute<T: Send + 'static>(
        &self,
        query: impl FnOnce(&State) -> levada_schema_registry::Result<T> + Send + 'static,
    ) -> Result<T, SchemasError> {
        let state = Arc::clone(&self.current().await?.state);
        self.on_thread(move || query(&state)).await
    }

    async fn on_thread<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> levada_schema_registry::Result<T> + Send + 'static,
    ) -> Result<T, SchemasError> {
        // The thread holds the permit, because it keeps running when a client disconnects.
        let permit = Arc::clone(&self.computations).acquire_owned().await;
        let done = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            work()
        });
        match done.await {
            Ok(result) => Ok(result?),
            Err(cause) if cause.is_panic() => {
                Err(RegistryError::InvalidSchema(format!("the schema could not be processed: {cause}")).into())
            }
            Err(_) => Err(levada_bus::BusError::Closed.into()),
        }
    }

    /// Registers a schema as a version of a subject, unless it already is one.
    pub async fn register(&self, subject: Subject, new: Registration) -> Result<SchemaVersion, SchemasError> {
        self.commit(|state| {
            let (subject, new) = (subject.clone(), new.clone());
            self.on_thread(move || state.register(&subject, new))
        })
        .await
    }

    /// Registers the first versions of several subjects in one change. Returns `None` for a schema that is rejected, or
    /// whose subject has versions.
    async fn register_first_versions(
        &self,
        schemas: &[(Subject, Registration)],
    ) -> Result<Vec<Option<SchemaVersion>>, SchemasError> {
        self.commit(|state| {
            let schemas = schemas.to_vec();
            self.on_thread(move || Ok(first_versions(Arc::unwrap_or_clone(state), schemas)))
        })
        .await
    }

    /// Soft-deletes the subjects of these topics. Their ids stay valid, so that dead letter records and other copies of the
    /// topics' records can still be read. A subject that is read-only, or that another schema references, stays.
    pub async fn delete_subjects_of(&self, topics: &[String]) -> Result<(), SchemasError> {
        if !self.enabled {
            return Ok(());
        }

        let names = topics.iter().flat_map(|topic| [format!("{topic}-key"), format!("{topic}-value")]);
        let subjects: Vec<_> = names.filter_map(|name| Subject::parse(&name).ok()).collect();

        self.change(|state| {
            let changes = subjects.iter().filter_map(|subject| state.delete_subject(subject, false).ok());
            Ok(Change { records: changes.flat_map(|change| change.records).collect(), response: () })
        })
        .await
    }

    /// Commits a change that is quick to decide.
    pub async fn change<T>(
        &self,
        decide: impl Fn(&State) -> levada_schema_registry::Result<Change<T>>,
    ) -> Result<T, SchemasError> {
        self.commit(|state| std::future::ready(decide(&state).map_err(SchemasError::from))).await
    }

    /// Runs `decide` on the topic's current state, and commits the resulting change before returning. Calls `decide`
    /// again if another node's change came first: see [`Proposal`].
    async fn commit<T, F>(&self, decide: impl Fn(Arc<State>) -> F) -> Result<T, SchemasError>
    where
        F: Future<Output = Result<Change<T>, SchemasError>>,
    {
        let changing = self.changing.lock().await;
        for attempt in 0..MAX_ATTEMPTS {
            let mut replay = self.replay.lock().await;
            self.settle(&mut replay).await?;
            let (state, offset) = (Arc::clone(&replay.state), replay.end_offset());
            drop(replay);
            let Change { records, response } = decide(state).await?;
            if records.is_empty() {
                return Ok(response);
            }
            let is_accepted = self.propose(&mut *self.replay.lock().await, Proposal { offset, records }).await?;
            if is_accepted {
                // This node may have stalled before its records were appended. The change stands even if this read fails.
                drop(changing);
                drop(self.current().await);
                return Ok(response);
            }
            time::sleep(Duration::from_millis(attempt)).await;
        }
        let (action, cause) = ("the change".to_owned(), "concurrent changes kept conflicting; try again".to_owned());
        Err(levada_bus::BusError::Retriable { action, cause }.into())
    }

    /// Appends a proposal, and completes it if it is accepted. Only the read that encounters the proposal learns that,
    /// so `replay` stays locked.
    async fn propose(&self, replay: &mut Replay, proposal: Proposal) -> Result<bool, SchemasError> {
        self.write(vec![proposal.record()]).await?;
        let is_accepted = self.refresh(replay, Some(&proposal)).await?;
        if is_accepted && replay.proposals.open() == Some(&proposal) {
            self.write(proposal.completion()).await?;
        }
        Ok(is_accepted)
    }

    /// Appends the current values of the keys that a stalled node has overwritten, one at a time.
    async fn repair(&self, replay: &mut Replay) -> Result<(), SchemasError> {
        while let Some(record) = replay.proposals.repair(&replay.state) {
            if replay.proposals.open().is_none() {
                let proposal = Proposal { offset: replay.end_offset(), records: vec![record] };
                self.propose(replay, proposal).await?;
            }
            self.settle(replay).await?;
        }
        Ok(())
    }

    /// Reads until no proposal is open. Completes another node's proposal if that node fails to do so.
    async fn settle(&self, replay: &mut Replay) -> Result<(), SchemasError> {
        self.refresh(replay, None).await?;
        while let Some(open) = replay.proposals.open().cloned() {
            let since = Instant::now();
            while replay.proposals.open() == Some(&open) {
                if since.elapsed() >= COMPLETION_WAIT {
                    self.write(open.completion()).await?;
                }
                time::sleep(COMPLETION_POLL).await;
                self.refresh(replay, None).await?;
            }
        }
        Ok(())
    }

    async fn write(&self, records: Vec<Record>) -> levada_bus::Result<()> {
        let records = records.into_iter().map(|record| WriteRecord {
            partition: Some(0),
            key: record.key.into(),
            value: record.value.map(Into::into),
        });
        self.topic.write(records.collect()).await
    }

    /// Reads to the end of the topic. Returns whether this read saw the proposal `own` being accepted.
    async fn refresh(&self, replay: &mut Replay, own: Option<&Proposal>) -> Result<bool, SchemasError> {
        if !self.enabled {
            return Err(SchemasError::Disabled);
        }
        if replay.reader.is_none() {
            let state = Arc::new(State::with_reserved_ids(self.reserved_ids));
            *replay = Replay { reader: self.topic.reader().await?, state, ..Replay::default() };
        }
        let Replay { reader: Some(reader), state, proposals } = replay else { return Ok(false) };
        let mut accepted = false;
        // Apply each record at once: if the read ends early, the reader does not return it again.
        let apply = &mut |record: levada_bus::TopicRecord| {
            let (key, value) = (record.key.as_deref().unwrap_or_default(), record.value.as_deref());
            proposals.apply(Arc::make_mut(state), record.offset, key, value);
            accepted |= own.is_some() && proposals.open() == own;
        };
        let read = reader.read_to_end(apply).await;
        if let Err(error) = read {
            if !error.is_retriable() {
                // The topic may have been recreated.
                replay.reader = None;
            }
            return Err(error.into());
        }
        // An accepted change takes effect even before its records are appended. Applying those records again later
        // changes nothing.
        for record in proposals.open().into_iter().flat_map(|proposal| &proposal.records) {
            Arc::make_mut(state).apply(&record.key, record.value.as_deref());
        }
        Ok(accepted)
    }
}

/// Decides each registration on the state that the earlier ones leave, so that no two schemas get the same id.
fn first_versions(mut state: State, schemas: Vec<(Subject, Registration)>) -> Change<Vec<Option<SchemaVersion>>> {
    let mut all = Change { records: Vec::new(), response: Vec::new() };
    for (subject, new) in schemas {
        let is_first = state.versions(&subject).is_empty();
        let Some(Ok(change)) = is_first.then(|| state.register(&subject, new)) else {
            all.response.push(None);
            continue;
        };

        for record in &change.records {
            state.apply(&record.key, record.value.as_deref());
        }
        all.records.extend(change.records);
        all.response.push(Some(change.response));
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::MemoryBus;
    use levada_schema_registry::{Content, SchemaType};

    async fn register(schemas: &SchemaRegistry, subject: &str, text: &str) -> Result<SchemaVersion, SchemasError> {
        let content = Content::new(SchemaType::Avro, text);
        let subject = Subject::parse(subject).unwrap();
        let new = Registration { content, ..Registration::default() };
        schemas.register(subject, new).await
    }

    #[tokio::test]
    async fn registrations_survive_a_restart() {
        let bus = MemoryBus::new();
        let schemas = SchemaRegistry::new(bus.clone(), 1);
        assert!(schemas.read(|state| state.by_id(1, None)).await.is_err(), "no topic is no schema");
        assert_eq!(register(&schemas, "a", r#""int""#).await.unwrap().id, 1);
        assert_eq!(register(&schemas, "b", r#""long""#).await.unwrap().id, 2);
        let again = SchemaRegistry::new(bus.clone(), 1);
        assert_eq!(register(&again, "c", r#""long""#).await.unwrap().id, 2);
        // The first registry sees what the other wrote.
        assert_eq!(schemas.read(|state| Ok(state.last_id("."))).await.unwrap(), 2);
        assert_eq!(schemas.read(|state| Ok(state.subjects(false).count())).await.unwrap(), 3);
    }

    #[tokio::test]
    async fn the_schemas_of_a_deleted_topic_are_still_found_by_their_ids() {
        let schemas = SchemaRegistry::new(MemoryBus::new(), 1);
        let id = register(&schemas, "dropped-value", r#""int""#).await.unwrap().id;
        register(&schemas, "dropped-too-value", r#""long""#).await.unwrap();

        for _repetition in 0..2 {
            schemas.delete_subjects_of(&["dropped".to_owned()]).await.unwrap();
        }

        let subjects = schemas.read(|state| Ok(state.subjects(false).map(str::to_owned).collect::<Vec<_>>()));
        assert_eq!(subjects.await.unwrap(), ["dropped-too-value"]);
        assert!(schemas.read(|state| state.by_id(id, None)).await.is_ok());
    }

    #[tokio::test]
    async fn first_versions_share_one_proposal_and_leave_out_old_subjects_and_invalid_schemas() {
        let bus = MemoryBus::new();
        let schemas = SchemaRegistry::new(bus.clone(), 1);
        register(&schemas, "old", r#""int""#).await.unwrap();

        let texts = [("a", r#""long""#), ("old", r#""long""#), ("b", "{"), ("c", r#""string""#), ("d", r#""long""#)];
        let new = texts.map(|(subject, text)| {
            let content = Content::new(SchemaType::Avro, text);
            (Subject::parse(subject).unwrap(), Registration { content, ..Registration::default() })
        });
        let versions = schemas.register_first_versions(&new).await.unwrap();
        let ids: Vec<_> = versions.into_iter().map(|version| version.map(|version| version.id)).collect();
        assert_eq!(ids, [Some(2), None, None, Some(3), Some(2)]);

        let values = bus.records(TOPIC).into_iter().filter_map(|(_, value)| value);
        assert_eq!(values.filter(|value| value.contains("proposed")).count(), 2);
        let restarted = SchemaRegistry::new(bus, 1);
        assert_eq!(restarted.read(|state| Ok(state.subjects(false).count())).await, Ok(4));
    }

    #[tokio::test]
    async fn a_retry_finds_a_registration_whose_response_was_lost() {
        let bus = MemoryBus::new();
        let schemas = SchemaRegistry::new(bus.clone(), 1);
        register(&schemas, "a", r#""int""#).await.unwrap();
        bus.lose_responses(true);
        assert!(matches!(register(&schemas, "a", r#""long""#).await, Err(SchemasError::Log(_))));
        bus.lose_responses(false);
        let found = register(&schemas, "a", r#""long""#).await.unwrap();
        assert_eq!((found.id, found.version), (2, 2));
        let versions = bus.records(TOPIC).iter().filter(|(key, _)| key.contains("SCHEMA")).count();
        assert_eq!(versions, 2, "the next try has completed the accepted proposal");
    }

    #[tokio::test]
    async fn a_long_computation_keeps_its_snapshot_and_blocks_nothing() {
        let schemas = SchemaRegistry::new(MemoryBus::new(), 1);
        register(&schemas, "a", r#""int""#).await.unwrap();
        let ((started, has_started), (finish, may_finish)) =
            (tokio::sync::oneshot::channel(), std::sync::mpsc::channel());
        let computation = schemas.compute(move |state| {
            started.send(()).unwrap();
            may_finish.recv().unwrap();
            Ok(state.last_id("."))
        });
        let others = async {
            has_started.await.unwrap();
            assert_eq!(register(&schemas, "b", r#""long""#).await.unwrap().id, 2);
            assert_eq!(schemas.read(|state| Ok(state.last_id("."))).await, Ok(2));
            finish.send(()).unwrap();
        };
        assert_eq!(tokio::join!(computation, others).0, Ok(1));
    }

    #[tokio::test]
    async fn a_disabled_registry_names_the_key_and_creates_no_topic() {
        let bus = MemoryBus::new();
        let error = register(&SchemaRegistry::new(bus.clone(), 1).enabled(false), "a", r#""int""#).await.unwrap_err();
        assert!(error.to_string().contains("schema.registry.enable=true") && bus.topics().is_empty());
    }

    #[tokio::test]
    async fn a_stalled_write_is_superseded_without_a_request() {
        let bus = MemoryBus::new();
        let schemas = Arc::new(SchemaRegistry::new(bus.clone(), 1));
        let set_level = |offset, level: &str| {
            let request = serde_json::json!({ "compatibility": level });
            let change = State::default().put_settings(None, request.as_object().unwrap()).unwrap();
            Proposal { offset, records: change.records }
        };
        let stalled = set_level(0, "NONE");
        let later = set_level(1, "FULL");

        let log = [vec![stalled.record(), later.record()], later.completion(), stalled.completion()];
        schemas.write(log.concat()).await.unwrap();

        let following = tokio::spawn(schemas.follow());
        let last_level = || bus.records(TOPIC).into_iter().rfind(|(key, _)| key.contains("CONFIG")).unwrap().1.unwrap();
        while !last_level().contains("FULL") {
            time::sleep(COMPLETION_POLL).await;
        }
        following.abort();
    }

    #[tokio::test]
    async fn a_stalled_write_undoes_no_later_change_even_after_compaction() {
        let (bus, subject) = (MemoryBus::new(), Subject::parse("a").unwrap());
        let schemas = SchemaRegistry::new(bus.clone(), 1);
        let set_level = async |level: &str| {
            let request = serde_json::json!({ "compatibility": level });
            schemas.change(|state| state.put_settings(Some(&subject), request.as_object().unwrap())).await.unwrap();
        };
        register(&schemas, "a", r#""int""#).await.unwrap();
        set_level("NONE").await;
        for permanent in [false, true] {
            schemas.change(|state| state.delete_subject(&subject, permanent)).await.unwrap();
        }
        let earlier = bus.records(TOPIC);
        register(&schemas, "a", r#""string""#).await.unwrap();
        set_level("FULL").await;
        let summary = |state: &State| {
            let latest = state.version(&subject, levada_schema_registry::Which::Latest, false)?;
            Ok((latest, state.level(Some(&subject)), state.last_id(".")))
        };
        let expected = schemas.read(summary).await.unwrap();

        // The records of each earlier change arrive again.
        for change in earlier.split(|(_, value)| value.as_ref().is_some_and(|value| value.contains("proposed"))) {
            let record =
                |(key, value): (String, Option<String>)| Record { key: key.into(), value: value.map(Into::into) };
            schemas.write(change.iter().cloned().map(record).collect()).await.unwrap();
            assert_eq!(schemas.read(summary).await.unwrap(), expected);
            let (log, mut compacted) = (bus.records(TOPIC), State::default());
            for (index, (key, value)) in log.iter().enumerate() {
                if log[index + 1..].iter().all(|(later, _)| later != key) {
                    compacted.apply(key.as_bytes(), value.as_deref().map(str::as_bytes));
                }
            }
            assert_eq!(summary(&compacted).unwrap(), expected);
        }
    }
}
