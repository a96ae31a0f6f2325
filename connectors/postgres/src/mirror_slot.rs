//! The slot and the publication of a source: whose they are, what an edit or a deletion leaves behind, and their removal.

use crate::{
    catalog::{self, Holder, Listing, Slot, TableId},
    config::{SourceConfig, mirror_slot_name, own_name},
    doctor::dropping_slot,
    error::{Error, Result},
    net::{Dialer, SourceServer, Sql, identifier},
    offset::Position,
    preparation::Installation,
    server_objects::{self, SLOT, may_share_database, setting},
    slot_watch,
    source_class::is_source,
    survey::run,
};
use futures_util::future::join_all;
use levada_connector_api::{self as api, Config, ConnectorConfig, Diagnostic, Preset, Remedy, SourceOffset};
use levada_table_sync::setup::{
    database::{Ownership, ServerObject, ServerObjectKind, SlotObservation, SourceSlot},
    survey::{DatabaseIdentity, Membership, SourceTable},
};
use std::time::Duration;

/// The key with the publication that the mirror has created. Mirrors of earlier releases lack it.
pub(crate) const OWNED: &str = "publication.owned";
const PUBLICATION: &str = "publication.name";
const DATABASE: &str = "database.dbname";
const HOSTS: [&str; 2] = ["database.hostname", "database.port"];

/// How often a slot that is still in use is checked again, and at what interval. The server notices late that a session has ended.
const HOLDER_CHECKS: u32 = 40;
const HOLDER_INTERVAL: Duration = Duration::from_millis(250);
/// The time for the hosts other than the primary.
const PEER_TIMEOUT: Duration = Duration::from_secs(5);
const OBJECT_IN_USE: &str = "55006";
const INSUFFICIENT_PRIVILEGE: &str = "42501";
const READ_ONLY: &str = "25006";

/// Reads a single key, because the others may hold placeholders.
fn value<'a>(config: &'a Config, key: &str) -> &'a str {
    config.get(key).map_or("", |value| value.trim())
}

fn agree(one: &Config, other: &Config, keys: &[&str]) -> bool {
    keys.iter().all(|key| value(one, key) == value(other, key))
}

/// Whether a source removes the tables that it does not capture from its publication.
fn prunes(config: &Config) -> bool {
    !value(config, OWNED).is_empty() && value(config, OWNED) == value(config, PUBLICATION)
}

/// Whether a source reads the publication that `preset=changes` names after it, which it prunes too.
fn has_presets_publication(config: &Config) -> bool {
    Preset::Changes.is_selected(config)
        && !config.contains_key(OWNED)
        && server_objects::PUBLICATION.name_in(config) == own_name(config)
}

fn dropping_publication(name: &str) -> String {
    format!("DROP PUBLICATION IF EXISTS {};", identifier(name))
}

fn remaining_publication(name: &str, reason: &str, config: &Config, others: &[Config]) -> Diagnostic {
    let about = Diagnostic::note(format!("publication {name} stays{reason}"));
    let removal = Remedy::sql(
        "If nothing else reads it, and no later source needs its restrictions, run as its owner",
        dropping_publication(name),
    );
    server_objects::PUBLICATION.advise(about, removal, name, config, others)
}

/// Adds the statement that drops the slot of `config`, if that is safe.
fn with_slot_removal(about: Diagnostic, instruction: &str, config: &Config, others: &[Config]) -> Diagnostic {
    let slot = SLOT.name_in(config);
    SLOT.advise(about, Remedy::sql(instruction, dropping_slot(&slot)), &slot, config, others)
}

/// A source's slot. `derived` is the name that its preset or its mirror gives it.
fn slot_object(derived: Option<&str>, config: &Config, others: &[Config]) -> ServerObject {
    let name = SLOT.name_in(config);

    // A mere possibility does not keep the slot, because it would fill the server's disk.
    let is_heir = |other: &Config| is_source(other) && may_share_database(config, other) && SLOT.name_in(other) == name;
    let (ownership, reason) = if others.iter().any(is_heir) {
        (Ownership::Shared, "")
    } else if derived == Some(&name) {
        (Ownership::Own, "")
    } else {
        (Ownership::Unknown, ". Levada has no record that it created the slot")
    };

    let host = value(config, "database.hostname");
    let text =
        format!("replication slot {name} stays on {host} and retains WAL, which can fill the server's disk{reason}");
    let report =
        with_slot_removal(Diagnostic::note(text), "Unless something will read it again, run there", config, others);
    ServerObject { kind: ServerObjectKind::Slot, name, ownership, report }
}

