//! Decides what the removal of a pipeline deletes and what it keeps. Pure.
//!
//! Something is deleted only if it is known to be the pipeline's, and nothing that stays is known to use it.

use super::facts::{Facts, OwnTopic};
use crate::{
    members::{Member, Members},
    revision, settings,
    v1::{Confirmation, ConfirmationKind, ObjectKind, PipelineKind, PipelineRemoval, RemovalItem},
};
use levada_connector_api::{Diagnostic, Remedy};
use levada_monitor::pipeline::Wiring;
use levada_table_sync::setup::database::{Ownership, ServerObject, ServerObjectKind};
use levada_telemetry::plural::counted;

const DEAD_LETTERS_KEY: &str = "errors.deadletterqueue.topic.name";
const UNSEEN_CLIENTS: &str = "Levada cannot detect consumers that commit no offsets, and it detects only some producers. Check that \
                              no application uses these topics.";
const OLD_DATA: &str = "A new pipeline with the same configuration reads its source from the beginning. If its sink cannot continue \
                        beside the old data, `levada why` names the choice.";

/// An object with the line that describes it.
#[derive(Clone, Debug)]
pub(super) struct Item {
    pub kind: ObjectKind,
    pub name: String,
    pub report: Diagnostic,
}

impl Item {
    pub(super) fn new(kind: ObjectKind, name: &str, message: String) -> Self {
        Self { kind, name: name.to_owned(), report: Diagnostic::note(message) }
    }

    /// Adds the command that removes it. Its operand is the object's name.
    pub(super) fn with_command(mut self, instruction: &str, subcommand: &str) -> Self {
        self.report = self.report.with_remedy(Remedy::levada(instruction, subcommand, &[&self.name], &[]));
        self
    }

    fn shown(&self) -> RemovalItem {
        let Diagnostic { message, remedies, .. } = &self.report;
        let instruction = remedies.first().map(|remedy| format!(". {}:", remedy.instruction)).unwrap_or_default();
        RemovalItem {
            kind: self.kind,
            name: self.name.clone(),
            message: format!("{message}{instruction}"),
            actions: remedies.iter().map(|remedy| remedy.action.to_string()).collect(),
        }
    }
}

impl From<&ServerObject> for Item {
    fn from(object: &ServerObject) -> Self {
        let kind = match object.kind {
            ServerObjectKind::Slot => ObjectKind::Slot,
            ServerObjectKind::Publication => ObjectKind::Publication,
        };
        Self { kind, name: object.name.clone(), report: object.report.clone() }
    }
}

/// The plan of a removal, or its outcome.
#[derive(Debug, Default)]
pub(crate) struct Plan {
    pub(super) removes: Vec<Item>,
    pub(super) keeps: Vec<Item>,
    pub(super) unread_records: u64,
    /// The objects on the source's server that it drops.
    pub(super) droppable: Vec<ServerObject>,
}

impl Plan {
    pub(super) fn new(members: &Members, facts: &Facts) -> Self {
        let mut plan = Self::default();
        plan.add_source(members, facts);
        for sink in &members.sinks {
            plan.add_sink(members, facts, sink);
        }

        // What happens to a group or a topic depends on all connectors that stay.
        let removed = plan.names(ObjectKind::Connector);
        let staying: Vec<_> = members.wiring.iter().filter(|connector| !removed.contains(&connector.name)).collect();
        for sink in members.wiring.iter().filter(|connector| !connector.is_source && removed.contains(&connector.name))
        {
            plan.add_group(facts, sink, &staying);
        }
        for (name, topic) in &facts.own_topics {
            plan.add_topic(members, facts, name, topic, &staying);
        }
        plan.add_unproven_topics(members, facts);
        plan.add_unexamined_topics(members, facts);

        // A sink that stays will still write its records.
        for unread in facts.own_topics.values().map(|topic| &topic.unread).chain(&facts.unread_elsewhere) {
            let of_removed_sinks = unread.iter().filter(|(sink, _)| removed.contains(sink));
            plan.unread_records += of_removed_sinks.map(|(_, records)| *records).max().unwrap_or(0);
        }

        plan.removes.sort_by_key(|item| item.kind);
        plan.keeps.sort_by_key(|item| item.kind);
        plan
    }

    /// The names of the objects of one kind that it removes.
    pub(super) fn names(&self, kind: ObjectKind) -> Vec<String> {
        self.removes.iter().filter(|item| item.kind == kind).map(|item| item.name.clone()).collect()
    }

    /// Notes that an object stays, although the plan was to remove it.
    pub(super) fn keep_after_all(&mut self, item: Item) {
        self.removes.retain(|planned| planned.kind != item.kind || planned.name != item.name);
        self.keeps.push(item);
    }

