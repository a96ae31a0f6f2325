//! Warns when a later layer of the configuration takes away security that an earlier one had set up.

use super::{
    key::{Table, split_list},
    keys,
    settings::Settings,
};
use std::collections::BTreeMap;

/// The security features that are on, each with the key that decides it.
pub(super) type Protections = BTreeMap<&'static str, (Table, &'static str)>;

/// The security features of `settings`.
pub(super) fn of(settings: &Settings) -> Protections {
    let (broker, worker) = (settings.table(Table::Broker), settings.table(Table::Worker));
    let value = |table, key| *(if table == Table::Broker { &broker } else { &worker }).get(key).unwrap_or(&"");
    let (listeners, map) = (keys::broker::LISTENERS.name, "listener.security.protocol.map");
    let protocol = |listener: &str| {
        let name = listener.split("://").next().unwrap_or_default();
        let mapped = split_list(value(Table::Broker, map)).filter_map(|pair| pair.split_once(':'));
        let mut mapped = mapped.filter(|(known, _)| known.trim().eq_ignore_ascii_case(name));
        mapped.next().map_or(name, |(_, protocol)| protocol).to_ascii_uppercase()
    };
    let protocols: Vec<String> = split_list(value(Table::Broker, listeners)).map(protocol).collect();
    // No listener at all exposes nothing.
    let has = |part: &str| protocols.is_empty() || protocols.iter().any(|protocol| protocol.contains(part));
    let all_have = |part: &str| protocols.iter().all(|protocol| protocol.contains(part));
    let (rest, users) = (keys::worker::LISTENERS.name, keys::worker::REST_USERS_FILE.name);
    let has_users =
        [users, keys::worker::REST_EXTENSION_CLASSES.name].iter().any(|key| !value(Table::Worker, key).is_empty());
    let (client_auth, authorizer) = ("ssl.client.auth", "authorizer.class.name");
    let features = [
        ("TLS for Kafka clients", Table::Broker, listeners, has("SSL")),
        ("TLS on every Kafka listener", Table::Broker, listeners, all_have("SSL")),
        ("SASL authentication", Table::Broker, listeners, has("SASL")),
        ("SASL on every Kafka listener", Table::Broker, listeners, all_have("SASL")),
        ("required client certificates", Table::Broker, client_auth, value(Table::Broker, client_auth) == "required"),
        ("ACLs", Table::Broker, authorizer, !value(Table::Broker, authorizer).is_empty()),
        ("HTTPS", Table::Worker, rest, value(Table::Worker, rest).to_ascii_lowercase().starts_with("https:")),
        ("REST authentication", Table::Worker, users, has_users),
    ];
    features.into_iter().filter(|(.., is_on)| *is_on).map(|(what, table, key, _)| (what, (table, key))).collect()
}

/// Adds a warning for each key whose final value turns off one of the `earlier` features.
pub(super) fn warn_of_losses(settings: &mut Settings, earlier: &Protections) {
    let now = of(settings);
    let mut lost: BTreeMap<(Table, &str), Vec<&str>> = BTreeMap::new();
    for (what, key) in earlier.iter().filter(|(what, _)| !now.contains_key(*what)) {
        lost.entry(*key).or_default().push(what);
    }
    for ((table, key), what) in lost {
        let Some((.., setting)) = settings.iter().find(|(of, name, _)| (*of, *name) == (table, key)) else { continue };
        settings.warn(format!(
            "INSECURE OVERRIDE: {table}.{key} = `{}` (from {}) turns off what a configuration file or variable had set up: {}. \
             Remove the override unless you intend this",
            setting.value,
            setting.source,
            what.join(", ")
        ));
    }
}
