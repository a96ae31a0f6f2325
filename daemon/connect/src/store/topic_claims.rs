//! Keeps the claims of CDC sources to their tables' topics in the status topic.

use super::{
    config_state::ConfigState,
    name_claims::NameClaims,
    status_records::{ClaimState, TopicClaim, WaitingTable},
    status_state::StatusKey,
    status_store::StatusStore,
    topic_fence::TopicFence,
};
use crate::profile_summary::ProfileSummary;
use levada_bus::{BoxFuture, Result};
use levada_connector_api::{Config, ConnectorKind, Diagnostic};
use levada_transforms::TopicPair;
use parking_lot::{Mutex, RwLock};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
};
use tokio::sync::watch;

/// Finds the profile of a connector with this name and stored configuration.
type ProfileLookup = dyn Fn(&str, &Config) -> Option<ProfileSummary> + Send + Sync;

type ConflictLookup = dyn Fn(TopicUse) -> BoxFuture<'static, Option<TopicConflict>> + Send + Sync;

/// Decides whether a renamed table of the source with this name may keep its topic.
type RenameCheck = dyn Fn(String, TopicPair) -> BoxFuture<'static, bool> + Send + Sync;

/// A sink that is about to begin with a topic.
#[derive(Debug)]
pub struct TopicUse {
    /// The sink.
    pub sink: String,
    /// The topic.
    pub topic: String,
    /// The connectors that have written or read the topic.
    pub users: Vec<String>,
}

/// Another connector, together with which a sink would write wrong data.
#[derive(Debug)]
pub struct TopicConflict {
    /// What would be wrong, and the fix.
    pub reason: String,
    /// The topics that both use.
    pub topics: Vec<String>,
}

/// The claims of all sources.
pub struct TopicClaims {
    statuses: Arc<StatusStore>,
    configs: Arc<RwLock<ConfigState>>,
    profiles: OnceLock<Box<ProfileLookup>>,
    conflicts: OnceLock<Box<ConflictLookup>>,
    rename_check: watch::Sender<Option<Arc<RenameCheck>>>,
    /// By source. A fence outlives its task, whose successor may start during a deletion.
    fences: Mutex<BTreeMap<String, Arc<TopicFence>>>,
    /// Held from a decision until it is stored.
    pub(crate) turn: tokio::sync::Mutex<()>,
    is_shared: AtomicBool,
}

impl TopicClaims {
    pub(crate) fn new(statuses: Arc<StatusStore>, configs: Arc<RwLock<ConfigState>>) -> Self {
        Self {
            statuses,
            configs,
            profiles: OnceLock::new(),
            conflicts: OnceLock::new(),
            rename_check: watch::Sender::new(None),
            fences: Mutex::default(),
            turn: tokio::sync::Mutex::default(),
            is_shared: AtomicBool::new(false),
        }
    }

    /// Whether other workers may write claims too.
    pub(crate) fn is_shared(&self) -> bool {
        self.is_shared.load(Ordering::Relaxed)
    }

    pub(crate) fn set_shared(&self, is_shared: bool) {
        self.is_shared.store(is_shared, Ordering::Relaxed);
    }

    pub(crate) fn config(&self, name: &str) -> Option<Config> {
        self.configs.read().config(name).cloned()
    }

    /// Connects the monitor, which starts after the herder.
    pub fn set_profiles(&self, lookup: Box<ProfileLookup>) {
        self.profiles.get_or_init(|| lookup);
    }

    /// Connects the monitor's pipeline checks.
    pub fn set_conflicts(&self, lookup: Box<ConflictLookup>) {
        self.conflicts.get_or_init(|| lookup);
    }

    /// Connects the monitor's check of renamed tables.
    pub fn set_rename_check(&self, check: Arc<RenameCheck>) {
        self.rename_check.send_replace(Some(check));
    }

    /// Whether a source's renamed table may keep its topic. A task can start before the monitor, and then waits for that.
    pub(crate) async fn may_keep_topic(&self, source: &str, topics: TopicPair) -> bool {
        let mut receiver = self.rename_check.subscribe();
        let check = receiver.wait_for(Option::is_some).await.ok().and_then(|check| check.clone());

        match check {
            Some(check) => check(source.to_owned(), topics).await,
            None => false,
        }
    }

