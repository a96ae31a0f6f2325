//! The keys of Apache Kafka's own configuration files that Levada does not use.
//!
//! Users reuse their existing files. A key that has no effect is accepted and named in one warning. A value that
//! affects data or safety in a way that Levada does not implement is rejected with the reason ([`GUARDED`]). The names
//! are listed in `kafka_keys.txt`.

use super::key::{Harmless, KeyDef, Kind, Table};
use levada_broker::config::topic_keys::TOPIC_KEYS;
use std::collections::BTreeSet;

const NAMES: &str = include_str!("kafka_keys.txt");

/// Keys whose values are rejected unless they match Levada's behaviour, with the reason.
const GUARDED: &[(Table, &str, Harmless, &str)] = &[
    (
        Table::Broker,
        "alter.config.policy.class.name",
        Harmless::Values(&[""]),
        "is not supported: Levada runs no policy classes, so every change of a configuration would pass. Leave the key empty to accept that",
    ),
    (
        Table::Broker,
        "controller.quorum.bootstrap.servers",
        Harmless::OneElement,
        "is not supported: Levada's nodes form a cluster by --join, not by this list. Name one server or none",
    ),
    (
        Table::Broker,
        "controller.quorum.voters",
        Harmless::OneElement,
        "is not supported: Levada's nodes form a cluster by --join, not by this list. Name one voter or none",
    ),
    (
        Table::Broker,
        "create.topic.policy.class.name",
        Harmless::Values(&[""]),
        "is not supported: Levada runs no policy classes, so every new topic would pass. Leave the key empty to accept that",
    ),
    (
        Table::Broker,
        "log.cleaner.enable",
        Harmless::Values(&["true"]),
        "is not supported: Levada always compacts topics whose cleanup.policy has compact. Set that to delete where all records must stay",
    ),
    (
        Table::Broker,
        "log.message.timestamp.difference.max.ms",
        Harmless::Values(&["9223372036854775807"]),
        "has other names now: set log.message.timestamp.before.max.ms and log.message.timestamp.after.max.ms",
    ),
    (
        Table::Broker,
        "principal.builder.class",
        Harmless::Values(&["", "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder"]),
        "is not supported: Levada runs no such class, so ACLs would see other user names. Use ssl.principal.mapping.rules, and leave the key empty",
    ),
    (
        Table::Broker,
        "process.roles",
        Harmless::With("broker"),
        "is not supported: a Levada node is always a broker, and its own controller",
    ),
    (
        Table::Broker,
        "rsm.config.encryption.enabled",
        Harmless::Values(&["false"]),
        "is not supported: Levada does not encrypt the objects that it uploads. Enable the bucket's encryption, and set the key to false",
    ),
    (
        Table::Worker,
        "admin.listeners",
        Harmless::Values(&[]),
        "is not supported: the administrative resources are served on worker.listeners, with all others. Remove the key to accept that",
    ),
    (Table::Worker, "rest.host.name", Harmless::Values(&[""]), "has another name now: set listeners=http://HOST:PORT"),
    (Table::Worker, "rest.port", Harmless::Values(&["8083"]), "has another name now: set listeners=http://HOST:PORT"),
];

/// Unused keys that get their own log line, each with a description of what applies instead.
const INSTEAD: &[(Table, &str, &str)] = &[
    (Table::Broker, "log.dir", "the data is where node.data.dir says"),
    (Table::Broker, "log.dirs", "the data is where node.data.dir says"),
    (Table::Broker, "metadata.log.dir", "the data is where node.data.dir says"),
    (
        Table::Worker,
        "offset.storage.file.filename",
        "source offsets are in the topic that offset.storage.topic names, so sources that ran with that file start from the beginning",
    ),
];

/// Kafka's keys that are not among `used`.
pub(super) fn kafka_keys(used: &[KeyDef]) -> Vec<KeyDef> {
    let known: BTreeSet<(Table, &str)> = used.iter().map(|key| (key.table, &*key.name)).collect();
    let below: Vec<(Table, &str)> =
        used.iter().filter(|key| key.kind == Kind::Prefix).map(|key| (key.table, &*key.name)).collect();
    let mut keys = Vec::new();
    let mut add = |table: Table, name: String, kind: Kind| {
        let covered = below.iter().any(|(of, prefix)| *of == table && name.starts_with(prefix));
        if !covered && !known.contains(&(table, name.as_str())) {
            keys.push(KeyDef {
                table,
                name: name.into(),
                kind,
                default: None,
                doc: "Without effect in Levada.".into(),
            });
        }
    };
    for (table, name) in names() {
        add(table, name.to_owned(), kind(table, name));
    }
    // The configs that Connect gives its internal topics when it creates them.
    for store in ["config", "offset", "status"] {
        for topic_key in TOPIC_KEYS {
            add(Table::Worker, format!("{store}.storage.{}", topic_key.name), Kind::NoEffect(""));
        }
    }
    keys
}

fn names() -> impl Iterator<Item = (Table, &'static str)> {
    let mut table = Table::Broker;
    NAMES.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).filter_map(move |line| {
        match line.strip_prefix('[').and_then(|line| line.strip_suffix(']')).and_then(Table::parse) {
            Some(next) => {
                table = next;
                None
            }
            None => Some((table, line)),
        }
    })
}

fn kind(table: Table, name: &str) -> Kind {
    let guarded = GUARDED.iter().find(|(of, key, ..)| *of == table && *key == name);
    if let Some((_, _, harmless, reason)) = guarded {
        return Kind::Guarded(*harmless, reason);
    }
    let instead = INSTEAD.iter().find(|(of, key, _)| *of == table && *key == name);
    Kind::NoEffect(instead.map_or("", |(.., text)| text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_rule_is_about_a_key_of_the_list() {
        let names: BTreeSet<_> = names().collect();
        let ruled = GUARDED.iter().map(|rule| (rule.0, rule.1)).chain(INSTEAD.iter().map(|rule| (rule.0, rule.1)));
        for rule in ruled {
            assert!(names.contains(&rule), "{rule:?}");
        }
        assert!(names.len() > 500);
    }
}
