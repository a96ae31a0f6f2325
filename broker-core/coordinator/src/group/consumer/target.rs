//! Keeps the members' targets up to date with their subscriptions and with the topics that exist.

use std::collections::{BTreeMap, BTreeSet};

use regex::{Regex, RegexBuilder};
use ring::digest;
use uuid::Uuid;

use super::assignor::Subscriber;
use super::member::{Member, NAME_OVERHEAD};
use super::members::Members;
use super::partition::Partition;
use super::record_key::{Changes, RecordKey};
use crate::group::TopicLookup;
use crate::group::machine::Now;

/// Memory that a compiled regular expression may take (invariant 9).
const REGEX_BYTES: usize = 4 << 20;

/// Compiles a subscription's regular expression. It must match a topic's whole name.
pub(crate) fn compile_regex(pattern: &str) -> Result<Regex, regex::Error> {
    let compile = |pattern: &str| RegexBuilder::new(pattern).size_limit(REGEX_BYTES).build();
    // Compile the pattern alone first: the enclosing group would make `a)(b` valid.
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

/// The members' subscriptions, resolved against the topics that exist.
#[derive(Debug, Default)]
pub(super) struct Subscriptions {
    regexes: BTreeMap<String, ResolvedRegex>,
    /// Id and partition count of each subscribed topic.
    topics: BTreeMap<String, (Uuid, i32)>,
    /// The [`TopicLookup::version`] at which `topics` was read, or `None` if it is stale.
    version: Option<i64>,
    /// A hash of `topics`. It is stored with the group epoch, so that the next coordinator detects changed topics.
    hash: i64,
}

impl Subscriptions {
    pub(super) fn restore(regexes: BTreeMap<String, ResolvedRegex>, hash: i64) -> Self {
        Self { regexes, hash, ..Self::default() }
    }

    pub(super) fn regexes(&self) -> &BTreeMap<String, ResolvedRegex> {
        &self.regexes
    }

    pub(super) fn hash(&self) -> i64 {
        self.hash
    }

    /// Memory used by the matches of the regular expressions.
    pub(super) fn bytes(&self) -> usize {
        self.regexes.values().map(|resolved| resolved.bytes).sum()
    }

    /// The names that a member subscribes to, directly or through its regular expression.
    pub(super) fn topics_of<'a>(&'a self, member: &'a Member) -> impl Iterator<Item = &'a String> {
        let subscription = &member.metadata.subscription;
        let resolved = subscription.regex.as_ref().and_then(|regex| self.regexes.get(regex));
        subscription.topics.iter().chain(resolved.into_iter().flat_map(|resolved| &resolved.topics))
    }

    /// Marks the topics as stale and drops the regular expressions that no member uses.
    pub(super) fn invalidate(&mut self, members: &Members, changed: &mut Changes) {
        let used: BTreeSet<_> =
            members.values().filter_map(|member| member.metadata.subscription.regex.as_ref()).collect();
        let unused = self.regexes.keys().filter(|regex| !used.contains(regex));
        changed.extend(unused.cloned().map(RecordKey::Regex));
        self.regexes.retain(|regex, _| used.contains(regex));
        self.version = None;
        if members.is_empty() {
            self.topics.clear();
            self.hash = 0;
        }
    }

    /// Matches `pattern` against the topics that the member may describe, if topics or permissions may have changed.
    /// Returns whether the matches changed.
    pub(super) fn resolve_regex(
        &mut self,
        pattern: &str,
        lookup: &dyn TopicLookup,
        may_describe: &dyn Fn(&str) -> bool,
        now: Now,
        changed: &mut Changes,
    ) -> bool {
        let (version, before) = (lookup.version(), self.regexes.get(pattern));
        if before.is_some_and(|before| before.version == version) {
            return false;
        }
        let Ok(regex) = compile_regex(pattern) else { return false };
        let topics: BTreeSet<_> =
            lookup.names().into_iter().filter(|name| regex.is_match(name) && may_describe(name)).collect();
        let differs = before.is_none_or(|before| before.topics != topics);
        if differs {
            changed.insert(RecordKey::Regex(pattern.to_owned()));
        }
        self.regexes.insert(pattern.to_owned(), ResolvedRegex::new(topics, version, now.wall_ms));
        differs
    }

    /// Reads the subscribed topics again if they are stale. Returns whether they changed.
    pub(super) fn refresh(&mut self, members: &Members, lookup: &dyn TopicLookup) -> bool {
        let version = Some(lookup.version());
        if self.version == version {
            return false;
        }
        let names: BTreeSet<_> = members.values().flat_map(|member| self.topics_of(member)).collect();
        self.topics = names.into_iter().filter_map(|name| Some((name.clone(), lookup.id_and_size(name)?))).collect();
        self.version = version;
        let before = std::mem::replace(&mut self.hash, hash_of(&self.topics));
        self.hash != before
    }

    /// Runs the assignor. The targets are in the order of [`Members::iter`].
    pub(super) fn compute_targets(&self, members: &Members) -> Vec<BTreeSet<Partition>> {
        let subscribers: Vec<_> = members
            .iter()
            .map(|(id, member)| Subscriber {
                name: member.metadata.instance_id.as_ref().unwrap_or(id),
                topics: self.topics_of(member).filter_map(|name| Some(self.topics.get(name)?.0)).collect(),
                before: &member.target,
            })
            .collect();
        members.assignor().assign(&subscribers, &self.topics.values().copied().collect())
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