/// The publication that was created for a source, and the one that it reads. An edit can make them differ.
fn publication_objects(owner: &str, derived: Option<&str>, config: &Config, others: &[Config]) -> Vec<ServerObject> {
    let used = server_objects::PUBLICATION.name_in(config);
    let recorded = config.get(OWNED).map(|name| name.trim());
    let owned = recorded.or(derived.filter(|name| *name == used)).filter(|name| !name.is_empty());

    let object = |name: &str| {
        let is_own = owned == Some(name) && !server_objects::is_placeholder(name);
        let ownership = match server_objects::PUBLICATION.user(name, config, others) {
            Some(_) => Ownership::Shared,
            None if is_own => Ownership::Own,
            None => Ownership::Unknown,
        };
        let reason = if is_own { String::new() } else { format!(", because it is not the {owner}'s own") };
        let report = remaining_publication(name, &reason, config, others);
        ServerObject { kind: ServerObjectKind::Publication, name: name.to_owned(), ownership, report }
    };
    owned.filter(|name| *name != used).into_iter().chain([used.as_str()]).map(object).collect()
}

/// Whether the tables that an edit leaves out also leave the publication.
fn of_left_out_tables(left_out: &[SourceTable], config: &Config, others: &[Config]) -> Option<Diagnostic> {
    let name = &server_objects::PUBLICATION.name_in(config);
    let published: Vec<_> = left_out.iter().filter(|table| table.membership != Membership::Absent).collect();
    if published.is_empty() {
        return None;
    }

    let is_own = prunes(config) || has_presets_publication(config);
    if is_own && published.iter().all(|table| table.membership == Membership::Managed) {
        return Some(Diagnostic::note(format!(
            "the source removes the tables that are left out from publication {name}"
        )));
    }

    let note = Diagnostic::note(format!(
        "the tables that are left out stay in publication {name}, so the server still sends their changes, and they \
         still need a replica identity"
    ));
    let listed: Vec<_> = published
        .iter()
        .filter(|table| table.membership != Membership::Implied)
        .map(|table| format!("ONLY {}", TableId { schema: table.schema.clone(), name: table.name.clone() }.quoted()))
        .collect();
    if listed.is_empty() {
        return Some(note);
    }

    let fix = format!("ALTER PUBLICATION {} DROP TABLE {};", identifier(name), listed.join(", "));
    let removal = Remedy::sql("If nothing else reads them, afterwards run as its owner", fix);
    Some(server_objects::PUBLICATION.advise(note, removal, name, config, others))
}

pub(crate) struct MirrorSlot;

impl SourceSlot for MirrorSlot {
    fn is_kept_by(&self, stored: &Config) -> bool {
        let is = |key: &str, wanted: &str| setting(stored, key).is_some_and(|value| value.eq_ignore_ascii_case(wanted));

        // A stored configuration may have the key of Debezium 1.x.
        let drop_key = if stored.contains_key("slot.drop.on.stop") { "slot.drop.on.stop" } else { "slot.drop_on_stop" };
        is_source(stored) && !is(drop_key, "true") && !is("snapshot.mode", "initial_only")
    }

    fn observe(&self, raw: &Config) -> api::Result<Option<SlotObservation>> {
        let config = SourceConfig::parse(raw)?;
        let slot = Slot::new(&config.streaming);
        let limit = u64::try_from(config.streaming.retained_max).ok().filter(|limit| *limit > 0);

        run(Box::pin(async {
            let (server, sql) = SourceServer::open_to_validate(&config).await?;
            if server.is_bystander {
                return Err(Error::NoPrimary(format!("{} is a standby without the slot", server.dialer.address())));
            }

            let state = slot.state(&sql, catalog::server_version(&sql).await?).await?;
            Ok(state.map(|state| slot_watch::observation(slot.name(), &state, limit)))
        }))
    }

    fn is_dropped(&self, raw: &Config) -> api::Result<bool> {
        let config = SourceConfig::parse(raw)?;
        let slot = Slot::new(&config.streaming);

        run(Box::pin(async {
            let (server, sql) = SourceServer::open_to_validate(&config).await?;
            if exists(&sql, &slot).await? {
                return Ok(false);
            }

            // A former primary keeps its own slot.
            for peer in server.peers(&config)? {
                let check = async { exists(&server.connect_to_peer(&config, &peer).await?, &slot).await };
                if tokio::time::timeout(PEER_TIMEOUT, check).await.unwrap_or(Ok(true))? {
                    return Ok(false);
                }
            }
            Ok(true)
        }))
    }