    fn add_source(&mut self, members: &Members, facts: &Facts) {
        let name = &members.source_name();
        for advice in &facts.unknown_objects {
            let text = format!("connector {name} was already deleted, so its database is not known. {advice}");
            self.keeps.push(Item::new(ObjectKind::Slot, name, text));
        }
        let Some(source) = &members.source else { return };

        self.removes.push(Item::new(ObjectKind::Connector, name, format!("source connector {name}")));
        self.removes.push(Item::new(ObjectKind::Offsets, name, format!("the offsets of {name}")));

        for object in &facts.objects {
            let mut item = Item::from(object);
            if object.ownership != Ownership::Own {
                self.keeps.push(item);
                continue;
            }

            // A plan does not ask the server, which may be down.
            item.report = Diagnostic::note(match object.kind {
                ServerObjectKind::Slot => format!("replication slot {}", item.name),
                ServerObjectKind::Publication => format!("publication {}, if the source's role owns it", item.name),
            });
            self.removes.push(item);
            self.droppable.push(object.clone());
        }

        if !facts.objects.is_empty() {
            let text = "the replica identities of the source's tables stay as they are".to_owned();
            self.keeps.push(Item::new(ObjectKind::ReplicaIdentity, name, text));
        }
        let is_cdc = matches!(members.kind, PipelineKind::Database | PipelineKind::Mirror);
        if is_cdc && source.config.keys().any(|key| settings::hides(key)) {
            let text = format!(
                "the former names of masked and excluded data stay, but the rules do not. A new source named {name} \
                 hides that data only if you give it the same rules"
            );
            self.keeps.push(Item::new(ObjectKind::MaskHistory, name, text));
        }
    }

    fn add_sink(&mut self, members: &Members, facts: &Facts, sink: &Member) {
        let name = &sink.name;
        let place = facts.targets.get(name).filter(|address| !address.is_empty()).map_or("its target", String::as_str);
        self.keeps.push(Item::new(
            ObjectKind::Target,
            name,
            format!("the data that {name} has written stays in {place}"),
        ));

        if let Some(topic) = sink
            .config
            .get(DEAD_LETTERS_KEY)
            .map(|topic| topic.trim())
            .filter(|topic| facts.other_topics.contains(*topic))
        {
            let item = Item::new(
                ObjectKind::Topic,
                topic,
                format!("topic {topic} stays, because it has the dead letter records of {name}"),
            );
            self.keeps.push(item.with_command("Once you no longer need them, run", "topics delete"));
        }

        match other_use_of_sink(members, facts, sink) {
            None => self.removes.push(Item::new(ObjectKind::Connector, name, format!("sink connector {name}"))),
            Some(reason) => {
                let text = format!("sink connector {name} stays with its offsets, because {reason}");
                self.keeps.push(Item::new(ObjectKind::Connector, name, text));
            }
        }
    }

    fn add_group(&mut self, facts: &Facts, sink: &Wiring, staying: &[&Wiring]) {
        let group = &sink.group();
        let sharer = staying.iter().find(|other| !other.is_source && other.group() == *group);
        let is_chosen = sink.config.contains_key("consumer.override.group.id");
        let foreign = facts.groups.get(group).into_iter().flatten().find(|topic| is_chosen && !sink.subscribes(topic));

        let reason = match (sharer, foreign) {
            (Some(other), _) => format!("connector {} uses it too", other.name),
            (None, Some(topic)) => format!("it also reads topic {topic}"),
            (None, None) => {
                self.removes.push(Item::new(ObjectKind::Offsets, &sink.name, format!("the offsets of {}", sink.name)));
                self.removes.push(Item::new(ObjectKind::Group, group, format!("consumer group {group}")));
                return;
            }
        };
        self.keeps.push(Item::new(ObjectKind::Group, group, format!("consumer group {group} stays, because {reason}")));
    }

    fn add_topic(&mut self, members: &Members, facts: &Facts, name: &str, topic: &OwnTopic, staying: &[&Wiring]) {
        let by_connector = || staying.iter().find_map(|connector| use_by_connector(connector, name));
        let by_producer = || topic.has_other_producer.then(|| "another producer has written to it".to_owned());
        match by_connector().or_else(|| self.use_by_groups(members, facts, name)).or_else(by_producer) {
            Some(reason) => self.keep_topic(name, &reason),
            None => {
                self.unread_records += if topic.is_metadata { 0 } else { topic.unsubscribed_records };
                self.removes.push(Item::new(ObjectKind::Topic, name, format!("topic {name}")));
            }
        }
    }

    /// The groups of sinks do not count here, unless a removed sink's group stays. Their subscriptions say more than their offsets.
    fn use_by_groups(&self, members: &Members, facts: &Facts, topic: &str) -> Option<String> {
        let is_kept = |group: &str| self.keeps.iter().any(|item| item.kind == ObjectKind::Group && item.name == group);
        let is_of_sink = |group: &str| {
            members.wiring.iter().any(|sink| !sink.is_source && sink.cluster.is_none() && sink.group() == group)
                || members.mirror.as_ref().is_some_and(|mirror| group == format!("connect-{}", mirror.sink()))
        };

        let readers = facts
            .groups
            .iter()
            .filter(|(group, topics)| topics.contains(topic) && (is_kept(group) || !is_of_sink(group)));
        let readers: Vec<_> = readers.map(|(group, _)| group.as_str()).collect();
        match readers[..] {
            [] => None,
            [group] => Some(format!("consumer group {group} reads it")),
            _ => Some(format!("the consumer groups {} read it", readers.join(", "))),
        }
    }

