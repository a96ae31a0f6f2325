//! Reads and alters tables for the sink's planner, and chooses the encoders for their columns.

use super::{
    config::Settings,
    database::{Connection, Postgres, money_scale},
    encode::{
        ColumnType, Encode, Form, Literal, NUMBERS,
        domain::{Domain, MAX_PRECISION},
    },
    failure::Failure,
    fields::{EXTENSION_TYPES, Extensions, NewColumn},
    money,
    schema::{self, Column, Table},
};
use levada_connector_api::{Diagnostic, Schema, SchemaType, Struct};
use levada_connector_jdbc::sink::{
    columns::{Columns, Mismatch},
    encode::structs::{embeds_srid, srid},
    field_selection::FieldSelection,
    naming::TableName,
    plan::{self, Catalog, Refresh, SchemaChange, TableDescription, WIDENS},
    route::MINOR_UNITS,
};
use levada_formats::typing::{self, Kind};
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// The longest wait for the second session, which reads `lc_monetary`.
const CURRENCY_TIMEOUT: Duration = Duration::from_secs(10);

/// PostGIS replaces a greater SRID by another one.
const MAX_SRID: i64 = 999_999;

pub(super) type Plan = plan::Plan<Postgres>;
pub(super) type PlanColumn = plan::PlanColumn<Encode>;

impl TableDescription for Table {
    fn name(&self) -> &TableName {
        &self.name
    }

    fn names(&self) -> Columns<'_> {
        Columns { table: &self.name, names: self.columns.iter().map(|column| column.name.as_str()).collect() }
    }

    fn version(&self) -> &str {
        &self.version
    }

    fn ignores(&self, column: usize, _is_key: bool) -> bool {
        self.columns[column].generated
    }

    fn is_temporal(&self, column: usize) -> bool {
        scalar(&self.columns[column].kind).is(&["date", "time", "timetz", "timestamp", "timestamptz"])
    }

    fn is_numeric(&self, column: usize) -> bool {
        scalar(&self.columns[column].kind).is(&NUMBERS)
    }

    fn inferred_type(&self, column: usize) -> typing::ColumnType {
        inferred_type(&self.columns[column].kind)
    }

    fn unique_keys(&self) -> Vec<Vec<&str>> {
        let mut keys = BTreeMap::<u32, Vec<&str>>::new();
        for column in &self.columns {
            for index in &column.unique_indexes {
                keys.entry(*index).or_default().push(&column.name);
            }
        }
        keys.into_values().collect()
    }

    fn rejects_null(&self, column: usize) -> bool {
        self.columns[column].not_null
    }

    fn defaults_to_null(&self, column: usize) -> bool {
        // A view does not show the defaults of its table.
        self.copies && self.columns[column].defaults_to_null
    }
}

fn inferred_type(column: &ColumnType) -> typing::ColumnType {
    if let Some(element) = &column.element {
        return typing::ColumnType::List(Box::new(inferred_type(element)));
    }

    typing::ColumnType::Scalar(match (column.name.as_str(), column.modifier) {
        ("bool", _) => Kind::Boolean,
        ("int8", _) => Kind::Integer,
        ("float8", _) => Kind::Double,
        ("numeric", -1) => Kind::Numeric,
        ("text", _) => Kind::Text,
        ("date", _) => Kind::Date,
        ("time", -1) => Kind::Time,
        ("timestamp", -1) => Kind::LocalTimestamp,
        ("timestamptz", -1) => Kind::Instant,
        ("json" | "jsonb", _) => Kind::Json,
        _ => return typing::ColumnType::Foreign,
    })
}

impl Catalog for Postgres {
    type Table = Table;
    type NewColumn = NewColumn;
    type Encoder = Encode;

    const REFRESH: Refresh = Refresh::OnMismatch;

    async fn load_table(&self, connection: &mut Connection, name: &TableName) -> Result<Option<Table>, Failure> {
        let table = schema::load(&connection.session, name, &self.settings).await?;
        let has_money = table.iter().flat_map(|table| &table.columns).any(|it| scalar(&it.kind).is(&["money"]));
        let has_nested_money = table.iter().flat_map(|table| &table.columns).any(has_nested_money);

        let converts = (has_money || has_nested_money) && money::converts_amounts(self);
        if converts || (has_money && self.settings.mirror.is_some()) {
            money_scale(self).await?;
        } else if has_money {
            // Few records need the scale, so a role or a pool that allows only one session must not stop the sink.
            if !matches!(tokio::time::timeout(CURRENCY_TIMEOUT, money_scale(self)).await, Ok(Ok(_))) {
                tracing::warn!(
                    "lc_monetary could not be read; money columns are assumed to have the source's currency"
                );
            }
        }
        Ok(table)
    }

    async fn define_columns(
        &self,
        connection: &mut Connection,
        fields: &[&FieldSelection],
        _all: &[FieldSelection],
    ) -> Result<Vec<NewColumn>, Failure> {
        let mut extensions = Extensions::new();
        if fields.iter().any(|field| depends_on_extensions(field, &self.settings)) {
            extensions = schema::extensions(&connection.session).await?;
        }
        fields.iter().map(|field| Ok(new_column(field, &self.settings, &extensions)?)).collect()
    }

    fn is_required(column: &NewColumn) -> bool {
        column.not_null && column.default.is_none()
    }

