//! `LEVADA_*` variables.

use super::{
    key::{KeyDef, Kind, Table},
    suggest::nearest,
};

/// The short variables of the CLI, each with the key that it sets.
const SHORT: [(&str, &str); 7] = [
    ("LEVADA_DATA_DIR", "node.data.dir"),
    ("LEVADA_KAFKA_LISTEN", "broker.listeners"),
    ("LEVADA_REST_LISTEN", "worker.listeners"),
    ("LEVADA_PLUGIN_PATH", "worker.plugin.path"),
    ("LEVADA_BROKER_ID", "broker.node.id"),
    ("LEVADA_BROKER_RACK", "broker.broker.rack"),
    ("LEVADA_NODE_ID", "broker.node.id"),
];

/// `LEVADA_DEFAULT_X` means what `LEVADA_X` does, but files override it. A container image sets its addresses this way.
pub(super) const DEFAULT_PREFIX: &str = "LEVADA_DEFAULT_";

/// What one variable means.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Meaning {
    /// A full key.
    Key(String),
    /// Not a setting of Levada.
    Other,
    /// A `LEVADA_*` variable that matches no key, with the closest valid name.
    Unknown(Option<String>),
}

/// Looks up one variable's name.
pub(crate) fn meaning(variable: &str, keys: &[KeyDef]) -> Meaning {
    if let Some(rest) = variable.strip_prefix(DEFAULT_PREFIX) {
        return meaning(&format!("LEVADA_{rest}"), keys);
    }
    if let Some((_, key)) = SHORT.iter().find(|(name, _)| *name == variable) {
        return Meaning::Key((*key).to_owned());
    }
    let Some(table) = Table::ALL.into_iter().find(|table| variable.starts_with(&variable_prefix(*table))) else {
        return Meaning::Other;
    };
    let of_table = || keys.iter().filter(move |key| key.table == table);
    if let Some(key) = of_table().find(|key| key.kind != Kind::Prefix && variable_of(key) == variable) {
        return Meaning::Key(key.full_name());
    }
    let below = of_table().filter(|key| key.kind == Kind::Prefix).find_map(|key| {
        let rest = variable.strip_prefix(&variable_of(key)).filter(|rest| !rest.is_empty())?;
        Some(format!("{}{}", key.full_name(), rest.to_ascii_lowercase().replace('_', ".")))
    });
    match below {
        Some(key) => Meaning::Key(key),
        None if of_a_container_platform(variable) => Meaning::Other,
        None => {
            let names: Vec<String> = of_table().filter(|key| key.kind.is_used()).map(variable_of).collect();
            Meaning::Unknown(nearest(variable, names.iter().map(String::as_str)).map(str::to_owned))
        }
    }
}

fn variable_prefix(table: Table) -> String {
    format!("LEVADA_{}_", table.name().to_ascii_uppercase())
}

fn variable_of(key: &KeyDef) -> String {
    let name = key.name.to_ascii_uppercase().replace(['.', '-'], "_");
    format!("{}{name}", variable_prefix(key.table))
}

/// Whether a container platform set this variable. Kubernetes sets variables for every service, and a service may well
/// be called `levada-broker`.
fn of_a_container_platform(variable: &str) -> bool {
    ["_SERVICE_HOST", "_SERVICE_PORT", "_PORT"].iter().any(|end| variable.ends_with(end))
        || variable.contains("_SERVICE_PORT_")
        || (variable.contains("_PORT_") && variable.contains("_TCP"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::keys::own_keys;

    #[test]
    fn variables_name_keys_by_table() {
        let keys = own_keys();
        let key = |name: &str| meaning(name, &keys);
        assert_eq!(
            key("LEVADA_WORKER_OFFSET_FLUSH_INTERVAL_MS"),
            Meaning::Key("worker.offset.flush.interval.ms".into())
        );
        assert_eq!(key("LEVADA_WORKER_KEY_CONVERTER"), Meaning::Key("worker.key.converter".into()));
        assert_eq!(
            key("LEVADA_WORKER_KEY_CONVERTER_SCHEMAS_ENABLE"),
            Meaning::Key("worker.key.converter.schemas.enable".into())
        );
        assert_eq!(key("LEVADA_DATA_DIR"), Meaning::Key("node.data.dir".into()));
        assert_eq!(key("PATH"), Meaning::Other);
        assert_eq!(key("LEVADA_WORKER_PORT_8083_TCP_ADDR"), Meaning::Other);
        assert_eq!(
            key("LEVADA_WORKER_OFSET_FLUSH_INTERVAL_MS"),
            Meaning::Unknown(Some("LEVADA_WORKER_OFFSET_FLUSH_INTERVAL_MS".into()))
        );
    }
}