    /// The topics that look like the pipeline's, and may be anyone's.
    fn add_unproven_topics(&mut self, members: &Members, facts: &Facts) {
        let Some(source) = members.wiring_of(&members.source_name()) else { return };
        if source.cluster.is_some() {
            source.written.iter().for_each(|topic| {
                self.keeps.push(Item::new(
                    ObjectKind::Topic,
                    topic,
                    format!("topic {topic} stays, because it is in another cluster"),
                ));
            });
            return;
        }

        let looks_own = |topic: &&String| source.written.contains(*topic) || source.has_cdc_prefix(topic);
        for topic in facts.other_topics.iter().filter(looks_own) {
            let is_listed = self.keeps.iter().any(|item| item.kind == ObjectKind::Topic && item.name == *topic);
            let has_owner =
                members.wiring.iter().any(|other| other.name != source.name && other.written.contains(topic));
            if !is_listed && !has_owner {
                self.keep_topic(topic, &format!("{} is not known to have written it", source.name));
            }
        }
    }

    /// The topics of a mirror whose users could not be listed.
    fn add_unexamined_topics(&mut self, members: &Members, facts: &Facts) {
        let Some((mirror, cause)) = members.mirror.as_ref().zip(facts.usage_error.as_ref()) else { return };

        let topics = format!("{}.*", mirror.topic_prefix());
        let text = format!(
            "the topics {topics} stay, because their readers are not known: {cause}; `levada topics delete` deletes them"
        );
        self.keeps.push(Item::new(ObjectKind::Topic, &topics, text));
    }

    fn keep_topic(&mut self, name: &str, reason: &str) {
        let item = Item::new(ObjectKind::Topic, name, format!("topic {name} stays, because {reason}"));
        self.keeps.push(item.with_command("Once nothing needs it, run", "topics delete"));
    }

    /// Why the removal needs a flag, if it does.
    pub(super) fn confirmation(&self) -> Option<Confirmation> {
        let records = counted(self.unread_records, "record has", "records have");
        let message = format!("{records} not been written by a sink, and will never reach the target.");
        (self.unread_records > 0).then_some(Confirmation { kind: ConfirmationKind::DiscardUnread, message })
    }

    pub(crate) fn shown(&self, members: &Members) -> PipelineRemoval {
        PipelineRemoval {
            name: members.name.clone(),
            revision: revision::of(members),
            removes: self.removes.iter().map(Item::shown).collect(),
            keeps: self.keeps.iter().map(Item::shown).collect(),
            notes: [UNSEEN_CLIENTS, OLD_DATA].map(str::to_owned).into(),
            unread_records: self.unread_records,
            confirmations: Vec::from_iter(self.confirmation()),
        }
    }

    /// What stays, apart from what always does, each with the way to remove it.
    pub(crate) fn leftovers(&self) -> Vec<String> {
        let always = [ObjectKind::Target, ObjectKind::ReplicaIdentity, ObjectKind::MaskHistory];
        self.keeps.iter().filter(|item| !always.contains(&item.kind)).map(|item| item.report.to_string()).collect()
    }
}

/// Why a sink is more than a part of this pipeline.
fn other_use_of_sink(members: &Members, facts: &Facts, sink: &Member) -> Option<String> {
    if members.mirror.as_ref().is_some_and(|mirror| mirror.sink() == sink.name) {
        return None;
    }
    if !sink.shared_with.is_empty() {
        return Some(format!("it also reads the topics of pipeline {}", sink.shared_with.join(", ")));
    }

    let wiring = members.wiring_of(&sink.name)?;
    if wiring.has_unknown_topics() {
        return Some("its topics are not known".to_owned());
    }

    // A named topic counts before it exists. One that the source declares is never foreign.
    let source = members.wiring_of(&members.source_name());
    let is_expected = |topic: &&String| {
        facts.own_topics.contains_key(*topic) || source.is_some_and(|source| source.has_cdc_prefix(topic))
    };
    let awaited = wiring.named.iter().filter(|topic| !is_expected(topic) && !facts.orphaned_topics.contains(*topic));
    let existing = facts.other_topics.iter().filter(|topic| wiring.cluster.is_none() && wiring.subscribes(topic));
    let foreign = existing.chain(awaited).find(|topic| !members.has_topic(topic))?;
    Some(format!("it also reads topic {foreign}"))
}

/// How a connector uses a topic of the worker's cluster.
fn use_by_connector(connector: &Wiring, topic: &str) -> Option<String> {
    if connector.cluster.is_some() {
        return None;
    }

    let will_write = connector.written.is_empty() && connector.prefixes.iter().any(|prefix| topic.starts_with(prefix));
    let names_it =
        |(key, value): (&String, &String)| (key.ends_with("topic") || key == DEAD_LETTERS_KEY) && value.trim() == topic;
    let verb = if connector.subscribes(topic) {
        "reads"
    } else if connector.written.contains(topic) {
        "writes"
    } else if will_write || connector.has_unknown_topics() || connector.config.iter().any(names_it) {
        "may use"
    } else {
        return None;
    };
    Some(format!("connector {} {verb} it", connector.name))
}
