//! Turns facts about a server into findings. Pure, so that every case can be tested.

use super::{
    Facts, Finding,
    Severity::{Advice, Error, Missing, Transient, Warning},
    TableFacts,
};
use crate::{
    catalog::{PublicationState, TableId},
    config::{GuardrailAction, PublicationMode, SnapshotMode, SourceConfig},
    naming::Naming,
    net::identifier,
    pattern::Patterns,
};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of tables that the prose of one message lists. SQL statements are always complete.
const MAX_NAMES: usize = 20;

/// All findings for these facts.
pub(crate) fn evaluate(config: &SourceConfig, facts: &Facts) -> Vec<Finding> {
    let mut findings = Findings(Vec::new());
    server(config, facts, &mut findings);
    slot(config, facts, &mut findings);
    let of_server = findings.0.len();
    reading(config, facts, &mut findings);
    publication(config, facts, &mut findings);
    if config.preset.is_mirror() && facts.slot.is_some() && facts.publication.is_some() {
        // One table must not stop a mirror that has run before. The task reports each table that it cannot read or publish.
        for finding in findings.0.iter_mut().skip(of_server).filter(|finding| finding.severity == Error) {
            finding.severity = Warning;
        }
    }
    findings.0.extend(super::partitions::evaluate(config, &facts.partitions, facts.publication.is_some()));
    guardrail(config, facts, &mut findings);
    signals(config, facts, &mut findings);
    if config.preset.is_mirror() {
        mirror(facts, &mut findings);
    } else {
        identities(config, facts, &mut findings);
        keys_of_events(config, facts, &mut findings);
        shared_topics(config, facts, &mut findings);
    }
    log(config, facts, &mut findings);
    findings.0
}

struct Findings(Vec<Finding>);

impl Findings {
    fn add(&mut self, key: &'static str, severity: super::Severity, text: String) {
        self.0.push(Finding { key, severity, text });
    }
}

fn server(config: &SourceConfig, facts: &Facts, findings: &mut Findings) {
    if facts.standby && facts.version < 160_000 {
        let text =
            "it is a standby, which supports logical decoding only from PostgreSQL 16; name the primary".to_owned();
        findings.add("database.hostname", Error, text);
    }
    if config.streaming.slot_failover && facts.version < 170_000 {
        let text = "slots are synchronized to a standby only from PostgreSQL 17, so it has no effect on this \
                    server; after a failover the slot is gone, see snapshot.mode=when_needed";
        findings.add("slot.failover", Warning, text.to_owned());
    }
    if facts.wal_level != "logical" {
        let text = format!(
            "wal_level is {}; run as superuser: ALTER SYSTEM SET wal_level = 'logical'; then restart the server",
            facts.wal_level
        );
        findings.add("plugin.name", Error, text);
    }
    if !facts.replication {
        let role = &facts.role;
        let text =
            format!("role {role} may not replicate; run as superuser: ALTER ROLE {} REPLICATION;", identifier(role));
        findings.add("database.user", Error, text);
    }
}

fn slot(config: &SourceConfig, facts: &Facts, findings: &mut Findings) {
    let (name, usage) = (&config.streaming.slot_name, &facts.usage);
    if let Some(slot) = &facts.slot {
        if slot.plugin != "pgoutput" {
            let text = format!(
                "replication slot {name} is of the plug-in \"{}\", not pgoutput; choose another name, or drop it when \
                 nobody uses it: SELECT pg_drop_replication_slot('{name}');",
                slot.plugin
            );
            findings.add("slot.name", Error, text);
        }
        if slot.database != config.connection.dbname {
            let text = format!(
                "replication slot {name} belongs to database {}; slot names are unique per server: choose another name",
                slot.database
            );
            findings.add("slot.name", Error, text);
        }
    } else if usage.slots >= usage.max_slots {
        let idle = match facts.idle_slots.as_slice() {
            [] => String::new(),
            names => format!("drop one that is not used any more ({}), or ", names.join(", ")),
        };
        let text = format!(
            "all of max_replication_slots={} are in use; {idle}run as superuser: ALTER SYSTEM SET \
             max_replication_slots = {}; then restart the server",
            usage.max_slots,
            usage.max_slots + 5
        );
        findings.add("slot.name", Transient, text);
    }
    let streams = facts.slot.as_ref().is_some_and(|slot| slot.active_pid.is_some());
    if usage.senders >= usage.max_senders && !streams {
        let text = format!(
            "all of max_wal_senders={} are in use, see pg_stat_replication; run as superuser: ALTER SYSTEM SET \
             max_wal_senders = {}; then restart the server",
            usage.max_senders,
            usage.max_senders + 5
        );
        findings.add("database.user", Transient, text);
    }
}

