//! Builds a table's plan from the server's announcement, and from the catalog for what that lacks: keys, defaults and
//! NOT NULL.

use super::{ColumnPlan, KeyPart, KeyPlan, Labels, Table, parameters};
use crate::{
    catalog::{CatalogColumn, TableId, TableInfo},
    config::TypesConfig,
    datatype::{
        Codec, Decode, Kind, Placeholder, TypeRegistry, default_value, is_computed, is_generated, length_and_scale,
        make_addable,
    },
    filter::Filters,
    naming::Naming,
    pgoutput::{Relation, RelationColumn},
};
use levada_connector_api::{Field, Schema, SchemaType, Str, Value};
use levada_connector_debezium::{
    envelope::envelope_schema,
    logical::missing,
    redaction::{Destination, RowFilter, Treatment},
};
use levada_formats::shared_schema;
use levada_table_format::records::Partition;
use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

/// The types that hold any string.
const TEXT_TYPES: [&str; 5] = ["text", "varchar", "bpchar", "name", "citext"];

/// Builds the plans of tables.
pub(crate) struct Builder {
    pub(super) types_config: TypesConfig,
    pub(super) placeholder: Placeholder,
    /// Whether the source has `preset=changes`.
    is_change_log: bool,
    filters: Filters,
    reads_children: bool,
    /// The newest partitions of the mirrored tables, by OID.
    pub partitions: HashMap<u64, Vec<Partition>>,
    /// The numbers of their columns that are not generated. Such a column never becomes a generated one.
    pub ordinary_columns: HashMap<u64, Vec<i32>>,

    naming: Naming,
    source_schema: Arc<Schema>,
    transaction_schema: Arc<Schema>,
}

/// A column while its plan is built.
pub(super) struct Column {
    name: String,
    pub field: String,
    pub schema: Schema,
    /// Its schema within a key, if that differs.
    key_schema: Option<Schema>,
    pub plan: ColumnPlan,
}

impl Column {
    /// Appends the column's number to its field if that is `used`, because two names may be adjusted to the same one.
    pub(super) fn make_field_distinct(&mut self, used: &mut HashSet<String>, number: i32) {
        while !used.insert(self.field.clone()) {
            self.field = format!("{}_{number}", self.field);
        }
    }
}

impl Builder {
    /// Creates a builder with the schemas that all events share.
    pub(crate) fn new(
        types_config: TypesConfig,
        filters: Filters,
        reads_children: bool,
        is_change_log: bool,
        naming: Naming,
        source_schema: Arc<Schema>,
        transaction_schema: Arc<Schema>,
    ) -> Self {
        let placeholder = Placeholder::new(&types_config.placeholder);
        Self {
            types_config,
            placeholder,
            is_change_log,
            filters,
            reads_children,
            partitions: HashMap::new(),
            ordinary_columns: HashMap::new(),
            naming,
            source_schema,
            transaction_schema,
        }
    }

    /// What is captured.
    pub(crate) fn filters(&self) -> &Filters {
        &self.filters
    }

    /// Derives a table's announcement from the catalog, for snapshots. `stored` says whether stored generated columns
    /// are replicated.
    pub(crate) fn announce(info: &TableInfo, stored: bool) -> Relation {
        let key = info.key();
        let column = |column: &CatalogColumn| RelationColumn {
            in_identity: key.contains(&column.name),
            name: column.name.clone(),
            type_oid: column.type_oid,
            modifier: column.modifier,
        };
        Relation {
            oid: info.oid,
            schema: info.id.schema.clone(),
            name: info.id.name.clone(),
            identity: b'd',
            columns: info
                .columns
                .iter()
                .filter(|column| match &info.published.columns {
                    Some(listed) => listed.contains(&column.name),
                    None => !column.generated || stored && column.stored,
                })
                .map(column)
                .collect(),
        }
    }

    /// The treatments of columns that the stream has announced.
    pub(crate) fn announced_treatments(&self, relation: &Relation) -> Vec<Treatment> {
        let names: Vec<_> = relation.columns.iter().map(|column| column.name.as_str()).collect();
        self.filters.redaction.announced(relation.oid.into(), (&relation.schema, &relation.name), &names)
    }

