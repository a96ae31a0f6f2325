//! Plans how the rows of a table are decoded and read, from the catalog's description of the table and its types.

use crate::{
    catalog::{CatalogColumn, TableId, TableInfo},
    config::SourceConfig,
    datatype::{TypeRegistry, built_in_type},
    filter::Filters,
    kinds::SHARED_TOPIC,
    pgoutput::{Relation, RelationColumn},
    table::{Builder, Generated, Labels, Table, outline},
};
use levada_connector_api::{Config, Diagnostic};
use levada_connector_debezium::redaction::Treatment;
use levada_table_sync::{ColumnNumbers, Histories, Outline, TypeKind, source::Copies};
use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::Arc,
};

/// What the shell has to read from the catalog before a table can be planned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ResyncMark {
    /// All types: a column has one that is not known.
    Types,
    /// The labels of enum types, which may have new ones.
    Labels,
}

/// Builds the plans of tables.
pub(crate) struct Planner {
    /// The database's types. The shell loads them.
    pub types: TypeRegistry,
    /// Whether the publication has stored generated columns.
    pub publishes_generated: bool,
    /// Whether events get the other generated columns.
    reads_generated: bool,
    /// Whether that includes the tables without a usable key.
    computes_without_key: bool,
    /// Whether the publication publishes partitioned tables instead of their partitions.
    pub publishes_roots: bool,
    /// The copies of a mirror. Other sources have none.
    pub copies: Copies,
    /// Whether they get their tables' indexes.
    pub(crate) sends_indexes: bool,
    /// The types that a mirror has looked for, so that one which the registry never has is looked for once.
    pub sought_types: HashSet<u32>,
    pub(crate) builder: Builder,
    /// The queries of `snapshot.select.statement.overrides`, by table.
    overrides: HashMap<String, String>,
}

impl Planner {
    /// A planner that knows no types yet.
    pub(crate) fn new(config: &SourceConfig, raw: &Config, builder: Builder) -> Self {
        let query = |table: &String| {
            Some((table.clone(), raw.get(&format!("snapshot.select.statement.overrides.{table}"))?.clone()))
        };
        Self {
            types: TypeRegistry::default(),
            publishes_generated: false,
            reads_generated: config.reads_generated(),
            computes_without_key: config.selection.computes_without_key,
            publishes_roots: false,
            copies: Copies::default(),
            sends_indexes: config.preset.sends_indexes,
            sought_types: HashSet::new(),
            builder,
            overrides: config.snapshot.overrides.iter().flatten().filter_map(query).collect(),
        }
    }

    /// Which tables and columns are captured.
    pub(crate) fn filters(&self) -> &Filters {
        self.builder.filters()
    }

    /// Whether an announced table is captured.
    pub(crate) fn captures(&self, relation: &Relation) -> bool {
        self.filters().announced_table(relation.oid, &relation.schema, &relation.name)
    }

    /// The configured query that replaces a table.
    pub(crate) fn override_of(&self, table: &TableId) -> Option<&str> {
        self.overrides.get(&table.to_string()).map(String::as_str)
    }

    /// What has to be loaded before [`Self::table`] is right for this relation.
    pub(crate) fn resync_for(&self, relation: &Relation) -> Option<ResyncMark> {
        if relation.columns.iter().any(|column| !self.types.contains(column.type_oid)) {
            return Some(ResyncMark::Types);
        }
        Labels::of(relation, &self.types).any().then_some(ResyncMark::Labels)
    }

    /// Whether a plan for reading a table stays right while the table's own definition does. Masks also depend on other
    /// tables (invariant 16), and an enum type may get labels.
    pub(crate) fn is_reusable(&self, info: &TableInfo) -> bool {
        !self.filters().redaction.follows_columns() && self.resync_for(&self.relation_to_read(info)).is_none()
    }

    /// The plan of a table's rows in the stream.
    pub(crate) fn table(&self, relation: &Relation, info: Option<&TableInfo>) -> Table {
        let mut treatments = self.builder.announced_treatments(relation);
        let filter = self.builder.announced_filter(relation);
        let Some(info) = info else { return self.builder.table(relation, &treatments, filter, None, &self.types) };

        let whole = self.with_generated(relation.clone(), info);
        let unsent = &whole.columns[relation.columns.len()..];
        treatments.extend(unsent.iter().map(|column| self.treatment(info, &column.name)));
        let mut table = self
            .builder
            .table(&whole, &treatments, filter, Some(&self.relaxed(info)), &self.types)
            .with_unsent(unsent.len());

        let is_readable = is_key_sent(relation, info);
        let plan = |(column, place): (&RelationColumn, usize)| {
            let known = info.columns.iter().find(|known| known.name == column.name)?;
            Some(Generated::new(table.field_at(place)?, known, (relation, info), is_readable))
        };
        table.generated = unsent.iter().zip(relation.columns.len()..).filter_map(plan).collect();
        table
    }