    /// What orders the records of a source on this worker with the deletion of its topics.
    pub fn fence(&self, source: &str) -> Arc<TopicFence> {
        let mut fences = self.fences.lock();
        fences.retain(|name, fence| Arc::strong_count(fence) > 1 || name == source);
        Arc::clone(fences.entry(source.to_owned()).or_default())
    }

    /// What keeps a sink from beginning with a topic. It may wait until the topic's connectors are profiled.
    pub(crate) async fn conflict(&self, sink: &str, topic: &str) -> Option<TopicConflict> {
        let lookup = self.conflicts.get()?;
        let users = self.statuses.read(|all| all.users_of(topic));
        let users = users.into_iter().map(|(connector, _)| connector).collect();

        lookup(TopicUse { sink: sink.to_owned(), topic: topic.to_owned(), users }).await
    }

    /// A task may have to judge a source before the worker has profiled it. It then gets a guess.
    pub(crate) fn profile(&self, source: &str, stored: &Config) -> ProfileSummary {
        let declared = self.profiles.get().and_then(|lookup| lookup(source, stored));
        declared.unwrap_or_else(|| ProfileSummary::guessed(ConnectorKind::Source, stored))
    }

    pub(crate) fn is_deleted(&self, name: &str) -> bool {
        self.configs.read().config(name).is_none()
    }

    /// The names of the connectors with such a configuration.
    pub(crate) fn connectors(&self, is_wanted: impl Fn(&Config) -> bool) -> Vec<String> {
        let configs = self.configs.read();
        configs.names().filter(|name| configs.config(name).is_some_and(&is_wanted)).map(str::to_owned).collect()
    }