    fn missing(&self, config: &Config) -> SlotObservation {
        slot_watch::missing(&SLOT.name_in(config))
    }

    fn gauge(&self) -> &'static str {
        "postgres_slot_retained_bytes"
    }

    fn conflict(&self, config: &Config, others: &[Config]) -> Diagnostic {
        let slot = SLOT.name_in(config);
        let text = format!("replication slot {slot} exists, so another mirror may be using it; choose another name");
        with_slot_removal(Diagnostic::stalled(text), "If nothing will read it again, run", config, others)
    }

    fn sharing_conflict(&self, config: &Config, others: &[Config]) -> Option<Diagnostic> {
        let shares = |other: &Config| agree(config, other, &HOSTS) && agree(config, other, &[DATABASE, PUBLICATION]);
        let other = others.iter().find(|other| shares(other) && (prunes(config) || prunes(other)))?;
        Some(Diagnostic::stalled(format!(
            "connector {} also reads publication {}, from which the mirror that has created it removes all other tables; use two \
             publications, or remove the key {OWNED} from that mirror",
            value(other, "name"),
            value(config, PUBLICATION)
        )))
    }

    fn is_foreign(&self, offset: &SourceOffset, database: &DatabaseIdentity) -> bool {
        // SQL shows the system identifier as a signed number.
        let system = database.system.as_ref().and_then(|system| Some((system.parse::<i64>().ok()? as u64).to_string()));
        Position::from_offset(offset).is_ok_and(|position| {
            position.system.zip(system).is_some_and(|(then, now)| then != now)
                || position.database.is_some_and(|oid| oid.to_string() != database.database)
        })
    }

    fn after_edit(
        &self,
        before: &Config,
        after: &Config,
        left_out: &[SourceTable],
        others: &[Config],
    ) -> Vec<Diagnostic> {
        let name = &server_objects::PUBLICATION.name_in(before);
        let mut notes = Vec::new();
        if *name != server_objects::PUBLICATION.name_in(after) {
            notes.push(remaining_publication(name, ", and can make writes to its tables fail", before, others));
        } else {
            notes.extend(of_left_out_tables(left_out, after, others));
        }
        if !agree(before, after, &HOSTS) {
            let slot = SLOT.name_in(before);
            let text = format!("on a server that is no longer listed, replication slot {slot} stays and retains WAL");
            notes.push(with_slot_removal(
                Diagnostic::note(text),
                "If there is such a server, run there",
                before,
                others,
            ));
        }
        notes
    }

    fn after_deletion(&self, config: &Config, others: &[Config]) -> Option<Diagnostic> {
        if !self.is_kept_by(config) {
            return None;
        }

        let text = format!(
            "replication slot {} stays on {} and keeps retaining WAL, which can fill the server's disk",
            SLOT.name_in(config),
            value(config, "database.hostname")
        );
        Some(with_slot_removal(
            Diagnostic::note(text),
            "Unless something will read it again, run there",
            config,
            others,
        ))
    }

    fn objects(&self, mirror: Option<&str>, config: &Config, others: &[Config]) -> Vec<ServerObject> {
        if !is_source(config) {
            return Vec::new();
        }

        let of_preset = || Preset::Changes.is_selected(config).then(|| own_name(config));
        let derived = mirror.map(mirror_slot_name).or_else(of_preset);
        let mut objects = vec![slot_object(derived.as_deref(), config, others)];

        // Such a source has no slot once it has stopped.
        if self.after_deletion(config, others).is_none() {
            objects.retain(|slot| slot.ownership == Ownership::Own);
        }

        let owner = if mirror.is_some() { "mirror" } else { "pipeline" };
        objects.extend(publication_objects(owner, derived.as_deref(), config, others));
        objects
    }

    fn naming_keys(&self) -> &'static [&'static str] {
        &[
            "name",
            "connector.class",
            Preset::KEY,
            "database.hostname",
            "database.port",
            DATABASE,
            "slot.name",
            "slot.drop.on.stop",
            "snapshot.mode",
            PUBLICATION,
            OWNED,
        ]
    }

    fn release(&self, raw: &Config, objects: &[ServerObject]) -> api::Result<Vec<ServerObject>> {
        let config = SourceConfig::parse(raw)?;
        run(Box::pin(async {
            let (server, sql) = SourceServer::open_to_validate(&config).await?;
            let slot = Slot::new(&config.streaming);

            // The source is stopped, so a holder is another process, which may read the same publication (invariant 14).
            let holder = if objects.is_empty() { None } else { lasting_holder(&sql, &slot).await? };
            let in_use = holder.map(|holder| format!("replication slot {} is in use by {holder}", slot.name()));

            let mut remaining = Vec::new();
            for object in objects.iter().filter(|object| object.ownership == Ownership::Own) {
                let reports = match (object.kind, &in_use) {
                    (ServerObjectKind::Slot, Some(in_use)) => {
                        return Err(Error::server("the database is unchanged", OBJECT_IN_USE, in_use));
                    }
                    (ServerObjectKind::Publication, Some(in_use)) => {
                        vec![Some(remaining_publication(&object.name, &format!(", because {in_use}"), raw, &[]))]
                    }
                    (ServerObjectKind::Slot, None) => {
                        slot.release(&sql).await?;
                        let peers = server.peers(&config)?;
                        join_all(peers.iter().map(|peer| release_peer(&config, &server, peer))).await
                    }
                    (ServerObjectKind::Publication, None) => vec![drop_publication(&sql, &object.name, raw).await?],
                };
                remaining.extend(reports.into_iter().flatten().map(|report| ServerObject { report, ..object.clone() }));
            }

            if in_use.is_none() {
                remaining.extend(installed_objects(&sql, &config).await?);
            }
            Ok(remaining)
        }))
    }

    fn manual_release(&self, mirror: &str) -> String {
        // The default name may have been changed, and may be another source's.
        format!(
            "If it is PostgreSQL, its slot and publication may remain there, by default as {}. To list the slots, run: \
             SELECT slot_name, database, active FROM pg_replication_slots;",
            mirror_slot_name(mirror)
        )
    }
}