/// Checks that the role may read the tables of a snapshot.
fn reading(config: &SourceConfig, facts: &Facts, findings: &mut Findings) {
    use SnapshotMode::{ConfigurationBased, Custom, Never, NoData};
    let reads = match config.initial.mode {
        NoData | Never | Custom => false,
        ConfigurationBased => config.snapshot.based_data,
        _ => true,
    };
    let included = config.snapshot.includes();
    let asked = |table: &&TableFacts| included(&table.id.to_string());
    let hidden: Vec<_> =
        facts.tables.iter().filter(|table| !table.readable).filter(asked).map(|table| &table.id).collect();
    if !reads || hidden.is_empty() {
        return;
    }
    let mut schemas: Vec<_> = hidden.iter().map(|id| identifier(&id.schema)).collect();
    schemas.dedup();
    let role = identifier(&facts.role);
    let text = format!(
        "role {} may not read {} of the captured tables; run as their owner: GRANT USAGE ON SCHEMA {} TO {role}; GRANT SELECT \
         ON {} TO {role};",
        facts.role,
        hidden.len(),
        schemas.join(", "),
        sql_list(&hidden)
    );
    findings.add("database.user", Error, text);
}

fn publication(config: &SourceConfig, facts: &Facts, findings: &mut Findings) {
    let streaming = &config.streaming;
    let (shown, name) = (&streaming.publication_name, identifier(&streaming.publication_name));
    let all: Vec<_> = facts.tables.iter().map(|table| &table.id).collect();
    let create = publishing(facts, &format!("CREATE PUBLICATION {name} FOR TABLE"), &all);
    let add = |tables: &[&TableId]| publishing(facts, &format!("ALTER PUBLICATION {name} ADD TABLE"), tables);
    let missing: Vec<_> = all.iter().copied().filter(|id| !facts.published.contains(id)).collect();
    let some_tables = facts.publication.map(|PublicationState { all_tables, .. }| all_tables);
    match (streaming.publication_mode, some_tables) {
        (PublicationMode::Filtered, _) if all.is_empty() => {
            let text = "no table is selected by the include and exclude lists, so there is nothing to publish";
            findings.add("table.include.list", Error, text.to_owned());
        }
        (PublicationMode::Disabled, None) => {
            let text = format!(
                "publication {shown} does not exist and publication.autocreate.mode is disabled; run: {create}"
            );
            findings.add("publication.name", Error, text);
        }
        (_, None) if facts.standby => {
            let text = format!("publication {shown} does not exist; run on the primary: {create}");
            findings.add("publication.name", Error, text);
        }
        (PublicationMode::AllTables, None) if !facts.superuser => {
            let create =
                if facts.keyless.is_empty() { format!("CREATE PUBLICATION {name} FOR ALL TABLES;") } else { create };
            let text = format!(
                "only a superuser may publish all tables; set publication.autocreate.mode to filtered, or run as \
                 superuser: {create}"
            );
            findings.add("publication.autocreate.mode", Error, text);
        }
        (PublicationMode::AllTables, None) => bystanders(facts, &all, findings),
        (PublicationMode::Filtered | PublicationMode::NoTables, None) => {
            if !facts.may_create {
                let text = format!(
                    "role {role} may not create publications; run as the database's owner: GRANT CREATE ON DATABASE {} TO \
                     {};",
                    identifier(&config.connection.dbname),
                    identifier(&facts.role),
                    role = facts.role
                );
                findings.add("publication.autocreate.mode", Error, text);
            }
            if streaming.publication_mode == PublicationMode::Filtered {
                foreign(config, facts, &all, &create, findings);
            }
        }
        (PublicationMode::Filtered, Some(false)) if !missing.is_empty() => {
            let fix = add(&missing);
            if facts.owns_publication {
                foreign(config, facts, &missing, &fix, findings);
                uncaptured_tables(config, facts, &all, findings);
            } else {
                let text = format!(
                    "publication {shown} belongs to another role and lacks {} of the captured tables; give this connector \
                     a publication.name of its own, or run as its owner: {fix}",
                    missing.len()
                );
                findings.add("publication.name", Error, text);
            }
        }
        (PublicationMode::Filtered, Some(false)) => uncaptured_tables(config, facts, &all, findings),
        (PublicationMode::AllTables | PublicationMode::Disabled | PublicationMode::NoTables, Some(false))
            if !missing.is_empty() =>
        {
            let text = format!(
                "changes of {} of the captured tables are not in publication {shown} and will not be captured; give this connector a \
                 publication.name of its own, or run: {}",
                missing.len(),
                add(&missing)
            );
            findings.add("publication.name", Missing, text);
        }
        _ => {}
    }
}

