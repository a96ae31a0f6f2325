//! Builds the plans of tables: from the catalog for a snapshot, and from a table map for the stream.

use super::{
    Definition, Scope, Table,
    filter::TableFilter,
    plan::Fallback,
    redaction::{is_text, text_length},
    seen_columns,
};
use crate::{
    binlog::{TableColumns, TableName},
    config::SourceConfig,
    datatype::{Codec, Column, TypeOptions},
    error::{Error, Result},
};
use levada_connector_api::{Config, Field, Schema, SchemaType};
use levada_connector_debezium::{
    envelope::envelope_schema,
    mask::Mask,
    naming::Naming,
    redaction::{Destination, Treatment},
};
use levada_formats::shared_schema;
use std::sync::Arc;

/// Everything that a plan depends on besides its table.
pub(crate) struct Planner {
    pub scope: Scope,
    is_mirror: bool,
    pub(super) options: TypeOptions,

    has_optional_columns: bool,
    falls_back_to_text: bool,
    keys_fall_back: bool,
    pub(super) naming: Naming,
    pub(super) source_schema: Arc<Schema>,
    pub(super) transaction_schema: Arc<Schema>,
}

impl Planner {
    /// The schemas are those of the blocks `source` and `transaction`.
    pub(crate) fn new(config: &SourceConfig, raw: &Config, source: Arc<Schema>, transaction: Arc<Schema>) -> Self {
        Self {
            scope: Scope::new(config, raw),
            is_mirror: config.preset.is_mirror(),
            options: config.values.options(),
            has_optional_columns: config.values.has_optional_columns,
            // A mirror resynchronizes its table instead.
            falls_back_to_text: config.values.falls_back_to_text && !config.preset.is_mirror(),
            keys_fall_back: config.values.keys_fall_back,
            naming: Naming::new(&config.capture, &config.events),
            source_schema: source,
            transaction_schema: transaction,
        }
    }

    /// The topic of the table that has this name at the stream's position.
    pub(crate) fn topic(&self, TableName { database, table }: &TableName) -> Arc<str> {
        self.scope.filters.topics.route(None, database, table, self.naming.table(database, table))
    }

    /// The topic of the name itself. A renamed table of a change log has another one.
    pub(crate) fn named_topic(&self, TableName { database, table }: &TableName) -> Arc<str> {
        self.scope.filters.topics.choose(database, table, self.naming.table(database, table))
    }

    /// The plan for the rows of a query.
    pub(crate) fn of_definition(&self, definition: &Definition) -> Result<Table> {
        self.check(definition)?;
        self.plan(&definition.name, definition.columns.clone(), definition.primary_key.clone(), None)
    }

    /// The plan for the rows of the binlog. The catalog may be newer than they are, so it adds only what a table map lacks, such
    /// as defaults, to the columns whose names and types agree.
    pub(crate) fn of_table_map(&self, name: &TableName, map: TableColumns, now: Option<&Definition>) -> Result<Table> {
        let TableColumns { mut columns, primary_key } = map;
        if let Some(definition) = now {
            self.check(definition)?;
            for column in &mut columns {
                if let Some(known) = definition.columns.iter().find(|known| known.name == column.name) {
                    column.refine(known);
                }
            }
        }
        self.plan(name, columns, primary_key, now.filter(|it| it.is_partial).map(|it| it.columns.as_slice()))
    }