/// The functions and the event trigger of a source's publication. Only an administrator installs and drops them.
async fn installed_objects(sql: &Sql, config: &SourceConfig) -> Result<Option<ServerObject>> {
    let installation = Installation::load(sql, &config.streaming.publication_name).await?;
    Ok(installation.leftover().map(|report| ServerObject {
        kind: ServerObjectKind::Publication,
        name: format!("{}.*", installation.schema),
        ownership: Ownership::Own,
        report,
    }))
}

async fn exists(sql: &Sql, slot: &Slot) -> Result<bool> {
    Ok(slot.state(sql, catalog::server_version(sql).await?).await?.is_some())
}

/// The session that still holds this database's slot after that of a stopped source has had time to end.
async fn lasting_holder(sql: &Sql, slot: &Slot) -> Result<Option<Holder>> {
    let mut holder = None;
    for _ in 0..HOLDER_CHECKS {
        holder = Holder::of(sql, slot.name()).await?.filter(|holder| holder.is_in_this_database);
        if holder.is_none() {
            break;
        }
        tokio::time::sleep(HOLDER_INTERVAL).await;
    }
    Ok(holder)
}

/// Drops the slot that a former primary has kept, or says that it may remain.
async fn release_peer(config: &SourceConfig, server: &SourceServer, peer: &Dialer) -> Option<Diagnostic> {
    let slot = Slot::new(&config.streaming);
    let release = async { slot.release(&server.connect_to_peer(config, peer).await?).await };
    let cause = match tokio::time::timeout(PEER_TIMEOUT, release).await {
        Ok(released) => released.err()?.to_string(),
        Err(_) => "it does not respond".to_owned(),
    };
    let text = format!("replication slot {} may remain on {}: {cause}", slot.name(), peer.address());
    Some(Diagnostic::note(text).with_remedy(Remedy::sql("If it exists there, run", dropping_slot(slot.name()))))
}

