//! Which columns a record's fields go to: worked out once for each pair of schemas of a topic.

use super::{
    columns,
    config::Settings,
    encode::domain::{Domain, MAX_PRECISION},
    encode::{ColumnType, Encode},
    event,
    field_selection::{FieldSelection, Source, wanted},
    fields::NewColumn,
    naming::TableName,
    native,
    schema::{self, Column, Table},
    session::Session,
};
use crate::error::Error;
use levada_connector_api::{Schema, SchemaType, SinkRecord, Value};
use std::{collections::HashMap, sync::Arc};

/// Plans and pointers kept; beyond it all are made anew (invariant 9).
const MAX_PLANS: usize = 4096;

/// A column that a record fills.
#[derive(Debug)]
pub(super) struct PlanColumn {
    /// Its place in the table.
    pub target: usize,
    /// Where its value comes from.
    pub source: Source,
    /// How it becomes text.
    pub encode: Encode,
    /// What is written for null.
    pub default: Option<Value>,
    /// Whether it is part of the key.
    pub key: bool,
}

/// What is known of records of one topic and one pair of schemas.
#[derive(Debug)]
pub(super) struct Plan {
    /// The table.
    pub table: Arc<Table>,
    /// Columns in order of the fields.
    pub columns: Vec<PlanColumn>,
    /// Places of the key columns in the table.
    pub keys: Arc<[usize]>,
    /// Fields of the row's schema.
    pub width: usize,
}

/// Why there is no plan.
#[derive(Debug)]
pub(super) enum PlanError {
    /// The record does not fit.
    Record(String),
    /// The server refused.
    Server(Error),
}