/// The SQL that publishes `tables` with `statement`. Tables without a replica identity get one first, because the server would
/// otherwise reject the application's UPDATEs and DELETEs.
fn publishing(facts: &Facts, statement: &str, tables: &[&TableId]) -> String {
    let named: BTreeSet<_> = tables.iter().copied().collect();
    let keyless: BTreeSet<_> =
        facts.keyless.iter().filter(|(table, _)| named.contains(table)).map(|(_, keyless)| keyless).collect();
    let mut sql: Vec<_> =
        keyless.iter().map(|id| format!("ALTER TABLE {} REPLICA IDENTITY FULL;", id.quoted())).collect();
    sql.push(format!("{statement} {};", if tables.is_empty() { "...".to_owned() } else { sql_list(tables) }));
    sql.join(" ")
}

/// Tables that are not captured, and whose UPDATEs and DELETEs a publication of all tables would break.
fn bystanders(facts: &Facts, captured: &[&TableId], findings: &mut Findings) {
    let captured: BTreeSet<_> = captured.iter().copied().collect();
    let mut others: BTreeSet<_> = facts.keyless.iter().map(|(_, keyless)| keyless).collect();
    for (_, keyless) in facts.keyless.iter().filter(|(table, _)| captured.contains(table)) {
        others.remove(keyless);
    }
    if others.is_empty() {
        return;
    }
    let text = format!(
        "the connector will publish all tables, and PostgreSQL then rejects UPDATE and DELETE on those without a primary key or \
         another replica identity, although they are not captured ({}); set publication.autocreate.mode to filtered",
        names(&Vec::from_iter(others))
    );
    findings.add("publication.autocreate.mode", Warning, text);
}

/// Tables of the publication that this connector does not capture, and that it leaves there.
fn uncaptured_tables(config: &SourceConfig, facts: &Facts, captured: &[&TableId], findings: &mut Findings) {
    let signals = config.snapshot.source_table();
    let other = |id: &&TableId| !captured.contains(id) && signals.as_ref() != Some(*id);
    let others: Vec<_> = facts.published.iter().filter(other).collect();
    if others.is_empty() {
        return;
    }
    let publication = &config.streaming.publication_name;
    let text = format!(
        "publication {publication} has {} tables that are not captured: their changes are sent and dropped. Where no other \
         connector reads them, run: ALTER PUBLICATION {} DROP TABLE {};",
        others.len(),
        identifier(publication),
        sql_list(&others)
    );
    findings.add("publication.name", Advice, text);
}

/// Checks the number of tables against the configured limit.
fn guardrail(config: &SourceConfig, facts: &Facts, findings: &mut Findings) {
    let max = usize::try_from(config.capture.max_tables).unwrap_or(0);
    if max == 0 || facts.tables.len() <= max {
        return;
    }
    let fails = config.capture.max_tables_action == GuardrailAction::Fail;
    findings.add("guardrail.collections.max", if fails { Error } else { Warning }, too_many(facts.tables.len(), max));
}

/// The message for more captured tables than `guardrail.collections.max`.
pub(crate) fn too_many(tables: usize, max: usize) -> String {
    format!(
        "{tables} tables are captured, more than guardrail.collections.max={max}; narrow table.include.list or raise it"
    )
}

