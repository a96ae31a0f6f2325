//! The names and types of a sheet's columns, from one scan of all its rows. Pure.

use super::{
    cell::Cell,
    sheet::{SheetRow, letters},
};
use levada_connector_api::{Schema, SchemaType, logical};
use levada_formats::{FormatError, Result};
use levada_java_compat::calendar::DAY_MS;
use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    sync::Arc,
};

/// The narrowest type that holds all cells of a column.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ColumnType {
    Boolean,
    Integer,
    Float,
    Date,
    Timestamp,
    Time,
    String,
}

impl ColumnType {
    fn of(cell: &Cell) -> Self {
        const MAX_EXACT_INTEGER: f64 = 9_007_199_254_740_992.0;
        match cell {
            Cell::Boolean(_) => Self::Boolean,
            Cell::Number(number) if number.fract() == 0.0 && number.abs() <= MAX_EXACT_INTEGER => Self::Integer,
            Cell::Number(_) => Self::Float,
            Cell::DateTime(local) if local % DAY_MS == 0 => Self::Date,
            Cell::DateTime(_) => Self::Timestamp,
            Cell::Time(millis) if *millis < DAY_MS => Self::Time,
            Cell::Time(_) | Cell::Text(_) => Self::String,
        }
    }

    fn widened(self, other: Self) -> Self {
        match (self, other) {
            _ if self == other => self,
            (Self::Integer | Self::Float, Self::Integer | Self::Float) => Self::Float,
            (Self::Date | Self::Timestamp, Self::Date | Self::Timestamp) => Self::Timestamp,
            _ => Self::String,
        }
    }

    fn schema(self) -> Arc<Schema> {
        let named = |kind, name: &str| Schema { version: Some(1), ..Schema::new(kind).named(name) };
        let schema = match self {
            Self::Boolean => Schema::new(SchemaType::Boolean),
            Self::Integer => Schema::new(SchemaType::Int64),
            Self::Float => Schema::new(SchemaType::Float64),
            Self::Date => named(SchemaType::Int32, logical::DATE),
            Self::Timestamp => named(SchemaType::Int64, logical::TIMESTAMP),
            Self::Time => named(SchemaType::Int32, logical::TIME),
            Self::String => Schema::new(SchemaType::String),
        };
        Arc::new(schema.optional())
    }
}

/// A column that has a name or values.
pub(super) struct Column {
    /// 0 for column A.
    pub index: u32,
    pub name: String,
    pub schema: Arc<Schema>,
}

/// The names and types of the columns, inferred from the rows so far.
pub(super) struct ColumnSurvey {
    has_header: bool,
    header: Option<SheetRow>,
    types: BTreeMap<u32, ColumnType>,
}

impl ColumnSurvey {
    pub(super) fn new(has_header: bool) -> Self {
        Self { has_header, header: None, types: BTreeMap::new() }
    }

    pub(super) fn add(&mut self, row: SheetRow) {
        if self.has_header && self.header.is_none() {
            self.header = Some(row);
            return;
        }
        for (index, cell) in &row.cells {
            let found = ColumnType::of(cell);
            self.types.entry(*index).and_modify(|known| *known = known.widened(found)).or_insert(found);
        }
    }

    /// The number of the header's row; 0 without one.
    pub(super) fn header_row(&self) -> u32 {
        self.header.as_ref().map_or(0, |row| row.number)
    }

    /// The columns, from left to right.
    pub(super) fn columns(&self) -> Result<Vec<Column>> {
        let cells = self.header.iter().flat_map(|row| &row.cells);
        let names = cells.map(|(index, cell)| (*index, cell.to_string().trim().to_owned()));
        let mut names: BTreeMap<u32, String> = names.filter(|(_, name)| !name.is_empty()).collect();
        let indexes: BTreeSet<u32> = names.keys().chain(self.types.keys()).copied().collect();
        let (mut columns, mut seen, row) = (Vec::new(), HashSet::new(), self.header_row());
        for index in indexes {
            let name = match names.remove(&index) {
                Some(name) => name,
                // pandas leaves the column of its index unnamed.
                None if !self.has_header || index == 0 => format!("column{:02}", index + 1),
                None => {
                    return Err(FormatError::record(format!(
                        "column {} has values but no name in the header (row {row}): name it, or set `excel.skip.rows` to \
                         the number of rows above the real header",
                        letters(index)
                    )));
                }
            };
            if !seen.insert(name.clone()) {
                return Err(FormatError::record(format!(
                    "two columns are named {name:?} in the header (row {row}): rename column {}",
                    letters(index)
                )));
            }
            let schema = self.types.get(&index).copied().unwrap_or(ColumnType::String).schema();
            columns.push(Column { index, name, schema });
        }
        Ok(columns)
    }
}
