//! Keeps the members' targets up to date with their subscriptions and with the topics that exist.

use std::collections::{BTreeMap, BTreeSet};

use regex::{Regex, RegexBuilder};
use ring::digest;
use uuid::Uuid;

use super::assignor::{Assignor, Subscriber};
use super::member::{Member, NAME_OVERHEAD};
use super::{ConsumerGroup, RecordKey};
use crate::group::TopicLookup;
use crate::group::machine::Now;

/// Memory that a compiled regular expression may take (invariant 9).
const REGEX_BYTES: usize = 4 << 20;

/// Compiles a subscription's regular expression. It must match a topic's whole name.
pub(crate) fn compile_regex(pattern: &str) -> Result<Regex, regex::Error> {
    let compile = |pattern: &str| RegexBuilder::new(pattern).size_limit(REGEX_BYTES).build();
    // Alone first: the brackets around it would make `a)(b` valid.
    compile(pattern)?;
    compile(&format!("^(?:{pattern})$"))
}

/// The topics that a regular expression matches.
#[derive(Debug)]
pub(super) struct ResolvedRegex {
    pub topics: BTreeSet<String>,
    /// The [`TopicLookup::version`] that was searched.
    pub version: i64,
    pub resolved_at_ms: i64,
    /// Memory that `topics` takes.
    pub bytes: usize,
}

impl ResolvedRegex {
    pub(super) fn new(topics: BTreeSet<String>, version: i64, resolved_at_ms: i64) -> Self {
        let bytes = topics.iter().map(|name| name.len() + NAME_OVERHEAD).sum();
        Self { topics, version, resolved_at_ms, bytes }
    }
}

/// The existing topics that any member subscribes to.
#[derive(Debug, Default)]
pub(super) struct SubscribedTopics {
    /// Id and number of partitions.
    by_name: BTreeMap<String, (Uuid, i32)>,
    /// The [`TopicLookup::version`] that they were read at; `None` if they must be read again.
    version: Option<i64>,
    /// Stored with the group epoch, so that the next coordinator sees whether the topics have changed.
    pub hash: i64,
}

impl ConsumerGroup {
    /// The assignor that most members ask for.
    pub(crate) fn assignor(&self) -> Assignor {
        let votes = |assignor| {
            self.members.values().filter(|member| member.metadata.subscription.assignor == Some(assignor)).count()
        };
        if votes(Assignor::Range) > votes(Assignor::Uniform) { Assignor::Range } else { Assignor::Uniform }
    }

    /// The names that a member subscribes to, directly or through its regular expression.
    pub(crate) fn topics_of<'a>(&'a self, member: &'a Member) -> impl Iterator<Item = &'a String> {
        let subscription = &member.metadata.subscription;
        let resolved = subscription.regex.as_ref().and_then(|regex| self.regexes.get(regex));
        subscription.topics.iter().chain(resolved.into_iter().flat_map(|resolved| &resolved.topics))
    }

    pub(super) fn subscriptions_changed(&mut self) {
        let used: BTreeSet<_> =
            self.members.values().filter_map(|member| member.metadata.subscription.regex.as_ref()).collect();
        let unused = self.regexes.keys().filter(|regex| !used.contains(regex));
        self.changed.extend(unused.cloned().map(RecordKey::Regex));
        self.regexes.retain(|regex, _| used.contains(regex));
        self.topics.version = None;
        self.raise_epoch();
    }

    /// All changes between two assignments share one epoch.
    fn raise_epoch(&mut self) {
        self.epoch = self.epoch.max(self.assignment_epoch.saturating_add(1));
        self.changed.insert(RecordKey::Group);
    }

    /// Matches a member's regular expression against the topics that it may describe, if topics or permissions may have changed.
    pub(super) fn resolve_regex(
        &mut self,
        id: &str,
        lookup: &dyn TopicLookup,
        may_describe: &dyn Fn(&str) -> bool,
        now: Now,
    ) {
        let Some(pattern) = self.members.get(id).and_then(|member| member.metadata.subscription.regex.clone()) else {
            return;
        };
        let (version, before) = (lookup.version(), self.regexes.get(&pattern));
        if before.is_some_and(|before| before.version == version) {
            return;
        }
        let Ok(regex) = compile_regex(&pattern) else { return };
        let topics: BTreeSet<_> =
            lookup.names().into_iter().filter(|name| regex.is_match(name) && may_describe(name)).collect();
        if before.is_none_or(|before| before.topics != topics) {
            self.changed.insert(RecordKey::Regex(pattern.clone()));
            self.subscriptions_changed();
        }
        self.regexes.insert(pattern, ResolvedRegex::new(topics, version, now.wall_ms));
    }

    /// Computes new targets if members, subscriptions or topics have changed.
    pub(super) fn update_targets(&mut self, lookup: &dyn TopicLookup, now: Now) {
        let version = Some(lookup.version());
        if self.topics.version != version {
            let names: BTreeSet<_> = self.members.values().flat_map(|member| self.topics_of(member)).collect();
            let by_name =
                names.into_iter().filter_map(|name| Some((name.clone(), lookup.id_and_size(name)?))).collect();
            let hash = hash_of(&by_name);
            if hash != self.topics.hash {
                self.raise_epoch();
            }
            self.topics = SubscribedTopics { by_name, version, hash };
        }
        if self.assignment_epoch != self.epoch {
            self.assign(now);
        }
    }

    pub(super) fn assign(&mut self, now: Now) {
        let known = &self.topics.by_name;
        let subscribers: Vec<_> = self
            .members
            .iter()
            .map(|(id, member)| Subscriber {
                name: member.metadata.instance_id.as_ref().unwrap_or(id),
                topics: self.topics_of(member).filter_map(|name| Some(known.get(name)?.0)).collect(),
                before: &member.target,
            })
            .collect();
        let targets = self.assignor().assign(&subscribers, &known.values().copied().collect());
        for ((id, member), target) in self.members.iter_mut().zip(targets) {
            if member.target != target {
                member.target = target;
                self.changed.insert(RecordKey::Target(id.clone()));
            }
        }
        (self.assignment_epoch, self.assigned_at_ms) = (self.epoch, now.wall_ms);
        self.changed.insert(RecordKey::AssignmentEpoch);
    }
}

fn hash_of(topics: &BTreeMap<String, (Uuid, i32)>) -> i64 {
    let mut hash = digest::Context::new(&digest::SHA256);
    for (id, partitions) in topics.values() {
        hash.update(id.as_bytes());
        hash.update(&partitions.to_be_bytes());
    }
    hash.finish().as_ref().first_chunk().map_or(0, |bytes| i64::from_be_bytes(*bytes))
}