/// Checks the signal table.
fn signals(config: &SourceConfig, facts: &Facts, findings: &mut Findings) {
    let Some(table) = &facts.missing_signals else { return };
    // The table is required only if the connector adds it to a filtered publication.
    let of_all = facts.publication.is_some_and(|state| state.all_tables);
    let needed = config.streaming.publication_mode == PublicationMode::Filtered && !of_all;
    let text = format!(
        "there is no table {table}; run: CREATE TABLE {} (id varchar(42) PRIMARY KEY, type varchar(32) NOT NULL, data \
         varchar(2048));",
        table.quoted()
    );
    findings.add("signal.data.collection", if needed { Error } else { Warning }, text);
}

/// Tables that only their owners may publish.
fn foreign(config: &SourceConfig, facts: &Facts, tables: &[&TableId], fix: &str, findings: &mut Findings) {
    let owned = |id: &TableId| facts.tables.iter().any(|table| table.id == *id && table.owned);
    let foreign: Vec<_> = tables.iter().copied().filter(|id| !owned(id)).collect();
    if facts.superuser || foreign.is_empty() {
        return;
    }
    // A mirror continues to alter its publication and its tables, so publishing them once is not enough.
    let remedy = if config.preset.is_mirror() {
        format!("run as superuser: {}", owning(facts, &foreign))
    } else {
        format!("let a superuser run: {fix} and set publication.autocreate.mode to disabled")
    };
    let text = format!(
        "role {} does not own {} of the captured tables ({}), and only owners publish; {remedy}",
        facts.role,
        foreign.len(),
        names(&foreign)
    );
    findings.add("publication.autocreate.mode", Error, text);
}

/// The SQL that gives the role the privileges of these tables' owners. No owner loses any, and the role becomes no superuser.
fn owning(facts: &Facts, tables: &[&TableId]) -> String {
    let (role, named) = (identifier(&facts.role), tables.iter().copied().collect::<BTreeSet<_>>());
    let (mut owners, mut taken) = (BTreeSet::new(), BTreeSet::new());
    for table in facts.tables.iter().filter(|table| named.contains(&table.id)) {
        match &table.owner {
            Some(owner) => owners.insert(owner),
            None => taken.insert(&table.id),
        };
    }
    // A partition keeps its owner when that of its table changes.
    let partitions = facts.keyless.iter().filter(|(table, _)| taken.contains(table)).map(|(_, keyless)| keyless);
    let taken: BTreeSet<_> = taken.iter().copied().chain(partitions).collect();
    let grants = owners.iter().map(|owner| format!("GRANT {} TO {role};", identifier(owner)));
    let transfers = taken.iter().map(|id| format!("ALTER TABLE {} OWNER TO {role};", id.quoted()));
    grants.chain(transfers).collect::<Vec<_>>().join(" ")
}

/// Finds tables on which the server will reject UPDATE and DELETE.
fn identities(config: &SourceConfig, facts: &Facts, findings: &mut Findings) {
    let set = config
        .streaming
        .replica_identity
        .as_deref()
        .unwrap_or_default()
        .iter()
        .filter_map(|entry| entry.rsplit_once(':'));
    let set = Patterns::new(&set.map(|(table, _)| table).collect::<Vec<_>>());
    let lacks = |table: &&TableFacts| {
        (table.identity == b'n' || table.identity == b'd' && !table.keyed) && !set.matches(&table.id.to_string())
    };
    let lacking: Vec<_> = facts.tables.iter().filter(lacks).map(|table| &table.id).collect();
    if lacking.is_empty() {
        return;
    }
    let sql: Vec<_> = lacking.iter().map(|id| format!("ALTER TABLE {} REPLICA IDENTITY FULL;", id.quoted())).collect();
    let text = format!(
        "neither a primary key nor another replica identity exists in {} of the captured tables, so that the server rejects \
         UPDATE and DELETE on them while they are published; run as their owner: {}",
        lacking.len(),
        sql.join(" ")
    );
    findings.add("replica.identity.autoset.values", Warning, text);
}

