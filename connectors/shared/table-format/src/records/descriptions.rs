//! The descriptions that a target keeps of one topic, and how its columns continue from one to the next. It is a stored
//! format. Pure.

use super::{
    announcement::StoredSchema,
    description::{Description, counterpart},
    table_announcement::TableAnnouncement,
};
use crate::is_default;
use levada_connector_api::{Schema, SchemaType, declare_extensions};
use serde::{Deserialize, Serialize};

/// The descriptions of one topic, and their size as JSON (invariant 9). They must fit one status record.
const MAX_DESCRIPTIONS: usize = 64;
const MAX_BYTES: usize = 512 << 10;

/// The parameter of a decimal's schema with its number of digits.
const PRECISION: &str = "connect.decimal.precision";

declare_extensions! {
    /// A sink task repeats what its target has stored about `topic`, so that any worker can print its views. The topic is
    /// the one that the sink reads, before its routing.
    pub ReportDescriptions = "report_descriptions" { topic: String, descriptions: Descriptions } -> ();
}

/// A table at each offset of its target, the oldest first. Each description holds until the next one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Descriptions {
    /// The descriptions, in the order of their offsets.
    pub list: Vec<StoredDescription>,
    /// Whether older ones were removed. The table's past then begins at the first one.
    #[serde(skip_serializing_if = "is_default")]
    pub is_trimmed: bool,
    /// The highest [`StoredColumn::identity`] that the target has given.
    pub last_identity: u32,
}

/// One announcement, as a target has applied it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredDescription {
    /// The announcement's place, as the target's `__offset` counts it.
    pub offset: i64,
    /// The announcement's time, in milliseconds since the epoch.
    pub time_ms: i64,
    /// What the source has said.
    pub description: Description,
    /// The described columns that the sink's records have. A field that a transform adds or renames is not here.
    pub columns: Vec<StoredColumn>,
}

/// Where a target has a column's values while one description holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredColumn {
    /// Equal for the same column in all descriptions of a target, also across [`Description::id`]s.
    pub identity: u32,
    /// Its number in the description.
    pub number: i32,
    /// The name of its field in the sink's records.
    pub field: String,
    /// The name under which a query finds those values today. A sink that renames a stored column updates it.
    pub stored_as: String,
    /// The schema of its field.
    pub schema: StoredSchema,
}

impl Descriptions {
    /// The latest one.
    pub fn last(&self) -> Option<&StoredDescription> {
        self.list.last()
    }

    /// The one that holds for the record at `offset`. Records before the first one are bound by name.
    pub fn at(&self, offset: i64) -> Option<&StoredDescription> {
        self.list.iter().rev().find(|stored| stored.offset <= offset)
    }

    /// The last one that has columns, which that of a gone table has not.
    pub fn last_with_columns(&self) -> Option<&StoredDescription> {
        self.list.iter().rev().find(|stored| !stored.description.is_gone)
    }

    /// What `announcement` says in this target. A column that continues keeps its identity and its stored name, and a new one
    /// is stored under its field's name. The sink then adjusts the stored names by its own rules, and calls [`Self::push`].
    pub fn following(&self, announcement: &TableAnnouncement, offset: i64, time_ms: i64) -> StoredDescription {
        let description = announcement.description.clone();
        let previous = self.last_with_columns();
        let mut last_identity = self.last_identity;

        let mut columns = Vec::new();
        for column in &description.columns {
            let Some(field) = announcement.row.fields.iter().find(|field| field.name == column.field()) else {
                continue;
            };

            let before = previous.and_then(|previous| {
                previous.column_numbered(counterpart(&previous.description, &description, column)?.number)
            });
            let identity = before.map_or(last_identity + 1, |before| before.identity);
            last_identity = last_identity.max(identity);

            columns.push(StoredColumn {
                identity,
                number: column.number,
                field: field.name.clone(),
                stored_as: before.map_or(&field.name, |before| &before.stored_as).clone(),
                schema: StoredSchema::of(&field.schema),
            });
        }

        StoredDescription { offset, time_ms, description, columns }
    }

    /// Adds a description. Returns false, and changes nothing, if it is replayed or says nothing new.
    pub fn push(&mut self, next: StoredDescription) -> bool {
        if self.last().is_some_and(|last| next.offset <= last.offset || next.repeats(last)) {
            return false;
        }

        self.last_identity = next.columns.iter().map(|column| column.identity).fold(self.last_identity, u32::max);
        self.list.push(next);

        let size = |stored: &StoredDescription| serde_json::to_vec(stored).map_or(0, |bytes| bytes.len());
        let mut bytes: usize = self.list.iter().map(size).sum();
        while self.list.len() > MAX_DESCRIPTIONS || (bytes > MAX_BYTES && self.list.len() > 2) {
            bytes -= size(&self.list.remove(0));
            self.is_trimmed = true;
        }
        true
    }
}

impl StoredDescription {
    /// The column with this number in the description.
    pub fn column_numbered(&self, number: i32) -> Option<&StoredColumn> {
        self.columns.iter().find(|column| column.number == number)
    }

    /// The column with this [`StoredColumn::identity`].
    pub fn column(&self, identity: u32) -> Option<&StoredColumn> {
        self.columns.iter().find(|column| column.identity == identity)
    }

    /// Whether it has only another place and version, as the announcement before a resend has.
    fn repeats(&self, earlier: &Self) -> bool {
        let description = Description { version: earlier.description.version, ..self.description.clone() };
        self.columns == earlier.columns && description == earlier.description
    }
}

impl StoredColumn {
    /// Whether its type holds every value that the `earlier` column can have, unchanged.
    pub fn holds_values_of(&self, earlier: &Self) -> bool {
        holds_values(&self.schema.clone().into_schema(), &earlier.schema.clone().into_schema())
    }
}

fn holds_values(new: &Schema, old: &Schema) -> bool {
    use SchemaType::{Int8, Int16, Int32, Int64};

    let width = |schema: &Schema| [Int8, Int16, Int32, Int64].iter().position(|kind| *kind == schema.kind);
    let precision = |schema: &Schema| schema.parameters.get(PRECISION).and_then(|digits| digits.parse::<u32>().ok());
    let is_wider_integer = new.name.is_none() && width(old).is_some() && width(new) >= width(old);

    let has_same_parts = new.fields.len() == old.fields.len()
        && new
            .fields
            .iter()
            .zip(&old.fields)
            .all(|(new, old)| new.name == old.name && holds_values(&new.schema, &old.schema))
        && [(&new.key_schema, &old.key_schema), (&new.value_schema, &old.value_schema)]
            .into_iter()
            .all(|(new, old)| new.as_ref().zip(old.as_ref()).is_none_or(|(new, old)| holds_values(new, old)));

    new.name == old.name
        && (new.kind == old.kind || is_wider_integer)
        && new.parameters.get("scale") == old.parameters.get("scale")
        && precision(new).is_none_or(|new| precision(old).is_some_and(|old| new >= old))
        && has_same_parts
}
