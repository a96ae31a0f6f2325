//! Which columns a record's fields go to: worked out once for each topic and pair of schemas.

use super::{ddl, encode::Encoder, target::Target};
use crate::{
    catalog::{self, Table},
    connection::Connection,
    error::{Error, Result},
};
use levada_connector_api::{Schema, SinkRecord, Value};
use levada_connector_kit::jdbc::{
    Backend,
    sink::{
        InsertMode, Settings, columns, event,
        field_selection::{FieldSelection, Source, wanted},
        naming::TableName,
        native,
    },
};
use std::{collections::HashMap, sync::Arc};

/// The most plans kept for one table and topic, and the most tables (invariant 9).
const MAX_SCHEMAS: usize = 64;
const MAX_TABLES: usize = 4096;

/// A column that a record fills.
pub(super) struct PlanColumn {
    /// Its index in the table.
    pub target: usize,
    pub quoted: String,
    pub source: Source,
    pub encoder: Encoder,
    /// What is written for null.
    pub default: Option<Value>,
    pub key: bool,
    /// Whether the database takes different strings in it for equal.
    pub loose: bool,
}

pub(super) struct Plan {
    pub table: Arc<Table>,
    /// Key columns first.
    pub columns: Vec<PlanColumn>,
    pub key_count: usize,
    /// Whether MySQL's upsert could hit a row with another key.
    pub may_collide: bool,
    /// The number of fields in the row's schema.
    pub width: usize,
}

#[derive(Clone)]
struct Entry {
    topic: Arc<str>,
    /// The table's name, if it depends on the record.
    table: Option<String>,
    key: Option<Arc<Schema>>,
    value: Option<Arc<Schema>>,
    plan: Arc<Plan>,
}

impl Entry {
    fn fits(&self, record: &SinkRecord, table: Option<&String>) -> bool {
        let same = |known: &Option<Arc<Schema>>, given: &Option<Arc<Schema>>| match (known, given) {
            (Some(known), Some(given)) => Arc::ptr_eq(known, given) || known == given,
            (known, given) => known.is_none() && given.is_none(),
        };
        self.topic == record.topic
            && self.table.as_ref() == table
            && same(&self.key, &record.key_schema)
            && same(&self.value, &record.value_schema)
    }
}

/// The plans and tables that are known.
#[derive(Default)]
pub(super) struct Plans {
    last: Option<Entry>,
    entries: HashMap<(Arc<str>, Option<String>), Vec<Entry>>,
    tables: HashMap<TableName, Arc<Table>>,
}

impl Plans {
    /// The plan of a record, if there is one already.
    pub(super) fn known(&mut self, settings: &Settings, record: &SinkRecord) -> Result<Option<Arc<Plan>>> {
        let table = dynamic_name(settings, record)?;
        if !self.last.as_ref().is_some_and(|last| last.fits(record, table.as_ref())) {
            let entries = self.entries.get(&(Arc::clone(&record.topic), table.clone()));
            self.last =
                entries.and_then(|entries| entries.iter().rfind(|entry| entry.fits(record, table.as_ref()))).cloned();
        }
        let Some(last) = &mut self.last else { return Ok(None) };
        // Equal schemas at another address are compared field by field only once.
        for (known, given) in [(&mut last.key, &record.key_schema), (&mut last.value, &record.value_schema)] {
            if known.as_ref().map(Arc::as_ptr) != given.as_ref().map(Arc::as_ptr) {
                known.clone_from(given);
            }
        }
        Ok(Some(Arc::clone(&last.plan)))
    }

    /// Plans a record, and creates or extends its table where that is allowed. `None` for a deletion from a missing table. DDL
    /// commits implicitly in MySQL, so no transaction may be open.
    pub(super) async fn create(
        &mut self,
        connection: &mut Connection,
        target: &Target,
        record: &SinkRecord,
    ) -> Result<Option<Arc<Plan>>> {
        let (settings, backend) = (&target.settings, connection.backend);
        let name = table_name(settings, record)?;
        let fields = wanted(settings, record).map_err(Error::Record)?;
        let mut table = self.table(connection, settings, &name).await?;
        if table.is_none() && record.value_schema.is_none() {
            return Ok(None);
        }
        if table.is_none() {
            if !settings.create {
                return Err(Error::setup(settings.keys.table, columns::no_table(settings, &name)));
            }
            let columns =
                fields.iter().map(|field| ddl::column(backend, target, field, &fields)).collect::<Result<Vec<_>>>()?;
            let sql = ddl::table_for(backend, &catalog::quoted(backend, &name), &fields, &columns);
            connection.run(&format!("table {name} cannot be created"), sql).await?;
            table = self.table(connection, settings, &name).await?;
        }
        let gone = || Error::Altered(name.to_string());
        let mut table = table.ok_or_else(gone)?;
        if evolve(connection, target, &table, &fields).await? {
            table = self.table(connection, settings, &name).await?.ok_or_else(gone)?;
        }
        let plan = Arc::new(finish(backend, target, table, fields, record)?);
        let (topic, table) = (Arc::clone(&record.topic), dynamic_name(settings, record)?);
        let entries = self.entries.entry((Arc::clone(&topic), table.clone())).or_default();
        if entries.len() >= MAX_SCHEMAS {
            entries.remove(0);
        }
        entries.push(Entry {
            topic,
            table,
            key: record.key_schema.clone(),
            value: record.value_schema.clone(),
            plan: Arc::clone(&plan),
        });
        Ok(Some(plan))
    }

