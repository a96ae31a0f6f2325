//! Finds the history and the topic of a change log's table, also under a name that only a backlog still has. Pure.

use super::History;
use std::collections::{BTreeMap, HashMap, HashSet};

/// What one history says about its table's names.
#[derive(Debug)]
pub struct Route {
    /// The table's present name.
    pub name: String,
    /// Identifies the history through renames. It is the topic, unless an earlier release has given that to several tables.
    pub key: String,
    /// The name under which the table has got its topic.
    pub first_name: String,
    /// The names that it has had in that topic.
    pub former_names: Vec<String>,
    topic: String,
    named_topic: Option<String>,
    id: Option<u64>,
}

impl Route {
    /// Whether its topic is that of another name, or has a suffix.
    pub fn has_other_topic(&self) -> bool {
        self.named_topic.is_some()
    }

    fn had_name(&self, name: &str) -> bool {
        self.former_names.iter().any(|former| former == name)
    }
}

/// An index of all histories at one moment.
#[derive(Debug, Default)]
pub struct Routes {
    by_name: HashMap<String, Route>,
    /// The present names, by the ids of captured tables, by keys, and by former names.
    by_id: HashMap<u64, String>,
    by_key: HashMap<String, String>,
    by_former_name: HashMap<String, String>,
    /// The topics that tables with other names have.
    kept_topics: HashSet<String>,
}

impl Routes {
    pub(super) fn of(histories: &BTreeMap<String, History>) -> Self {
        let mut routes = Self::default();

        // A captured table replaces a gone one with the same topic.
        let with_state = |is_gone: bool| histories.iter().filter(move |(_, history)| history.is_gone == is_gone);
        for (name, history) in with_state(false).chain(with_state(true)) {
            let History { topic, named_topic, .. } = history;
            let key = if routes.by_key.contains_key(topic) { format!("{topic} {name}") } else { topic.clone() };
            let id = history.identity.as_ref().map(|table| table.id);
            let former_names: Vec<_> = history.names.former.iter().map(|former| former.name.clone()).collect();

            routes.by_key.insert(key.clone(), name.clone());
            routes.by_id.extend(id.map(|id| (id, name.clone())));
            routes.kept_topics.extend(named_topic.as_ref().map(|_| topic.clone()));
            for former in &former_names {
                routes.by_former_name.entry(former.clone()).or_insert_with(|| name.clone());
            }

            let route = Route {
                name: name.clone(),
                key,
                first_name: history.names.first.as_ref().unwrap_or(name).clone(),
                former_names,
                topic: topic.clone(),
                named_topic: named_topic.clone(),
                id,
            };
            routes.by_name.insert(name.clone(), route);
        }
        routes
    }

    /// Whether any table has been renamed in its topic, or has another topic than its name's.
    pub fn has_moves(&self) -> bool {
        !self.by_former_name.is_empty() || !self.kept_topics.is_empty()
    }

    /// The route of the table that has this name, or else of the one that has had it.
    pub fn named(&self, name: &str) -> Option<&Route> {
        self.by_name.get(name).or_else(|| self.by_name.get(self.by_former_name.get(name)?))
    }

    pub(super) fn with_key(&self, key: &str) -> Option<&Route> {
        self.by_name.get(self.by_key.get(key)?)
    }

    /// The route of the captured table with this id.
    pub fn with_id(&self, id: u64) -> Option<&Route> {
        self.by_name.get(self.by_id.get(&id)?)
    }

    /// The route of a table, if it has this name or has had it in its present topic.
    pub fn own(&self, id: u64, name: &str) -> Option<&Route> {
        let route = self.with_id(id)?;

        // A renamed table may have had further names between two scans.
        let is_interim = route.first_name != route.name && !self.by_name.contains_key(name);
        (route.name == name || route.had_name(name) || is_interim).then_some(route)
    }

    /// Whether the table with this id has this topic.
    pub fn has_topic(&self, id: u64, topic: &str) -> bool {
        self.with_id(id).is_some_and(|route| route.topic == topic)
    }

    /// The topic for a table's events under a name, unless that is the `named` one, which the name itself would have.
    pub fn topic(&self, id: Option<u64>, name: &str, named: &str) -> Option<&str> {
        let route = id.and_then(|id| self.own(id, name)).or_else(|| self.by_name.get(name))?;
        (route.name != name || route.named_topic.as_deref() == Some(named)).then_some(route.topic.as_str())
    }

    /// Whether only a scan can decide the topic for a table's events under a name, because that may be newer than the last one.
    pub fn needs_scan(&self, id: u64, name: &str, named: &str) -> bool {
        let own = self.with_id(id);
        if own.is_some_and(|route| route.name == name || route.had_name(name)) {
            return false;
        }

        match self.by_name.get(name) {
            Some(namesake) => namesake.has_other_topic() && namesake.id != Some(id),
            None => own.is_some() || self.by_former_name.contains_key(name) || self.kept_topics.contains(named),
        }
    }
}