    async fn apply(&self, connection: &mut Connection, change: SchemaChange<'_, Self>) -> Result<(), Failure> {
        let session = &connection.session;
        Ok(match change {
            SchemaChange::Create(name, fields, columns) => schema::create(session, name, columns, fields).await,
            SchemaChange::AddColumns(table, columns) => schema::add_columns(session, table, columns).await,
        }?)
    }

    async fn widen(
        &self,
        connection: &mut Connection,
        table: &Arc<Table>,
        fields: &[FieldSelection],
    ) -> Result<bool, Failure> {
        let narrow = too_narrow(&self.settings, table, fields);
        if narrow.is_empty() {
            return Ok(false);
        }

        let is_inferred = fields.iter().any(|field| field.schema.parameters.contains_key(WIDENS));
        match schema::widen(&connection.session, table, &narrow).await {
            // A view, a default or a foreign key depends on the type, or another role owns the table.
            Err(error) if is_inferred && error.code().is_some_and(|code| code == "0A000" || code.starts_with("42")) => {
                tracing::info!(%error, "a column keeps its type");
                Ok(false)
            }
            widened => Ok(widened.map(|()| true)?),
        }
    }

    fn encoder(
        &self,
        _connection: Option<&Connection>,
        table: &Table,
        column: usize,
        schema: &Arc<Schema>,
    ) -> Result<Encode, Mismatch> {
        let column = &table.columns[column];
        let encoding = self.settings.encoding();
        let mut encode = Encode::of(schema, &column.kind, encoding).map_err(Mismatch)?;

        if has_nested_money(column) && money::converts_amounts(self) && money::is_misread(self) {
            return Err(Mismatch(money::NESTED.to_owned()));
        }
        if scalar(&column.kind).is(&["money"]) && money::is_misread(self) {
            match self.money_scale.get() {
                Some(scale) if money::converts_amounts(self) => {
                    encode = encode.in_currency(*scale, &column.kind, encoding);
                }
                _ if schema.parameters.contains_key(MINOR_UNITS) => encode = encode.in_minor_units(),
                _ => {}
            }
        }
        if let Some(literal) = column.literal.as_ref().filter(|_| !self.settings.rounding) {
            encode = encode.checking(literal);
        }
        if column.is_domain || !table.copies {
            encode.omit_widen_hint();
        }
        Ok(encode)
    }

    fn altered_values(&self, table: &Table, fields: &[FieldSelection]) -> Option<Diagnostic> {
        let scale = *self.money_scale.get()?;
        if self.settings.mirror.is_some() || !money::is_misread(self) || money::converts_amounts(self) {
            return None;
        }

        let names = table.names();
        let column = fields
            .iter()
            .filter(|field| !field.schema.parameters.contains_key(MINOR_UNITS))
            .filter_map(|field| table.columns.get(names.find(&field.name).ok()?))
            .find(|column| scalar(&column.kind).is(&["money"]))?;
        Some(money::report(&names.table.to_string(), &column.name, scale))
    }

    fn srid_remedy(table: &Table, column: &PlanColumn, geometry: &Struct) -> Option<&'static str> {
        let use_postgis = "install PostGIS, change the column's type to geometry";
        match column.encoder {
            Encode::Struct(Form::Point) => Some(use_postgis),
            Encode::Struct(Form::GeometryBytes) if !embeds_srid(geometry) => Some(use_postgis),
            _ if table.columns[column.target].kind.is(&["geometry", "geography"])
                && !matches!(srid(geometry), Some(1..=MAX_SRID)) =>
            {
                Some("PostGIS has no SRID above 999999, so change the column's type to text")
            }
            _ => None,
        }
    }
}

/// The type of a column's values, or of their elements.
fn scalar(kind: &ColumnType) -> &ColumnType {
    kind.element.as_deref().unwrap_or(kind)
}

/// Whether a column has amounts within the text of another type, such as a composite one.
fn has_nested_money(column: &Column) -> bool {
    !scalar(&column.kind).is(&["money"]) && column.literal.as_ref().is_some_and(Literal::has_money)
}

/// The columns that `widen.columns` or the inference alters, each with its new type.
fn too_narrow<'a>(settings: &Settings, table: &'a Table, wanted: &[FieldSelection]) -> Vec<(&'a Column, String)> {
    if !table.copies {
        return Vec::new();
    }
    let wider = |field: &FieldSelection| {
        let is_inferred = field.schema.parameters.contains_key(WIDENS);
        if !is_inferred && !settings.widen {
            return None;
        }

        let column = table.columns.get(table.names().find(&field.name).ok()?)?;
        let (schema, brackets) = match (field.schema.kind, &column.kind.element) {
            _ if column.is_domain || column.generated => return None,
            _ if is_inferred => return Some((column, new_column(field, settings, &Extensions::new()).ok()?.sql)),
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

/// Whether the installed extensions decide the type of a field's column.
fn depends_on_extensions(field: &FieldSelection, settings: &Settings) -> bool {
    let all: Extensions = EXTENSION_TYPES.iter().map(|name| ((*name).to_owned(), (*name).to_owned())).collect();
    let [with, without] =
        [all, Extensions::new()].map(|it| new_column(field, settings, &it).ok().map(|column| column.sql));
    with != without
}

/// The column that a field would get.
pub(super) fn new_column(
    field: &FieldSelection,
    settings: &Settings,
    extensions: &Extensions,
) -> Result<NewColumn, Mismatch> {
    NewColumn::of(&field.name, &field.schema, field.key, settings, extensions)
        .map_err(|reason| Mismatch(format!("field {}: {reason}", field.name)))
}