    /// A table as it is now. Plans that rest on an older description are dropped.
    pub(super) async fn table(
        &mut self,
        connection: &mut Connection,
        settings: &Settings,
        name: &TableName,
    ) -> Result<Option<Arc<Table>>> {
        if let Some(known) = self.tables.get(name).cloned() {
            match known.verify(connection).await {
                Err(Error::Altered(_)) => *self = Self::default(),
                verified => return verified.map(|()| Some(known)),
            }
        }
        if self.tables.len().max(self.entries.len()) >= MAX_TABLES {
            *self = Self::default();
        }
        let loaded = catalog::load(connection, name, settings.keys.table).await?.map(Arc::new);
        self.tables.extend(loaded.clone().map(|table| (name.clone(), table)));
        Ok(loaded)
    }
}

fn dynamic_name(settings: &Settings, record: &SinkRecord) -> Result<Option<String>> {
    settings.naming.by_record().then(|| settings.naming.text(record)).transpose().map_err(Error::Record)
}

pub(super) fn table_name(settings: &Settings, record: &SinkRecord) -> Result<TableName> {
    settings.naming.text(record).and_then(|text| settings.table_name(&text, settings.keys.table)).map_err(Error::Record)
}

/// Adds the missing columns, and returns whether there were any.
async fn evolve(
    connection: &mut Connection,
    target: &Target,
    table: &Table,
    fields: &[FieldSelection],
) -> Result<bool> {
    let missing = table.names().missing(&target.settings, fields)?;
    let columns = missing
        .iter()
        .map(|field| ddl::column(connection.backend, target, field, fields))
        .collect::<Result<Vec<_>>>()?;
    if let Some(required) = columns.iter().find(|new| new.column.is_required()) {
        return Err(Error::Record(columns::cannot_add(&table.name, &required.column.name)));
    }
    // SQLite adds one column for each statement.
    for new in &columns {
        let action = format!("table {} cannot get column {}", table.name, new.column.name);
        if let Err(error) =
            connection.run(&action, format!("ALTER TABLE {} ADD COLUMN {}", table.sql, new.definition)).await
        {
            // Another task may have been faster.
            table.verify(connection).await?;
            return Err(error);
        }
    }
    Ok(!columns.is_empty())
}

/// The plan of a record for a table that has all its columns.
pub(super) fn finish(
    backend: Backend,
    target: &Target,
    table: Arc<Table>,
    fields: Vec<FieldSelection>,
    record: &SinkRecord,
) -> Result<Plan> {
    let (settings, names) = (&target.settings, table.names());
    let mut columns: Vec<PlanColumn> = Vec::with_capacity(fields.len());
    for field in fields {
        let index = names.find(&field.name)?;
        let Some(column) = table.columns.get(index) else { continue };
        if column.generated && !field.key {
            continue;
        }
        if columns.iter().any(|other| other.target == index) {
            return Err(Error::Record(format!(
                "two fields of the record are for column {} of table {}",
                column.name, table.name
            )));
        }
        // A column of time can only mean the logical type, whatever `native.types` says.
        let schema = if column.kind.is_temporal() { native::resolve(&field.schema) } else { Arc::clone(&field.schema) };
        let encoder = Encoder::new(backend, target, &schema, &column.kind)
            .map_err(|reason| Error::Record(format!("field {} of table {}: {reason}", field.name, table.name)))?;
        let default = field.schema.default.clone().filter(|_| settings.replace_null);
        let quoted = backend.quote(&column.name);
        columns.push(PlanColumn {
            target: index,
            quoted,
            source: field.source,
            encoder,
            default,
            key: field.key,
            loose: column.loose,
        });
    }
    if columns.is_empty() {
        return Err(Error::Record(format!("the record has no field for a column of table {}", table.name)));
    }
    let keys: Vec<_> = columns.iter().filter(|column| column.key).map(|column| names.names[column.target]).collect();
    let is_key = |columns: &[String]| {
        columns.len() == keys.len() && columns.iter().all(|column| keys.contains(&column.as_str()))
    };
    // MySQL would silently insert a second row.
    if settings.insert_mode == InsertMode::Upsert && !table.unique_keys.iter().any(|unique| is_key(&unique.columns)) {
        let (table, keys) = (&table.name, keys.join(", "));
        return Err(Error::setup(
            "insert.mode",
            format!("upsert needs a primary key or unique index on ({keys}) of table {table}; create one"),
        ));
    }
    let may_collide = table.unique_keys.iter().any(|unique| unique.is_prefix || !is_key(&unique.columns))
        || columns.iter().any(|column| column.key && column.loose);
    let key_count = keys.len();
    let width = record.value_schema.as_ref().map_or(0, |schema| event::row_schema(schema).fields.len());
    Ok(Plan { table, columns, key_count, may_collide, width })
}