    /// A plan's catalog entry, unless that is of a partition whose rows have its table's name. Such an entry has other numbers
    /// and another key.
    pub(crate) fn own_info<'a>(&self, table: &Table, info: Option<&'a TableInfo>) -> Option<&'a TableInfo> {
        info.filter(|info| {
            info.id == table.id || self.filters().topics.routes().has_topic(info.oid.into(), &table.topic)
        })
    }

    /// The outline of a plan by which a table is read.
    pub(crate) fn outline(&self, table: &Table, info: Option<&TableInfo>) -> Outline {
        let info = self.own_info(table, info);
        Outline { catalog: info.map(|info| self.column_numbers(info)), ..outline(table, info, &self.types) }
    }

    /// The outline of a plan for the stream, which gives no column numbers.
    pub(crate) fn streamed_outline(&self, table: &Table, info: Option<&TableInfo>) -> Outline {
        Outline { streamed: Some(table.streamed_names()), ..self.outline(table, info) }
    }

    /// The columns that the stream would have now.
    fn column_numbers(&self, info: &TableInfo) -> ColumnNumbers {
        let relation = Builder::announce(info, self.publishes_generated);
        let sent: HashSet<_> = relation.columns.iter().map(|column| &column.name).collect();

        let columns = info.columns.iter().filter(|column| sent.contains(&column.name));
        let highest = info.columns.iter().map(|column| column.number).fold(info.highest, i16::max);
        ColumnNumbers {
            names: columns.map(|it| (it.number.into(), it.name.clone())).collect(),
            highest: highest.into(),
        }
    }

    /// Adds what the first announcement in the topic of an earlier release needs.
    pub(crate) fn with_earlier_types(&self, histories: &Histories, outline: Outline) -> Outline {
        let describe = |kind: TypeKind| {
            let (type_id, modifier) = kind;
            let type_oid = type_id as u32;
            let schema = self.builder.field_schema(&self.types, type_oid, modifier)?;
            Some((kind, (built_in_type(&self.types, type_oid, modifier), schema)))
        };
        Outline {
            earlier_types: histories.earlier_types(&outline).into_iter().filter_map(describe).collect(),
            ..outline
        }
    }

    /// Appends the captured generated columns that the stream lacks, if they can be computed, or read by the table's key.
    pub(crate) fn with_generated(&self, mut relation: Relation, info: &TableInfo) -> Relation {
        if self.override_of(&info.id).is_some() {
            return relation;
        }

        let is_readable = is_key_sent(&relation, info);
        let is_available = |column: &&CatalogColumn| {
            let is_evaluable = column.generation.as_ref().is_some_and(|generation| generation.is_evaluable);
            // An event has its key before it gets these values.
            let is_in_key = self.key_of(info).contains(&column.name) || info.key().contains(&column.name);
            !is_in_key && (is_readable || (self.computes_without_key && is_evaluable))
        };

        for column in info.columns.iter().filter(|column| self.is_reselected(info, column)).filter(is_available) {
            if !has(&relation, &column.name) && self.treatment(info, &column.name).is_sent {
                let CatalogColumn { name, type_oid, modifier, .. } = column.clone();
                relation.columns.push(RelationColumn { in_identity: false, name, type_oid, modifier });
            }
        }
        relation
    }

    /// Whether a column's values come from queries instead of the stream. A column list omits a column on purpose.
    fn is_reselected(&self, info: &TableInfo, column: &CatalogColumn) -> bool {
        let is_published = column.stored && self.publishes_generated;
        self.reads_generated && column.generated && !is_published && info.published.columns.is_none()
    }

    /// Makes those columns optional, because a row may be gone when they are read.
    fn relaxed(&self, info: &TableInfo) -> TableInfo {
        let mut relaxed = info.clone();
        for column in relaxed.columns.iter_mut().filter(|column| self.is_reselected(info, column)) {
            column.not_null = false;
            column.default = None;
        }
        relaxed
    }

    /// A warning if announced columns are left out because their identity is uncertain.
    pub(crate) fn withheld(&self, relation: &Relation) -> Option<String> {
        let columns = relation.columns.iter().zip(self.builder.announced_treatments(relation));
        let names: Vec<_> = columns.filter(|(_, it)| it.is_withheld).map(|(column, _)| column.name.as_str()).collect();
        (!names.is_empty()).then(|| {
            format!(
                "events of table {}.{} omit {}, which may be masked or excluded columns under other names",
                relation.schema,
                relation.name,
                names.join(", ")
            )
        })
    }

    /// The plan of the rows of [`Self::relation_to_read`].
    pub(crate) fn table_to_read(&self, info: &TableInfo) -> Table {
        let relation = self.relation_to_read(info);
        let treatments: Vec<_> = relation.columns.iter().map(|column| self.treatment(info, &column.name)).collect();

        let columns: Vec<_> =
            info.columns.iter().map(|it| (it.number as usize, it.name.as_str(), u64::from(it.type_oid))).collect();
        let name = (info.id.schema.as_str(), info.id.name.as_str());
        let filter = self.filters().redaction.numbered_filter(info.oid.into(), name, &columns);

        self.builder.table(&relation, &treatments, filter, Some(&self.relaxed(info)), &self.types)
    }

    fn treatment(&self, info: &TableInfo, column: &str) -> Treatment {
        let number = info.columns.iter().find(|known| known.name == column).map_or(0, |known| known.number as usize);
        self.filters().redaction.numbered(info.oid.into(), (&info.id.schema, &info.id.name), number, column)
    }

    /// The columns of the key of a table's events.
    pub(crate) fn key_of<'a>(&'a self, info: &'a TableInfo) -> &'a [String] {
        self.filters().key_columns(&info.id.schema, &info.id.name).unwrap_or_else(|| info.key())
    }

    /// A table with the columns that a snapshot reads: those of the key, and those that are captured.
    pub(crate) fn relation_to_read(&self, info: &TableInfo) -> Relation {
        let mut relation = self.with_generated(Builder::announce(info, self.publishes_generated), info);
        let key = self.key_of(info);
        relation.columns.retain(|column| key.contains(&column.name) || self.treatment(info, &column.name).is_sent);
        relation
    }

    /// Whether the event key of a table orders its rows and may be stored, which chunks require.
    pub(crate) fn has_order(&self, info: &TableInfo, table: &Table) -> bool {
        let key = self.key_of(info);
        info.is_ordered_by(key)
            && key.iter().all(|name| table.column_names().contains(name))
            && table.key_schema().is_some()
            && !table.has_hashed_key()
    }

    /// Whether an initial snapshot may read a table in chunks: its rows are ordered, and no query replaces it.
    pub(crate) fn reads_in_chunks(&self, info: &TableInfo, table: &Table) -> bool {
        self.has_order(info, table) && self.override_of(&info.id).is_none()
    }

    /// Reports the tables that have kept a shared topic from an earlier release.
    pub(crate) fn shared_topics(&self, captured: &[(u32, TableId)]) -> Vec<Diagnostic> {
        let mut topics = BTreeMap::<_, Vec<_>>::new();
        for (oid, id) in captured {
            topics.entry(self.builder.topic(*oid, id)).or_default().push(id.quoted());
        }

        let report = |(topic, tables): (Arc<str>, Vec<String>)| {
            let text = format!(
                "the tables {} share the topic {topic}, where their rows are mixed; rename all but one, or add them \
                 to table.exclude.list",
                tables.join(", ")
            );
            Diagnostic::degraded(text).with_kind(SHARED_TOPIC).with_topic(topic.to_string())
        };
        topics.into_iter().filter(|(_, tables)| tables.len() > 1).map(report).collect()
    }
}

fn has(relation: &Relation, name: &str) -> bool {
    relation.columns.iter().any(|column| column.name == name)
}

/// Whether the rows of `relation` have a key by which they can be read from the table.
fn is_key_sent(relation: &Relation, info: &TableInfo) -> bool {
    let is_required = |name: &String| info.columns.iter().any(|column| column.name == *name && column.not_null);
    !info.key().is_empty() && info.key().iter().all(|name| has(relation, name) && is_required(name))
}
