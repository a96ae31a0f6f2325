//! Stores the schemas of the captured tables, and acts when one changes: `include.schema.changes` and `schema.change.policy`.
//! With neither key, nothing is stored.
//!
//! Each schema is stored as an offset of its own, after the record that announces it. So a change that is made while the task is
//! stopped is announced too.

use super::{output::Output, planner::Planner};
use crate::{
    catalog::{TableId, TableInfo},
    config::{SchemaChangesConfig, SchemaPolicy, SourceConfig},
    error::{Error, Result},
    event::{Moment, SchemaChanges, SharedSchemas},
    lsn::Lsn,
    naming::Naming,
    pgoutput::Relation,
    table::Builder,
    table_schema::{self, Change, Origin, StoredSchema, TableSchema},
};
use levada_connector_api::{SourceOffset, SourcePartition};
use std::{collections::HashMap, sync::Arc};

/// TableSchemas of tables by their numbers, as offsets.
pub(super) type StoredSchemas = HashMap<u32, SourceOffset>;

/// What is known of shapes.
#[derive(Debug)]
pub(crate) struct TableSchemas {
    config: SchemaChangesConfig,
    known: HashMap<u32, StoredSchema>,
    /// The shapes that no delivery has taken along yet.
    unstored: Vec<(u32, SourceOffset)>,
    /// The server's announcements whose first row has not come. An announcement has no position of its own.
    announced: HashMap<u32, (Relation, Option<TableInfo>)>,
    topic: Option<SchemaChanges>,
    /// The server whose log is read.
    server: Option<Origin>,
}

impl TableSchemas {
    /// As the configuration says.
    pub(crate) fn new(config: &SourceConfig, naming: &Naming, schemas: &SharedSchemas) -> Self {
        let changes = &config.schema_changes;
        let topic = changes.include.then(|| {
            let topic = changes.topic.as_deref().filter(|topic| !topic.is_empty());
            let topic = Arc::from(topic.unwrap_or(&config.capture.topic_prefix));
            SchemaChanges::new(topic, naming, &schemas.source)
        });
        Self {
            config: changes.clone(),
            known: HashMap::new(),
            unstored: Vec::new(),
            announced: HashMap::new(),
            topic,
            server: None,
        }
    }

    /// The partitions under which the shapes of `tables` are stored; `None` if no shapes are kept.
    pub(crate) fn partitions(&self, prefix: &str, tables: &[(u32, TableId)]) -> Option<Vec<SourcePartition>> {
        self.config
            .keeps_shapes()
            .then(|| tables.iter().map(|(oid, _)| table_schema::partition(prefix, *oid)).collect())
    }

    /// Takes stored shapes; a later one replaces an earlier one. A table whose shape can't be read is announced anew.
    pub(crate) fn load(&mut self, stored: impl Iterator<Item = (u32, SourceOffset)>) {
        self.known = stored.filter_map(|(oid, offset)| Some((oid, StoredSchema::from_offset(&offset).ok()?))).collect();
    }

    /// Takes the server that is read, and forgets the shapes of other servers. A shape that names no server belongs to that of the
    /// stored position, `before`. Says whether a shape is from another timeline, whose end [`Self::check_positions`] then needs.
    pub(crate) fn set_server(&mut self, server: Origin, before: Option<&Origin>) -> bool {
        for known in self.known.values_mut() {
            known.of = known.of.take().or_else(|| before.cloned());
        }
        self.known.retain(|_, known| known.of.as_ref().is_none_or(|of| of.system == server.system));
        let others = self.known.values().filter_map(|known| known.of.as_ref()).any(|of| of.timeline != server.timeline);
        self.server = Some(server);
        others
    }

    /// Forgets positions that this server's log does not have: behind its `end`, or behind the end of their timeline. A table that
    /// differs from such a shape is announced anew.
    pub(crate) fn check_positions(&mut self, end: Lsn, end_of_timeline: impl Fn(i64) -> Option<Lsn>) {
        let own = self.server.as_ref().map(|of| of.timeline);
        for known in self.known.values_mut() {
            let other = known.of.as_ref().map(|of| of.timeline).filter(|timeline| Some(*timeline) != own);
            let until = other.map_or(end, |timeline| end_of_timeline(timeline).unwrap_or(Lsn(0)));
            if known.at.0 > until.0 {
                known.at = (0, 0);
            }
        }
    }

    /// The shapes that go with the next delivery.
    pub(crate) fn take_unstored(&mut self) -> Vec<(u32, SourceOffset)> {
        std::mem::take(&mut self.unstored)
    }

    /// Keeps the server's announcement until its first row comes.
    pub(crate) fn announce(&mut self, relation: Relation, info: Option<TableInfo>) {
        if self.config.keeps_shapes() {
            self.announced.insert(relation.oid, (relation, info));
        }
    }

    /// Whether an announcement waits for its first row.
    pub(crate) fn has_announcements(&self) -> bool {
        !self.announced.is_empty()
    }

    /// Compares a table's announcement with its known shape, before the first row that was not sent before. `at` has the positions
    /// of the row's commit and of the row. Fails if the policy refuses the change.
    pub(crate) fn before_row(
        &mut self,
        oid: u32,
        at: (u64, u64),
        moment: &Moment,
        planner: &Planner,
        output: &mut Output,
    ) -> Result<()> {
        let Some((relation, info)) = self.announced.remove(&oid) else { return Ok(()) };
        if self.known.get(&oid).is_some_and(|known| at < known.at) {
            return Ok(());
        }
        let (shape, changes) = self.compare(&relation, info.as_ref(), planner);
        if let Some(text) = self.refusal(oid, &shape, &changes) {
            return Err(Error::SchemaChange { text, pauses: self.config.policy == SchemaPolicy::Pause });
        }
        self.record(oid, (shape, at), &changes, moment, output);
        Ok(())
    }