    /// The row filter for the rows that the stream has announced.
    pub(crate) fn announced_filter(&self, relation: &Relation) -> Option<RowFilter> {
        let columns: Vec<_> = relation.columns.iter().map(|it| (it.name.as_str(), u64::from(it.type_oid))).collect();
        self.filters.redaction.announced_filter(relation.oid.into(), (&relation.schema, &relation.name), &columns)
    }

    /// The topic of a name, which a renamed table may not have.
    pub(crate) fn named_topic(&self, id: &TableId) -> Arc<str> {
        self.filters.topics.choose(&id.schema, &id.name, self.naming.table(&id.schema, &id.name))
    }

    /// The topic for the events of the table with this OID under a name.
    pub(crate) fn topic(&self, oid: u32, id: &TableId) -> Arc<str> {
        self.filters.topics.route(Some(oid.into()), &id.schema, &id.name, self.naming.table(&id.schema, &id.name))
    }

    /// The schema of a field with this type, before any mask.
    pub(crate) fn field_schema(&self, types: &TypeRegistry, type_oid: u32, modifier: i32) -> Option<Schema> {
        Some(Codec::of(&self.types_config, types, &self.placeholder, type_oid, modifier)?.schema)
    }

    /// The plan of a table. `info` is its current catalog entry, which may be newer than the announcement, or missing.
    /// `treatments` has one for each column.
    pub(crate) fn table(
        &self,
        relation: &Relation,
        treatments: &[Treatment],
        filter: Option<RowFilter>,
        info: Option<&TableInfo>,
        types: &TypeRegistry,
    ) -> Table {
        let topic = self.topic(relation.oid, &TableId { schema: relation.schema.clone(), name: relation.name.clone() });

        // The catalog stops a table whose key cannot be sent. Rows from before a migration may have another key, and are
        // then sent without one (invariant 16).
        let mut keys = self.key_columns(relation, info);
        let mut treated = relation.columns.iter().zip(treatments);
        if treated.any(|(column, treatment)| keys.contains(&column.name) && !treatment.fits_key()) {
            keys.clear();
        }

        let column = |(column, treatment): (&RelationColumn, _)| {
            let codec = Codec::of(&self.types_config, types, &self.placeholder, column.type_oid, column.modifier);
            let known = info.and_then(|info| info.columns.iter().find(|known| known.name == column.name));
            let in_key = keys.contains(&column.name);
            let destination = if in_key { Destination::Key } else { Destination::Row };
            self.column(relation, (column, treatment), known, codec, types, (destination, in_key))
        };
        let mut columns: Vec<_> = relation.columns.iter().zip(treatments).map(column).collect();
        let mut fields = HashSet::new();
        for (column, place) in columns.iter_mut().zip(1..).filter_map(|(column, place)| Some((column.as_mut()?, place)))
        {
            let known = info.and_then(|info| info.columns.iter().find(|known| known.name == column.name));
            column.make_field_distinct(&mut fields, known.map_or(place, |known| known.number.into()));
        }
        Table {
            row_keys: [row_key(relation, info, &Self::own_key(relation, info)), row_key(relation, info, &keys)],
            // The partitions of a table may have other identities.
            has_full_identity: relation.identity == b'f' && info.is_some_and(|info| info.kind != b'p'),
            is_partitioned: info.is_some_and(|info| info.kind == b'p'),
            // A table that the catalog does not show may be partitioned, and `ONLY` would then hide all its rows.
            reads_children: info.is_none_or(|info| {
                self.reads_children && !info.published.omits_children && !self.filters.left_out.hides_children(info.oid)
            }),
            labels: Labels::of(relation, types),
            filter,
            ..self.assemble(relation, topic, &keys, columns, |_| {})
        }
    }