/// Checks what `preset=mirror` does to the server.
fn mirror(facts: &Facts, findings: &mut Findings) {
    if facts.standby {
        let text = "it is a standby, and preset=mirror has to alter the publication and the tables; name the primary";
        findings.add("database.hostname", Error, text.to_owned());
    }
    let captured: BTreeSet<_> = facts.tables.iter().map(|table| &table.id).collect();
    let keyless = facts.keyless.iter().filter(|(table, _)| captured.contains(table)).map(|(_, keyless)| keyless);
    let keyless = Vec::from_iter(keyless.collect::<BTreeSet<_>>());
    let sql: Vec<_> = keyless.iter().map(|id| format!("ALTER TABLE {} REPLICA IDENTITY FULL;", id.quoted())).collect();
    let now = match keyless.len() {
        0 => String::new(),
        _ => format!(" For the tables that have no key now, it will run: {}", sql.join(" ")),
    };
    let text = format!(
        "the connector sets REPLICA IDENTITY FULL on each table without a usable key, which takes a short exclusive lock. When \
         the key of a mirrored table is dropped, the server rejects its UPDATEs and DELETEs until then; to avoid that, set \
         REPLICA IDENTITY FULL before you drop a key.{now}"
    );
    findings.add("preset", if keyless.is_empty() { Advice } else { Warning }, text);
    for (text, _) in &facts.unlogged {
        findings.add("preset", Warning, text.clone());
    }
}

/// Finds keys that would be null, which would make the rows of a compacted topic indistinguishable.
fn keys_of_events(config: &SourceConfig, facts: &Facts, findings: &mut Findings) {
    let entries = config.capture.message_key_columns.as_deref().unwrap_or_default();
    for (table, column) in facts.missing_keys.iter().take(MAX_NAMES) {
        // A pattern may also match tables that lack these columns. They keep their own keys.
        let named = entries.split(';').any(|entry| entry.trim().starts_with(&format!("{table}:")));
        let (severity, then) = if named {
            (Error, "column names are case-sensitive")
        } else {
            (Warning, "its events have the table's own key")
        };
        let text = format!("table {table} has no column \"{column}\"; {then}");
        findings.add("message.key.columns", severity, text);
    }
}

/// Finds tables that share a topic, because their names differ only in invalid characters or beyond the maximum length.
fn shared_topics(config: &SourceConfig, facts: &Facts, findings: &mut Findings) {
    let naming = Naming::new(&config.capture, &config.events);
    let mut topics = BTreeMap::<_, Vec<_>>::new();
    for TableFacts { id, .. } in &facts.tables {
        topics.entry(naming.table(&id.schema, &id.name)).or_default().push(id);
    }
    for (topic, tables) in topics.into_iter().filter(|(_, tables)| tables.len() > 1).take(MAX_NAMES) {
        findings.add("topic.prefix", Warning, shared_topic(&topic, &tables));
    }
}

/// The message for tables that share a topic.
pub(crate) fn shared_topic(topic: &str, tables: &[&TableId]) -> String {
    format!(
        "the tables {} share the topic {topic}, where rows of one can't be distinguished from those of another by \
         their keys; exclude all but one with table.exclude.list and capture the others with another connector \
         with its own topic.prefix, slot.name and publication.name",
        names(tables)
    )
}

/// Finds settings and slots that may fill the server's disk.
fn log(config: &SourceConfig, facts: &Facts, findings: &mut Findings) {
    let own = &config.streaming.slot_name;
    let left: Vec<_> = facts.idle_slots.iter().filter(|name| *name != own).map(String::as_str).collect();
    if !left.is_empty() {
        let sql: Vec<_> = left.iter().map(|name| format!("SELECT pg_drop_replication_slot('{name}');")).collect();
        let text = format!(
            "inactive replication slots ({}) retain WAL indefinitely. A failed or stopped connector still needs its slot, \
             and misses changes without it. Only for slots that nothing will use again, run: {}",
            left.join(", "),
            sql.join(" ")
        );
        findings.add("slot.name", Advice, text);
    }
    if facts.endless_log && config.streaming.retained_max == 0 {
        let text = "nothing limits what a slot keeps of the server's log while this connector is stopped; set \
                    slot.retained.max.bytes for the time that it runs, or run as superuser: ALTER SYSTEM SET \
                    max_slot_wal_keep_size = '50GB'; SELECT pg_reload_conf();";
        findings.add("slot.retained.max.bytes", Advice, text.to_owned());
    }
}