    /// The binlog ignores privileges, so only the `granted` columns are sent if the user may not read all (invariant 16).
    fn plan(
        &self,
        name: &TableName,
        columns: Vec<Column>,
        primary_key: Vec<usize>,
        granted: Option<&[Column]>,
    ) -> Result<Table> {
        let TableName { database, table } = name;
        let filters = &self.scope.filters;
        let topic = self.topic(name);
        let all_treatments = self.treatments(name, &columns);
        let key = self.key_columns(name, &columns)?.unwrap_or_else(|| primary_key.clone());
        let key = self.reviewed_key(name, &columns, &all_treatments, key);
        let is_hidden = |index: &usize| all_treatments[*index].as_ref().is_some_and(Treatment::is_hidden);
        let has_hidden_primary_key = !self.is_mirror && primary_key.iter().any(is_hidden);

        let holds_signals = self.scope.is_signal_table(&name.to_string());
        let mut value_schema = Schema::new(SchemaType::Struct).named(self.naming.schema(&format!("{topic}.Value")));
        value_schema.optional = true;
        let (mut codecs, mut fields, mut treatments) = (Vec::new(), Vec::new(), Vec::new());
        let names = self.naming.fields(columns.iter().map(|column| column.name.as_str()));
        for (index, column) in columns.iter().enumerate() {
            let is_granted = granted.is_none_or(|granted| granted.iter().any(|it| it.name == column.name));
            let treatment = all_treatments[index].clone().filter(|it| it.is_sent && is_granted);
            let is_needed =
                treatment.is_some() || holds_signals || key.contains(&index) || primary_key.contains(&index);
            let nullable = column.nullable || (self.has_optional_columns && !key.contains(&index));
            let codec =
                if is_needed { self.codec(name, &Column { nullable, ..column.clone() })? } else { Codec::skip(column) };
            if let Some(treatment) = treatment {
                let destination = self.destination(key.contains(&index));
                let (schema, mask) = self.field_schema(name, column, &treatment, destination, codec.schema().clone());
                value_schema.fields.push(Field { name: names[index].clone(), schema: shared_schema(schema) });
                fields.push((index, mask));
                treatments.push(treatment);
            }
            codecs.push(codec);
        }

        let mut key_schema = Schema::new(SchemaType::Struct).named(self.naming.schema(&format!("{topic}.Key")));
        let mut key_masks = Vec::new();
        for &index in &key {
            let mut schema = codecs[index].schema().clone();
            let treatment = all_treatments[index].as_ref();
            key_masks
                .push(treatment.and_then(|it| it.mask(is_text(&columns[index]), None, Destination::Key, &mut schema)));
            key_schema.fields.push(Field { name: names[index].clone(), schema: shared_schema(schema) });
        }

        let fallback = self.allow_text(&mut codecs, &key, is_hidden);
        let filter = filters.redaction.described_filter(name.parts(), &seen_columns(&columns));
        let filter = filter.map(|filter| TableFilter::new(filter, &columns)).unwrap_or_default();
        let is_unchanged = fields.len() == columns.len() && fields.iter().all(|(_, mask)| mask.is_none());
        let value_schema = Arc::new(value_schema);
        let envelope =
            envelope_schema(&self.naming, &topic, &value_schema, &self.source_schema, &self.transaction_schema);
        Ok(Table {
            name: name.to_string(),
            database: database.as_str().into(),
            short_name: table.as_str().into(),
            topic,
            columns,
            fallback,
            filter,
            codecs,
            primary_key,
            has_hidden_primary_key,
            key_masks,
            key: (!key.is_empty()).then(|| (Arc::new(key_schema), key)),
            fields: (!is_unchanged).then_some(fields),
            treatments,
            value_schema,
            envelope_schema: Arc::new(envelope),
            templates: Default::default(),
            mirrored: None,
        })
    }

    /// The treatment of each column, unless only the binlog has it.
    fn treatments(&self, name: &TableName, columns: &[Column]) -> Vec<Option<Treatment>> {
        let mut visible = self.scope.filters.redaction.treatments(name.parts(), &seen_columns(columns)).into_iter();
        columns.iter().map(|column| if column.is_hidden() { None } else { visible.next() }).collect()
    }

    /// Stops a table whose `key` cannot be sent, and returns the key that its plan may have (invariant 16).
    fn reviewed_key(
        &self,
        name: &TableName,
        columns: &[Column],
        treatments: &[Option<Treatment>],
        key: Vec<usize>,
    ) -> Vec<usize> {
        if self.is_mirror {
            return key;
        }

        let redaction = &self.scope.filters.redaction;
        if redaction.follows_columns() && self.scope.has_table(name) {
            let treated = columns.iter().zip(treatments);
            let treated: Vec<_> =
                treated.filter_map(|(it, treatment)| Some((it.name.as_str(), treatment.as_ref()?))).collect();
            let names: Vec<_> = key.iter().map(|index| columns[*index].name.as_str()).collect();
            redaction.review(name.parts(), &treated, &names);
        }

        let fits = key.iter().all(|index| treatments[*index].as_ref().is_none_or(Treatment::fits_key));
        if fits { key } else { Vec::new() }
    }