    /// The claims to some topics. Other connectors and earlier releases store none, so an active topic counts as one.
    pub(crate) fn to_topics<'a>(&self, topics: impl Iterator<Item = &'a String>) -> Vec<TopicClaim> {
        let status_records = &self.statuses.status_records.topic_claims;
        let mut claims = Vec::new();

        for topic in topics {
            let users = self.statuses.read(|all| all.users_of(topic));
            let active = users.iter().map(|(connector, discovered)| TopicClaim::new(connector, topic, *discovered));
            claims.extend(active.filter(|claim| status_records.get(&key(claim)).is_none()));

            // No topic's name has a slash.
            claims.extend(status_records.starting_with(&format!("{topic}/")));
        }
        claims
    }

    /// The claims of a source whose topics lack some of its records.
    pub fn pending(&self, source: &str) -> Vec<TopicClaim> {
        self.statuses
            .status_records
            .topic_claims
            .select(|claim| claim.source == source && claim.state != ClaimState::Writing)
    }

    /// The wanted claims to the topics that a source writes.
    pub fn written(&self, source: &str, is_wanted: impl Fn(&TopicClaim) -> bool) -> Vec<TopicClaim> {
        let claims = &self.statuses.status_records.topic_claims;
        claims.select(|claim| claim.source == source && claim.state == ClaimState::Writing && is_wanted(claim))
    }

    /// The sources that have or want a topic, each with whether it is known to write all its records there. `is_source` takes
    /// the name of a connector that has used the topic.
    pub fn writers(&self, topic: &String, is_source: impl Fn(&str) -> bool) -> Vec<(String, bool)> {
        let claims = self.to_topics(std::iter::once(topic)).into_iter();
        let of_sources = claims.filter(|claim| claim.is_stored() || is_source(&claim.source));
        of_sources.map(|claim| (claim.source, claim.state == ClaimState::Writing)).collect()
    }

    /// Removes what the status topic says about the use of these deleted topics.
    pub async fn forget_topics(&self, topics: &BTreeSet<String>) -> Result<()> {
        let status_records = &self.statuses.status_records;
        let names = status_records.name_claims.matching(|claim| topics.contains(&claim.topic));
        status_records
            .store_all(&status_records.name_claims, names.into_keys().map(|key| (key, None)).collect())
            .await?;

        // A stored claim goes last, because it may be all that shows the topic to a repetition.
        let claims = self.to_topics(topics.iter());
        for claim in &claims {
            self.statuses.remove(StatusKey::Topic { connector: claim.source.clone(), topic: claim.topic.clone() });
        }
        self.statuses.flush().await;
        self.remove(&claims).await
    }

    /// Whether a source has a table for a topic, or has had one.
    pub fn is_claimed_by(&self, source: &str, topic: &str) -> bool {
        self.get(source, topic).is_some()
    }

    pub(crate) fn get(&self, source: &str, topic: &str) -> Option<TopicClaim> {
        self.statuses.status_records.topic_claims.get(&key(&TopicClaim::new(source, topic, 0)))
    }

    /// The tables of a source that lack records, because another of its tables had their topic.
    pub(crate) fn waiting_tables(&self, source: &str) -> Vec<WaitingTable> {
        self.statuses.status_records.waiting_tables.select(|table| table.source == source)
    }

    /// One of those, by its topic before transforms.
    pub(crate) fn waiting_table(&self, source: &str, origin: &str) -> Option<WaitingTable> {
        self.statuses.status_records.waiting_tables.get(&format!("{origin}/{source}"))
    }

    /// Stores such tables, or removes them unless they `are_waiting`.
    pub(crate) async fn store_waiting(&self, tables: Vec<WaitingTable>, are_waiting: bool) -> Result<()> {
        let status_records = &self.statuses.status_records;
        let change = |table: WaitingTable| (format!("{}/{}", table.origin, table.source), are_waiting.then_some(table));
        status_records.store_all(&status_records.waiting_tables, tables.into_iter().map(change).collect()).await
    }

    /// The claims of a sink to the names of its tables.
    pub(crate) fn names<'a>(&'a self, sink: &'a str) -> NameClaims<'a> {
        NameClaims { status_records: &self.statuses.status_records, sink }
    }

    /// Whether a source waits for a topic that its holder has left.
    pub(crate) fn is_vacated(&self, source: &str, topic: &str) -> bool {
        self.get(source, topic).is_some_and(|claim| match claim.state {
            ClaimState::Waiting(holder) => self.is_deleted(&holder),
            ClaimState::Released => true,
            ClaimState::Unread | ClaimState::Writing => false,
        })
    }

    /// All claims up to the end of the status topic, which the replay may not have reached.
    pub(crate) async fn logged(&self) -> Result<Vec<TopicClaim>> {
        Ok(self.statuses.status_records.read_topic().await?.topic_claims.select(|_| true))
    }

    /// Stores the claims that have changed.
    pub(crate) async fn store(&self, claims: &[TopicClaim]) -> Result<()> {
        self.write(claims.iter().map(|claim| (key(claim), Some(claim.clone()))).collect()).await
    }

    /// Stores a note of a source, and waits until it is durable.
    pub(crate) async fn store_note(&self, source: &str, note: &Diagnostic) {
        self.statuses.put_gap(source, note);
        self.statuses.flush().await;
    }

    /// Removes claims, and the active topics that would take their place.
    pub async fn remove(&self, claims: &[TopicClaim]) -> Result<()> {
        for claim in claims {
            self.statuses.remove(StatusKey::Topic { connector: claim.source.clone(), topic: claim.topic.clone() });
        }
        self.write(claims.iter().map(|claim| (key(claim), None)).collect()).await
    }

    /// Frees the topics of a deleted source. Its claims last as long as its offsets, because a source that resumes
    /// from those relies on the records in its topics. They hold no topic while no connector has the name.
    /// A deleted sink loses its names.
    pub async fn release(&self, source: &str, has_offsets: bool) -> Result<()> {
        self.names(source).remove_all().await?;
        if !has_offsets {
            self.store_waiting(self.waiting_tables(source), false).await?;
        }

        let claims = self.statuses.status_records.topic_claims.select(|claim| claim.source == source);
        let released = |claim: TopicClaim| {
            let is_pending = claim.state != ClaimState::Writing;
            let state = if is_pending { ClaimState::Released } else { ClaimState::Writing };
            (key(&claim), (is_pending || has_offsets).then_some(TopicClaim { state, ..claim }))
        };
        self.write(claims.into_iter().map(released).collect()).await
    }

    async fn write(&self, changes: Vec<(String, Option<TopicClaim>)>) -> Result<()> {
        let status_records = &self.statuses.status_records;
        status_records.store_all(&status_records.topic_claims, changes).await
    }
}

fn key(claim: &TopicClaim) -> String {
    format!("{}/{}", claim.topic, claim.source)
}