/// All of the tables, for an SQL statement.
fn sql_list(tables: &[&TableId]) -> String {
    tables.iter().map(|id| id.quoted()).collect::<Vec<_>>().join(", ")
}

/// A bounded list of quoted table names, for prose.
fn names(tables: &[&TableId]) -> String {
    let mut names: Vec<_> = tables.iter().take(MAX_NAMES).map(|id| id.quoted()).collect();
    if tables.len() > MAX_NAMES {
        names.push("...".to_owned());
    }
    names.join(", ")
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::doctor::facts::SlotFacts;
    use levada_connector_api::{Config, ConnectorConfig};

    pub(crate) fn config(pairs: &[(&str, &str)]) -> SourceConfig {
        let given =
            [("topic.prefix", "p"), ("database.hostname", "h"), ("database.user", "u"), ("database.dbname", "d")];
        let all = given.iter().chain(pairs).map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        SourceConfig::parse(&all.collect::<Config>()).unwrap()
    }

    pub(crate) fn sound() -> Facts {
        let id = TableId { schema: "public".to_owned(), name: "T".to_owned() };
        Facts {
            version: 150_004,
            wal_level: "logical".to_owned(),
            standby: false,
            role: "u".to_owned(),
            superuser: false,
            replication: true,
            may_create: true,
            usage: SlotFacts { slots: 1, max_slots: 10, senders: 1, max_senders: 10 },
            slot: None,
            partitions: crate::doctor::partitions::Partitions::default(),
            publication: None,
            owns_publication: false,
            published: Vec::new(),
            missing_signals: None,
            idle_slots: Vec::new(),
            endless_log: false,
            tables: vec![TableFacts { id, readable: true, owned: true, owner: None, identity: b'd', keyed: true }],
            keyless: Vec::new(),
            missing_keys: Vec::new(),
            unlogged: Vec::new(),
        }
    }

    fn keys(findings: &[Finding]) -> Vec<(&str, crate::doctor::Severity)> {
        findings.iter().map(|finding| (finding.key, finding.severity)).collect()
    }

    #[test]
    fn a_correct_setup_has_no_findings() {
        let filtered = [("publication.autocreate.mode", "filtered")];
        assert_eq!(evaluate(&config(&filtered), &sound()), []);
    }

    #[test]
    fn everything_is_found_at_once() {
        let mut facts = Facts {
            wal_level: "replica".to_owned(),
            replication: false,
            may_create: false,
            usage: SlotFacts { slots: 10, max_slots: 10, senders: 10, max_senders: 10 },
            idle_slots: vec!["old".to_owned()],
            ..sound()
        };
        (facts.tables[0].readable, facts.tables[0].owned, facts.tables[0].keyed) = (false, false, false);
        let findings = evaluate(&config(&[("publication.autocreate.mode", "filtered")]), &facts);
        let expected = [
            ("plugin.name", Error),
            ("database.user", Error),
            ("slot.name", Transient),
            ("database.user", Transient),
            ("database.user", Error),
            ("publication.autocreate.mode", Error),
            ("publication.autocreate.mode", Error),
            ("replica.identity.autoset.values", Warning),
            ("slot.name", Advice),
        ];
        assert_eq!(keys(&findings), expected);
        for (index, sql) in [
            (0, "ALTER SYSTEM SET wal_level"),
            (1, "ALTER ROLE \"u\" REPLICATION"),
            (2, "(old)"),
            (4, "GRANT SELECT ON \"public\".\"T\" TO \"u\";"),
            (5, "GRANT CREATE ON DATABASE \"d\""),
            (6, "FOR TABLE \"public\".\"T\";"),
            (8, "pg_drop_replication_slot('old')"),
            (7, "ALTER TABLE \"public\".\"T\" REPLICA IDENTITY FULL;"),
        ] {
            assert!(findings[index].text.contains(sql), "{}", findings[index].text);
        }
    }

    #[test]
    fn statements_name_every_table() {
        let table = |number| {
            let id = TableId { schema: "public".to_owned(), name: format!("t{number}") };
            TableFacts { id, readable: false, owned: false, owner: None, identity: b'd', keyed: false }
        };
        let tables: Vec<_> = (0..25).map(table).collect();
        let keyless = tables.iter().map(|table| (table.id.clone(), table.id.clone())).collect();
        let findings =
            evaluate(&config(&[("publication.autocreate.mode", "filtered")]), &Facts { tables, keyless, ..sound() });
        let last = "\"public\".\"t24\"";
        let identity = format!("ALTER TABLE {last} REPLICA IDENTITY FULL;");
        for (index, sql) in [(0, &format!("{last} TO")), (1, &format!("{last};")), (1, &identity), (2, &identity)] {
            assert!(findings[index].text.contains(sql), "{sql} is not in {}", findings[index].text);
        }
    }

    #[test]
    fn keys_without_columns_and_a_failover_that_the_server_lacks_are_found() {
        let facts = Facts { missing_keys: vec![(sound().tables[0].id.clone(), "nocol".to_owned())], ..sound() };
        for (entries, severity) in [("public.T:nocol", Error), ("public.*:nocol", Warning)] {
            let keys_of = ("message.key.columns", entries);
            let set = config(&[("publication.autocreate.mode", "filtered"), ("slot.failover", "true"), keys_of]);
            let findings = evaluate(&set, &facts);
            assert_eq!(keys(&findings), [("slot.failover", Warning), ("message.key.columns", severity)]);
            assert!(findings[1].text.contains("public.T") && findings[1].text.contains("nocol"), "{findings:?}");
            assert_eq!(evaluate(&set, &Facts { version: 170_000, ..sound() }), []);
        }
    }

    #[test]
    fn tables_that_share_a_topic_are_reported_together() {
        let mut facts = sound();
        for name in ["таблица", "тарелка", "a b", "a_b", "other"] {
            let mut table = facts.tables[0].clone();
            name.clone_into(&mut table.id.name);
            facts.tables.push(table);
        }
        let findings = evaluate(&config(&[("publication.autocreate.mode", "filtered")]), &facts);
        assert_eq!(keys(&findings), [("topic.prefix", Warning); 2]);
        for (finding, names) in findings.iter().zip([["таблица", "тарелка"], ["a b", "a_b"]]) {
            assert!(names.iter().all(|name| finding.text.contains(&format!("\"{name}\""))), "{findings:?}");
        }
    }

    #[test]
    fn a_publication_is_evaluated_by_its_mode() {
        let by = |mode, facts: &Facts| {
            let findings = evaluate(&config(&[("publication.autocreate.mode", mode)]), facts);
            keys(&findings).into_iter().map(|(key, severity)| (key.to_owned(), severity)).collect::<Vec<_>>()
        };
        let one = |key: &str, severity| vec![(key.to_owned(), severity)];
        let of = |all_tables| Some(PublicationState { all_tables, via_root: false });
        assert_eq!(by("all_tables", &sound()), one("publication.autocreate.mode", Error));
        assert_eq!(by("all_tables", &Facts { superuser: true, ..sound() }), []);
        assert_eq!(by("disabled", &sound()), one("publication.name", Error));
        assert_eq!(by("no_tables", &sound()), []);
        let there = Facts { publication: of(false), ..sound() };
        assert_eq!(by("disabled", &there), one("publication.name", Missing));
        assert_eq!(by("filtered", &there), one("publication.name", Error));
        assert_eq!(by("filtered", &Facts { owns_publication: true, ..there.clone() }), []);
        assert_eq!(by("filtered", &Facts { tables: Vec::new(), ..there }), one("table.include.list", Error));
    }

    #[test]
    fn a_running_connector_s_own_slot_and_sender_count_for_it() {
        let slot =
            crate::catalog::SlotState { active_pid: Some(5), confirmed: None, ..crate::catalog::SlotState::at(0) };
        let usage = SlotFacts { slots: 10, max_slots: 10, senders: 10, max_senders: 10 };
        let publication = Some(PublicationState { all_tables: true, via_root: false });
        let facts = Facts { slot: Some(slot), usage, publication, ..sound() };
        assert_eq!(evaluate(&config(&[]), &facts), []);
    }
}