    fn destination(&self, is_key: bool) -> Destination {
        match (self.is_mirror, is_key) {
            (true, _) => Destination::Mirror,
            (false, true) => Destination::Key,
            (false, false) => Destination::Row,
        }
    }

    /// Applies `text.fallback.enabled` to the codecs of a table whose events have this `key`.
    fn allow_text(&self, codecs: &mut [Codec], key: &[usize], is_hidden: impl Fn(&usize) -> bool) -> Fallback {
        let mut fallback = Fallback::default();
        for (column, codec) in codecs.iter_mut().enumerate() {
            // A mask takes any value, and the hashes of the other dates must stay as they are.
            if is_hidden(&column) {
                codec.allow_text();
                continue;
            }

            let is_allowed = self.falls_back_to_text && (self.keys_fall_back || !key.contains(&column));
            if is_allowed && codec.allow_text() {
                fallback.candidates.push(column);
            }
        }
        fallback
    }

    fn codec(&self, name: &TableName, column: &Column) -> Result<Codec> {
        Codec::new(column, &self.options).map_err(|error| {
            let column = &column.name;
            Error::Setup(format!(
                "column {column} of table {name} cannot be captured: {error}. Add it to column.exclude.list"
            ))
        })
    }

    /// The columns that `message.key.columns` names for a table.
    fn key_columns(&self, name: &TableName, columns: &[Column]) -> Result<Option<Vec<usize>>> {
        let index = |wanted: &String| {
            let found = columns.iter().position(|column| column.name.eq_ignore_ascii_case(wanted));
            found.ok_or_else(|| {
                Error::Setup(format!("message.key.columns names {wanted}, which table {name} does not have"))
            })
        };
        self.scope
            .filters
            .key_columns(&name.database, &name.table)
            .map(|names| names.iter().map(index).collect())
            .transpose()
    }

    /// Adds the parameters of a field in the row's value, and finds its mask.
    pub(super) fn field_schema(
        &self,
        name: &TableName,
        column: &Column,
        treatment: &Treatment,
        destination: Destination,
        mut schema: Schema,
    ) -> (Schema, Option<Mask>) {
        let TableName { database, table } = name;
        let type_name = column.type_name();
        if self.scope.filters.propagates(database, table, &column.name, &type_name) {
            let text = |number: Option<u32>| number.map(|number| number.to_string());
            let parameters = [
                ("type", Some(type_name)),
                ("length", text(column.length())),
                ("scale", text(column.scale())),
                ("name", Some(column.name.clone())),
            ];
            for (key, value) in parameters.into_iter().filter_map(|(key, value)| Some((key, value?))) {
                schema.parameters.insert(format!("__debezium.source.column.{key}"), value);
            }
        }
        let mask = treatment.mask(is_text(column), text_length(column), destination, &mut schema);
        if let Some((parameter, text)) = mask.as_ref().map(Mask::parameter) {
            schema.parameters.insert(parameter.to_owned(), text);
        }
        (schema, mask)
    }

    /// Rejects a table that cannot be captured.
    fn check(&self, definition: &Definition) -> Result<()> {
        let name = &definition.name;
        // The binlog has the history rows of such a table as inserts, and its deletes as updates.
        if definition.is_versioned {
            return Err(Error::Setup(format!(
                "table {name} is system-versioned, which is not supported; add it to table.exclude.list"
            )));
        }
        if definition.is_partial && self.is_mirror {
            return Err(Error::Setup(format!(
                "the user may read only single columns of table {name}, but the binlog has them all; hide columns with \
                 column.exclude.list, and grant SELECT on the whole table"
            )));
        }
        Ok(())
    }
}