    /// The plan for these columns, without row keys and labels. `describe` completes the schema of a row.
    pub(super) fn assemble(
        &self,
        relation: &Relation,
        topic: Arc<str>,
        keys: &[String],
        mut columns: Vec<Option<Column>>,
        describe: impl FnOnce(&mut Schema),
    ) -> Table {
        let (schema, name) = (relation.schema.as_str(), relation.name.as_str());
        let mut value_schema = Schema::new(SchemaType::Struct).named(self.naming.schema(&format!("{topic}.Value")));
        value_schema.optional = true;
        for column in columns.iter().flatten().filter(|column| column.plan.in_value) {
            let mut field = column.schema.clone();
            if let Some(mask) = &column.plan.mask {
                let (parameter, text) = mask.parameter();
                field.parameters.insert(parameter.to_owned(), text);
            }
            value_schema.fields.push(Field { name: column.field.clone(), schema: shared_schema(field) });
        }
        describe(&mut value_schema);
        let value_schema = Arc::new(value_schema);
        let key = self.key(&topic, keys, &mut columns);
        let in_value = |(place, column): (usize, &Option<Column>)| {
            column.as_ref().is_some_and(|column| column.plan.in_value).then_some(place)
        };
        let fields = columns.iter().enumerate().filter_map(in_value).collect();
        Table {
            oid: relation.oid,
            id: TableId { schema: schema.to_owned(), name: name.to_owned() },
            envelope_schema: Arc::new(self.envelope(&topic, &value_schema)),
            schema_name: Str::from(schema),
            name: Str::from(name),
            columns: columns.into_iter().map(|column| column.map(|column| column.plan)).collect(),
            value_schema,
            key,
            names: relation.columns.iter().map(|column| column.name.clone()).collect(),
            kinds: relation.columns.iter().map(|column| (column.type_oid.into(), column.modifier)).collect(),
            key_places: keys
                .iter()
                .filter_map(|key| relation.columns.iter().position(|column| column.name == *key))
                .collect(),
            max: usize::try_from(self.types_config.max_value).ok().filter(|max| *max > 0).unwrap_or(usize::MAX),
            fields,
            row_keys: Default::default(),
            labels: Labels::default(),
            has_full_identity: false,
            is_partitioned: false,
            reads_children: self.reads_children,
            unsent: 0,
            generated: Vec::new(),
            filter: None,
            mirrored: None,
            numbers: None,
            templates: Default::default(),
            topic,
        }
    }

    /// The names of the key columns. If the announcement and the catalog disagree about the primary key, as while its
    /// definition changes, the announcement wins, because it dates from the time of the change.
    fn key_columns(&self, relation: &Relation, info: Option<&TableInfo>) -> Vec<String> {
        let sent = |name: &String| relation.columns.iter().any(|column| column.name == *name);
        if let Some(columns) = self.filters.key_columns(&relation.schema, &relation.name) {
            let columns: Vec<_> = columns.iter().filter(|name| sent(name)).cloned().collect();
            // Missing columns are reported at the start. If they are dropped later, the table falls back to its own
            // key.
            return if columns.is_empty() { Self::own_key(relation, info) } else { columns };
        }
        Self::own_key(relation, info)
    }

    fn own_key(relation: &Relation, info: Option<&TableInfo>) -> Vec<String> {
        let sent = |name: &String| relation.columns.iter().any(|column| column.name == *name);
        let of_catalog = info.map(TableInfo::key).unwrap_or_default();
        let announced = relation.columns.iter().filter(|column| column.in_identity).map(|column| column.name.clone());
        let announced: Vec<_> = announced.collect();
        let differs = announced.len() != of_catalog.len() || !announced.iter().all(|name| of_catalog.contains(name));
        if matches!(relation.identity, b'd' | b'i') && !announced.is_empty() && differs {
            return announced;
        }
        of_catalog.iter().filter(|name| sent(name)).cloned().collect()
    }