impl From<Error> for PlanError {
    fn from(error: Error) -> Self {
        Self::Server(error)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Identity {
    topic: Arc<str>,
    table: Option<String>,
    /// Addresses of the schemas, which the plan's entry keeps alive.
    key: usize,
    value: usize,
}

struct Entry {
    plan: Arc<Plan>,
    key: Option<Arc<Schema>>,
    value: Option<Arc<Schema>>,
}

/// Plans and tables that are known.
#[derive(Default)]
pub(super) struct Plans {
    entries: HashMap<Identity, Entry>,
    tables: HashMap<TableName, Arc<Table>>,
}

fn address(schema: Option<&Arc<Schema>>) -> usize {
    schema.map_or(0, |schema| Arc::as_ptr(schema) as usize)
}

impl Plans {
    /// Forgets everything: tables may have changed.
    pub(super) fn clear(&mut self) {
        self.entries.clear();
        self.tables.clear();
    }

    /// The plan of a record; makes and grows its table where that is allowed. `None` when its table is missing and only a
    /// deletion asks for it.
    pub(crate) async fn plan(
        &mut self,
        session: &Session,
        settings: &Settings,
        record: &SinkRecord,
    ) -> Result<Option<Arc<Plan>>, PlanError> {
        let table = settings.naming.by_record().then(|| settings.naming.text(record)).transpose();
        let identity = Identity {
            topic: Arc::clone(&record.topic),
            table: table.map_err(PlanError::Record)?,
            key: address(record.key_schema.as_ref()),
            value: address(record.value_schema.as_ref()),
        };
        if let Some(entry) = self.entries.get(&identity) {
            return Ok(Some(Arc::clone(&entry.plan)));
        }
        let (key, value) = (record.key_schema.clone(), record.value_schema.clone());
        let same = |known: &Identity, entry: &Entry| {
            known.topic == identity.topic && known.table == identity.table && entry.key == key && entry.value == value
        };
        let known = self.entries.iter().find(|(known, entry)| same(known, entry)).map(|(_, entry)| &entry.plan);
        let plan = match known {
            Some(plan) => Arc::clone(plan),
            None => match self.make(session, settings, record).await? {
                Some(plan) => Arc::new(plan),
                None => return Ok(None),
            },
        };
        if self.entries.len() >= MAX_PLANS {
            self.entries.clear();
        }
        self.entries.insert(identity, Entry { plan: Arc::clone(&plan), key, value });
        Ok(Some(plan))
    }

    /// The table of a record, for a truncation.
    pub(super) async fn table_of(
        &mut self,
        session: &Session,
        settings: &Settings,
        record: &SinkRecord,
    ) -> Result<Option<Arc<Table>>, PlanError> {
        let name = table_name(settings, record).map_err(PlanError::Record)?;
        Ok(self.table(session, &name).await?)
    }

    async fn table(&mut self, session: &Session, name: &TableName) -> Result<Option<Arc<Table>>, Error> {
        if let Some(table) = self.tables.get(name) {
            return Ok(Some(Arc::clone(table)));
        }
        let loaded = schema::load(session, name).await?.map(Arc::new);
        if let Some(table) = &loaded {
            self.tables.insert(name.clone(), Arc::clone(table));
        }
        Ok(loaded)
    }

    /// By what is known of the table or, where the record does not fit that, by what the server has now: somebody may have
    /// changed the table.
    async fn make(
        &mut self,
        session: &Session,
        settings: &Settings,
        record: &SinkRecord,
    ) -> Result<Option<Plan>, PlanError> {
        let name = table_name(settings, record).map_err(PlanError::Record)?;
        let known = self.tables.get(&name).cloned();
        let made = self.make_by_known(session, settings, &name, record).await;
        let (Err(PlanError::Record(_)), Some(known)) = (&made, known) else { return made };
        if self.reload(session, &name).await?.is_some_and(|now| now.version == known.version) {
            return made;
        }
        self.make_by_known(session, settings, &name, record).await
    }

    /// Reads a table's description again, and drops the plans that rest on an older one. A batch that has used one of them is
    /// planned again.
    async fn reload(&mut self, session: &Session, name: &TableName) -> Result<Option<Arc<Table>>, Error> {
        self.tables.remove(name);
        let table = self.table(session, name).await?;
        if let Some(now) = &table {
            self.entries.retain(|_, entry| entry.plan.table.oid != now.oid || entry.plan.table.version == now.version);
        }
        Ok(table)
    }

    async fn make_by_known(
        &mut self,
        session: &Session,
        settings: &Settings,
        name: &TableName,
        record: &SinkRecord,
    ) -> Result<Option<Plan>, PlanError> {
        let wanted = wanted(settings, record).map_err(PlanError::Record)?;
        let mut table = self.table(session, name).await?;
        if table.is_none() && record.value_schema.is_none() {
            return Ok(None);
        }
        if table.is_none() {
            create(session, settings, name, &wanted).await?;
            table = self.table(session, name).await?;
        }
        let gone = || Error::server(format!("table {name} can't be used"), "42P01", "it is not there");
        let mut table = table.ok_or_else(gone)?;
        let missing = table.names().missing(settings, &wanted).map_err(|mismatch| PlanError::Record(mismatch.0))?;
        if !missing.is_empty() {
            let extensions = schema::extensions(session).await?;
            let columns = missing.iter().map(|field| new_column(field, settings, &extensions));
            let columns = columns.collect::<Result<Vec<_>, _>>().map_err(PlanError::Record)?;
            if let Some(needed) = columns.iter().find(|column| column.not_null && column.default.is_none()) {
                return Err(PlanError::Record(columns::cannot_add(&table.name, &needed.name)));
            }
            schema::add_columns(session, &table, &columns).await?;
            table = self.reload(session, name).await?.ok_or_else(gone)?;
        }
        let narrow = too_narrow(settings, &table, &wanted);
        if !narrow.is_empty() {
            schema::widen(session, &table, &narrow).await?;
            table = self.reload(session, name).await?.ok_or_else(gone)?;
        }
        finish(settings, &table, wanted, record).map(Some).map_err(PlanError::Record)
    }
}

/// The plan of a record for a table that has all its columns.
pub(super) fn finish(
    settings: &Settings,
    table: &Arc<Table>,
    wanted: Vec<FieldSelection>,
    record: &SinkRecord,
) -> Result<Plan, String> {
    let mut columns: Vec<PlanColumn> = Vec::with_capacity(wanted.len());
    let names = table.names();
    for field in wanted {
        let target = names.find(&field.name).map_err(|mismatch| mismatch.0)?;
        let Some(column) = table.columns.get(target) else { continue };
        if column.generated {
            continue;
        }
        if columns.iter().any(|other| other.target == target) {
            return Err(format!("two fields of the record are for column {} of table {}", column.name, table.name));
        }
        // A time or timestamp column can only mean the logical type, whatever `native.types` says.
        let is_temporal = scalar(&column.kind).is(&["date", "time", "timetz", "timestamp", "timestamptz"]);
        let schema = if is_temporal { native::resolve(&field.schema) } else { Arc::clone(&field.schema) };
        let mut encode = Encode::of(&schema, &column.kind, settings.encoding())
            .map_err(|reason| format!("field {} of table {}: {reason}", field.name, table.name))?;
        if column.is_domain || !table.copies {
            encode.omit_widen_hint();
        }
        let default = field.schema.default.clone().filter(|_| settings.replace_null);
        columns.push(PlanColumn { target, source: field.source, encode, default, key: field.key });
    }
    let keys: Arc<[usize]> = columns.iter().filter(|column| column.key).map(|column| column.target).collect();
    if columns.is_empty() {
        return Err(format!("the record has no field for a column of table {}", table.name));
    }
    let width = record.value_schema.as_ref().map_or(0, |schema| event::row_schema(schema).fields.len());
    Ok(Plan { table: Arc::clone(table), columns, keys, width })
}

/// The type of a column's values, or of their elements.
fn scalar(kind: &ColumnType) -> &ColumnType {
    kind.element.as_deref().unwrap_or(kind)
}

/// The columns that `widen.columns` alters, each with its new type.
fn too_narrow<'a>(settings: &Settings, table: &'a Table, wanted: &[FieldSelection]) -> Vec<(&'a Column, String)> {
    if !settings.widen || !table.copies {
        return Vec::new();
    }
    let wider = |field: &FieldSelection| {
        let column = table.columns.get(table.column(&field.name).ok()?)?;
        let (schema, brackets) = match (field.schema.kind, &column.kind.element) {
            _ if column.is_domain || column.generated => return None,
            (SchemaType::Array, Some(_)) => (field.schema.value_schema.as_ref()?, "[]"),
            (_, Some(_)) => return None,
            (_, None) => (&field.schema, ""),
        };
        let needed = match (Domain::of_field(schema), settings.decimal_scale) {
            (Domain::Numeric { scale: None, .. }, Some(scale)) => {
                Domain::Numeric { whole: Some(MAX_PRECISION - scale), scale: Some(scale) }
            }
            (needed, _) => needed,
        };
        Some((column, Domain::of_column(scalar(&column.kind)).widened(needed)? + brackets))
    };
    wanted.iter().filter_map(wider).collect()
}

fn table_name(settings: &Settings, record: &SinkRecord) -> Result<TableName, String> {
    let text = settings.naming.text(record)?;
    settings.table_name(&text, settings.keys.table)
}

/// The column that a field would get.
pub(super) fn new_column(
    field: &FieldSelection,
    settings: &Settings,
    extensions: &super::fields::Extensions,
) -> Result<NewColumn, String> {
    NewColumn::of(&field.name, &field.schema, field.key, settings, extensions)
        .map_err(|reason| format!("field {}: {reason}", field.name))
}

async fn create(
    session: &Session,
    settings: &Settings,
    name: &TableName,
    wanted: &[FieldSelection],
) -> Result<(), PlanError> {
    if !settings.create {
        return Err(PlanError::Server(Error::Setup(columns::no_table(settings, name))));
    }
    let extensions = schema::extensions(session).await?;
    let columns = wanted.iter().map(|field| new_column(field, settings, &extensions));
    let columns = columns.collect::<Result<Vec<_>, _>>().map_err(PlanError::Record)?;
    let keys: Vec<_> = wanted.iter().filter(|field| field.key).map(|field| field.name.clone()).collect();
    Ok(schema::create(session, name, &columns, &keys).await?)
}