async fn drop_publication(sql: &Sql, name: &str, config: &Config) -> Result<Option<Diagnostic>> {
    // A later source with this name would create it without the restrictions (invariant 16).
    if Listing::load(sql, name).await?.is_some_and(|listing| listing.is_restricted()) {
        return Ok(Some(Diagnostic::note(format!(
            "publication {name} stays, because an administrator has restricted it"
        ))));
    }

    match sql.execute("it can't be dropped", &dropping_publication(name)).await {
        Err(error) if matches!(error.code(), Some(INSUFFICIENT_PRIVILEGE | READ_ONLY)) => {
            Ok(Some(remaining_publication(name, &format!(", because {error}"), config, &[])))
        }
        dropped => dropped.map(|()| None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn source(keys: &str) -> Config {
        let text = format!("connector.class=PostgresSource name=shop database.hostname=db database.dbname=shop {keys}");
        let pairs = text.split_whitespace().map(|pair| pair.split_once('=').unwrap());
        pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    }

    fn statements(notes: impl IntoIterator<Item = Diagnostic>) -> Vec<String> {
        notes.into_iter().flat_map(|note| note.remedies).map(|remedy| remedy.action.to_string()).collect()
    }

    #[test]
    fn a_deletion_names_the_sources_own_slot() {
        for (keys, slot) in [
            ("connector.class=io.debezium.connector.postgresql.PostgresConnector plugin.placement=java", "debezium"),
            ("preset=changes", "levada_changes_shop"),
            ("preset=changes slot.name=mine", "mine"),
            ("slot.name=a'b", "a''b"),
        ] {
            let expected = format!("SELECT pg_drop_replication_slot('{slot}');");
            assert_eq!(statements(MirrorSlot.after_deletion(&source(keys), &[])), [expected]);
        }

        for keys in [
            "slot.drop.on.stop=true",
            "slot.drop_on_stop=true",
            "snapshot.mode=initial_only",
            "connector.class=com.acme.PostgresTap",
        ] {
            assert!(MirrorSlot.after_deletion(&source(keys), &[]).is_none(), "{keys}");
        }
    }

    #[test]
    fn no_statement_drops_a_slot_that_is_unknown_or_shared() {
        for (keys, other, has_statement) in [
            ("slot.name=${env:SLOT}", "slot.name=b", false),
            ("preset=${env:PRESET}", "slot.name=b", false),
            ("", "database.dbname=other", false),
            ("slot.name=levada_changes_b", "preset=changes", false),
            ("slot.name=a", "slot.name=${env:SLOT}", false),
            ("slot.name=a", "slot.name=${env:SLOT} database.dbname=other", true),
            ("slot.name=a", "slot.name=b", true),
            ("", "connector.class=MySqlSource", true),
        ] {
            let config = source(keys);
            let others = [source(&format!("name=b {other}"))];

            let notes = [MirrorSlot.after_deletion(&config, &others).unwrap(), MirrorSlot.conflict(&config, &others)];
            assert_eq!(statements(notes).len(), if has_statement { 2 } else { 0 }, "{keys} beside {other}");
        }
    }

    #[test]
    fn only_recorded_objects_and_those_with_the_presets_name_are_droppable() {
        use Ownership::{Own, Shared, Unknown};

        let mirrored = "preset=mirror slot.name=levada_m publication.name=levada_m";
        for (mirror, keys, other, expected) in [
            (None, "preset=changes", "", &[Own, Own][..]),
            (None, "", "slot.name=b publication.name=b", &[Unknown, Unknown]),
            (None, "slot.name=levada_changes_shop", "publication.name=b", &[Unknown, Unknown]),
            (None, "preset=changes slot.name=mine publication.name=mine", "", &[Unknown, Unknown]),
            (None, "preset=changes slot.name=${env:S} publication.owned=", "", &[Unknown, Unknown]),
            (None, "preset=changes publication.name=p publication.owned=p", "", &[Own, Own]),
            (None, "preset=changes publication.name=p publication.owned=old", "", &[Own, Own, Unknown]),
            (None, "preset=changes", "slot.name=levada_changes_shop", &[Shared, Own]),
            (None, "preset=changes", "publication.name=levada_changes_shop", &[Own, Shared]),
            (Some("m"), mirrored, "", &[Own, Own]),
            (Some("n"), mirrored, "", &[Unknown, Unknown]),
        ] {
            let objects = MirrorSlot.objects(mirror, &source(keys), &[source(&format!("name=b {other}"))]);
            let found: Vec<_> = objects.iter().map(|object| object.ownership).collect();
            assert_eq!(found, expected, "{keys} beside {other}");
        }
    }

    #[test]
    fn an_edit_leaves_a_shared_publication_alone() {
        let before = source("publication.name=old");
        let after = source("publication.name=new");
        let beside = |other: &str| statements(MirrorSlot.after_edit(&before, &after, &[], &[source(other)]));

        assert_eq!(beside("publication.name=old"), [""; 0]);
        assert_eq!(beside("publication.name=old database.dbname=other"), [r#"DROP PUBLICATION IF EXISTS "old";"#]);
    }
}