    pub(super) fn column(
        &self,
        relation: &Relation,
        (column, treatment): (&RelationColumn, &Treatment),
        known: Option<&CatalogColumn>,
        codec: Option<Codec>,
        types: &TypeRegistry,
        (destination, in_key): (Destination, bool),
    ) -> Option<Column> {
        let (schema, table) = (relation.schema.as_str(), relation.name.as_str());
        let in_value = treatment.is_sent;
        if !in_value && !in_key {
            return None;
        }
        let mut codec = codec?;
        let mut field = codec.schema.clone();
        let is_required =
            known.is_some_and(|known| known.not_null) && (in_key || !self.types_config.has_optional_columns);
        field.optional = !is_required;
        let root = types.root(column.type_oid, column.modifier);
        if let (Some(expression), Some((info, ..))) = (known.and_then(|known| known.default.as_ref()), root) {
            let type_name = if matches!(info.kind, Kind::Enum(_)) { "enum" } else { &info.name };
            let scale = length_and_scale(&info.name, root.map_or(-1, |(.., modifier)| modifier)).1;
            // A sink would fill the rows that are older than the column with the stand-in for such a default.
            let is_unknown =
                is_computed(expression) || (is_generated(expression) && !self.types_config.has_zero_defaults);
            if in_key || !is_unknown {
                field.default = default_value(&codec, type_name, scale, expression);
            }
        }
        // Key fields keep Debezium's schemas, because a different schema would change the partition of their records.
        if let Some(known) = known.filter(|known| is_required && !in_key && (known.default.is_some() || known.counts)) {
            make_addable(&mut field, &codec, known.default.as_deref());
        }
        let mut key_schema = None;
        let type_name = types.get(column.type_oid).map_or("", |info| info.name.as_str());
        if self.filters.propagates(schema, table, &column.name, type_name) {
            // As in Debezium, the key schema does not get the source type parameters.
            key_schema = in_key.then(|| field.clone());
            parameters::propagate(&mut field, types, &column.name, column.type_oid, column.modifier);
        }

        let is_text = root.is_some_and(|(info, ..)| TEXT_TYPES.contains(&info.name.as_str()));
        let length =
            root.and_then(|(info, _, modifier)| usize::try_from(length_and_scale(&info.name, modifier).0?).ok());
        let mask = treatment.mask(is_text, length, destination, &mut field);
        key_schema.take_if(|_| mask.is_some());

        // A mask needs only the server's text, which no setting of the source changes and no schema has to hold.
        let is_raw = mask.is_some() && (destination != Destination::Mirror || codec.schema.kind != SchemaType::String);
        // A missing value of a NOT NULL column is never replaced with null, even if `make_addable` has made its field
        // optional. The row of a delete event must still fit a sink's NOT NULL column.
        let absent = missing(&Schema { optional: !is_required, ..field.clone() });
        if self.is_change_log {
            codec.fill_placeholder(&self.placeholder);
        }
        let may_fall_back =
            (!in_key || self.types_config.keys_fall_back) && mask.is_none() && destination != Destination::Mirror;
        let fallback = if may_fall_back { codec.with_fallback(&self.types_config, &self.placeholder) } else { None };
        let plan = ColumnPlan {
            fallback: fallback.map(Box::new),
            missing: absent.clone(),
            marked: mask.is_none() && is_distinguishable(&codec.placeholder),
            placeholder: if codec.placeholder.is_null() { absent } else { codec.placeholder },
            decode: if is_raw { Decode::Text } else { codec.decode },
            extra: in_key && !in_value,
            mask,
            in_value,
        };
        Some(Column {
            name: column.name.clone(),
            field: self.naming.field(&column.name),
            schema: field,
            key_schema,
            plan,
        })
    }

    fn key(&self, topic: &str, names: &[String], columns: &mut [Option<Column>]) -> Option<KeyPlan> {
        let mut schema = Schema::new(SchemaType::Struct).named(self.naming.schema(&format!("{topic}.Key")));
        let mut parts = Vec::new();
        for name in names {
            let (mut value, mut extra) = (0, 0);
            for column in columns.iter().flatten() {
                if column.name == *name {
                    let part = if column.plan.extra { KeyPart::Extra(extra) } else { KeyPart::Value(value) };
                    let field = column.key_schema.as_ref().unwrap_or(&column.schema);
                    let field = Field { name: column.field.clone(), schema: shared_schema(field.clone()) };
                    schema.fields.push(field);
                    parts.push(part);
                    break;
                }
                value += usize::from(column.plan.in_value);
                extra += usize::from(column.plan.extra);
            }
        }
        (!parts.is_empty()).then(|| KeyPlan { schema: Arc::new(schema), parts })
    }

    fn envelope(&self, topic: &str, row: &Arc<Schema>) -> Schema {
        envelope_schema(&self.naming, topic, row, &self.source_schema, &self.transaction_schema)
    }
}

/// Whether the placeholder for an unsent value can be distinguished from a real value.
fn is_distinguishable(placeholder: &Value) -> bool {
    match placeholder {
        Value::Null => false,
        Value::Array(items) => !items.is_empty(),
        _ => true,
    }
}

/// The indexes and types of a key's columns; empty if one of them is missing.
fn row_key(relation: &Relation, info: Option<&TableInfo>, key: &[String]) -> Vec<(usize, String)> {
    let part = |name: &String| {
        let place = relation.columns.iter().position(|column| column.name == *name)?;
        let known = info?.columns.iter().find(|column| column.name == *name)?;
        Some((place, known.type_text.clone()))
    };
    key.iter().map(part).collect::<Option<_>>().unwrap_or_default()
}