    /// Takes the shape of a table that the first snapshot reads, which has everything up to `upto`. No policy stops a snapshot.
    pub(crate) fn before_snapshot(
        &mut self,
        info: &TableInfo,
        upto: u64,
        moment: &Moment,
        planner: &Planner,
        output: &mut Output,
    ) {
        if !self.config.keeps_shapes() || self.known.get(&info.oid).is_some_and(|known| known.at.0 > upto) {
            return;
        }
        let mut relation = Builder::announce(info, planner.publishes_generated);
        relation.identity = info.replica;
        let identity = if info.replica == b'i' { &info.identity } else { &info.primary };
        for column in &mut relation.columns {
            column.in_identity = info.replica == b'f' || identity.contains(&column.name);
        }
        let (shape, changes) = self.compare(&relation, Some(info), planner);
        self.record(info.oid, (shape, (upto, 0)), &changes, moment, output);
    }

    /// The shape of a relation, and what differs from the known one.
    fn compare(&self, relation: &Relation, info: Option<&TableInfo>, planner: &Planner) -> (TableSchema, Vec<Change>) {
        let before = self.known.get(&relation.oid).map(|known| &known.shape);
        let after = table_schema::shape_of(relation, info, before, &planner.types, planner.filters());
        let changes = before.map(|before| table_schema::diff(before, &after)).unwrap_or_default();
        (after, changes)
    }

    /// Keeps a shape with its position, and announces it if the table is new or has changed.
    fn record(
        &mut self,
        oid: u32,
        (shape, at): (TableSchema, (u64, u64)),
        changes: &[Change],
        moment: &Moment,
        output: &mut Output,
    ) {
        let before = self.known.get(&oid).map(|known| &known.shape);
        if before == Some(&shape) {
            return;
        }
        // More may be known of a table although nothing has changed.
        if let Some(topic) = self.topic.as_ref().filter(|_| before.is_none() || !changes.is_empty()) {
            topic.emit(&mut output.emitter, before, &shape, changes, moment, &mut output.batch);
        }
        let stored = StoredSchema { shape, at, of: self.server.clone() };
        self.unstored.push((oid, stored.to_offset()));
        self.known.insert(oid, stored);
    }

    /// Why the policy refuses rows of this shape, if it does.
    fn refusal(&self, oid: u32, after: &TableSchema, changes: &[Change]) -> Option<String> {
        let config = &self.config;
        let counts = |change: &&Change| !config.breaking_only || change.breaks();
        let mut counted = changes.iter().filter(counts).peekable();
        if config.policy == SchemaPolicy::Evolve || counted.peek().is_none() {
            return None;
        }
        let print = after.fingerprint(oid);
        if config.accepted.iter().flatten().any(|accepted| accepted.trim() == print) {
            return None;
        }
        let list: Vec<_> = counted.map(ToString::to_string).collect();
        let add = config.accepted.iter().flatten().map(String::as_str).chain([print.as_str()]);
        Some(format!(
            "table {} has changed: {}. None of its rows has been emitted since, as schema.change.policy={} says. \
             Accept it with schema.change.accepted={}, or all changes with schema.change.policy=evolve",
            after.table(),
            list.join("; "),
            config.policy.name(),
            add.collect::<Vec<_>>().join(",")
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_connector_api::{Config, ConnectorConfig};

    fn with_shapes(known: HashMap<u32, StoredSchema>) -> TableSchemas {
        let config = SchemaChangesConfig::parse(&Config::new()).unwrap();
        TableSchemas { config, known, unstored: Vec::new(), announced: HashMap::new(), topic: None, server: None }
    }

    fn stored(of: Option<(&str, i64)>, at: u64) -> StoredSchema {
        let shape = TableSchema {
            schema: "s".to_owned(),
            name: "t".to_owned(),
            identity: b'd',
            identity_columns: Vec::new(),
            key: Vec::new(),
            columns: Vec::new(),
        };
        let of = of.map(|(system, timeline)| Origin { system: system.to_owned(), timeline });
        StoredSchema { shape, at: (at, 1), of }
    }

    #[test]
    fn shapes_of_another_server_or_timeline_are_announced_anew() {
        let known = [
            (1, stored(Some(("a", 3)), 90)),
            (2, stored(Some(("a", 3)), 110)),
            (3, stored(Some(("a", 2)), 50)),
            (4, stored(Some(("a", 2)), 51)),
            (5, stored(Some(("b", 3)), 10)),
            (6, stored(None, 40)),
            (7, stored(Some(("a", 4)), 10)),
        ];
        let own = Origin { system: "a".to_owned(), timeline: 3 };
        let mut shapes = with_shapes(known.into());
        let before = Origin { system: "a".to_owned(), timeline: 2 };
        assert!(shapes.set_server(own.clone(), Some(&before)));
        shapes.check_positions(Lsn(100), |timeline| (timeline == 2).then_some(Lsn(50)));
        let at = |oid| shapes.known.get(&oid).map(|stored: &StoredSchema| stored.at.0);
        let places: Vec<_> = (1..=7).map(at).collect();
        assert_eq!(places, [Some(90), Some(0), Some(50), Some(0), None, Some(40), Some(0)]);
        let mut shapes = with_shapes([(6, stored(None, 40))].into());
        assert!(!shapes.set_server(own, Some(&Origin { system: "b".to_owned(), timeline: 3 })));
        assert!(shapes.known.is_empty(), "it is of the server that the position is of");
    }
}
