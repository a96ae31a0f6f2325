//! The descriptions that a target keeps of one topic, and how its columns continue from one to the next. It is a stored
//! format. Pure.

use super::{
    announcement::StoredSchema,
    column_schema::{event_field_name, holds_values},
    description::{ColumnDescription, Description, counterpart},
    table_announcement::TableAnnouncement,
};
use crate::is_default;
use levada_connector_api::declare_extensions;
use serde::{Deserialize, Serialize};

/// The descriptions of one topic, and their size as JSON (invariant 9). They must fit one status record.
const MAX_DESCRIPTIONS: usize = 64;
const MAX_BYTES: usize = 512 << 10;

/// The key in a Parquet file's footer that has [`Descriptions::outdated_by`] its rows, as a decimal number.
pub const OUTDATED_KEY: &str = "levada.outdated";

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
    /// The [`Self::outdated_at`] of the removed ones, and of the first one that remains.
    #[serde(skip_serializing_if = "is_default")]
    pub trimmed_outdated_at: Option<i64>,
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
    /// The described columns, as the preset's transform passes them on. With [`Description::is_transformed`], the records
    /// may lack some of their fields, and have others, which are bound by name.
    pub columns: Vec<StoredColumn>,
}

/// Where a target has a column's values while one description holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredColumn {
    /// Equal for the same column in all descriptions of a target, also across [`Description::id`]s.
    pub identity: u32,
    /// Its number in the description.
    pub number: i32,
    /// The name of its field in the sink's rows. In a key, the field has the name that the description gives.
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
            let Some(field) = announcement.row.fields.iter().find(|field| event_field_name(field) == column.field())
            else {
                continue;
            };

            let before = previous.and_then(|previous| {
                previous.column_numbered(counterpart(&previous.description, &description, column)?.number)
            });
            let before = before.or_else(|| self.omitted(&description, column));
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

    /// What `column` of `description` was before the last descriptions omitted it. They do so for events that are older than
    /// the column, and that follow newer ones. `None` if the target may have given up its values or its name since.
    fn omitted(&self, description: &Description, column: &ColumnDescription) -> Option<&StoredColumn> {
        let mut later = Vec::new();

        let same_table = self.list.iter().rev().take_while(|stored| stored.description.id == description.id);
        for stored in same_table {
            let Some(own) = stored.column_numbered(column.number) else {
                later.push(stored);
                continue;
            };

            let known = counterpart(&stored.description, description, column)?;
            let is_given_up = |later: &&StoredDescription| {
                later.description.former_fields.iter().any(|field| field == known.field())
                    || later.columns.iter().any(|other| other.stored_as.to_lowercase() == own.stored_as.to_lowercase())
            };

            // Its earlier values may show what a new mask hides (invariant 16).
            return (known.mask == column.mask && !later.iter().any(is_given_up)).then_some(own);
        }
        None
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
            if self.outdates_views(1) {
                self.trimmed_outdated_at = self.list.get(1).map(|second| second.offset);
            }
            bytes -= size(&self.list.remove(0));
            self.is_trimmed = true;
        }
        true
    }

    /// The offset of the last description at which saved views began to be wrong. A view that was printed for an earlier
    /// description must fail. Stored names count as they are now, so this does not show that a sink has renamed one in place.
    pub fn outdated_at(&self) -> Option<i64> {
        self.outdated_by(i64::MAX)
    }

    /// What [`Self::outdated_at`] was at the record with this offset.
    pub fn outdated_by(&self, offset: i64) -> Option<i64> {
        let mut list = self.list.iter().enumerate();
        let last = list.rfind(|(index, stored)| stored.offset <= offset && self.outdates_views(*index));

        last.map(|(_, stored)| stored.offset).or(self.trimmed_outdated_at.filter(|at| *at <= offset))
    }

    /// The index in `list` of the description at which the table's past begins. No earlier state may be shown. `None` if no
    /// description limits the past, which then includes the records before the first one.
    pub fn past_start(&self) -> Option<usize> {
        let begins_past = |index: &usize| {
            self.list.get(*index).zip(self.before(*index)).is_some_and(|(next, previous)| next.begins_past(previous))
        };
        (0..self.list.len()).rfind(begins_past).or(self.is_trimmed.then_some(0))
    }

    /// The last one with columns before that at `index`.
    fn before(&self, index: usize) -> Option<&StoredDescription> {
        self.list.iter().take(index).rfind(|stored| !stored.description.is_gone)
    }

    /// Whether a view of the table before the description at `index` may be wrong from there on.
    fn outdates_views(&self, index: usize) -> bool {
        let Some([.., last, next]) = self.list.get(..=index) else { return false };
        let old = &last.description;
        let new = &next.description;

        // A gone table's description does not repeat the names.
        let previous = self.before(index);
        let known_names = previous.into_iter().chain([last]).flat_map(|known| &known.description.reused_names);
        let has_reused_name = new.reused_names.iter().any(|name| !known_names.clone().any(|known| known == name));

        let has_moved = new.is_gone && new.successor.is_some() && new.successor != old.successor;
        has_moved
            || has_reused_name
            || previous.is_some_and(|previous| next.begins_past(previous) || next.loses_column_of(previous))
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
        // Only a target's first description says something about the records before it.
        let known = &earlier.description;
        let description =
            Description { version: known.version, earlier: known.earlier.clone(), ..self.description.clone() };

        self.columns == earlier.columns && description == *known
    }

    /// Whether the rows under `previous` have another key, or may show what is hidden from here on (invariant 16).
    fn begins_past(&self, previous: &Self) -> bool {
        let old = &previous.description;
        let new = &self.description;
        if new.is_gone {
            return false;
        }

        let is_key = |description: &Description, column: &ColumnDescription| description.key.contains(&column.number);
        let mut key_columns = old.columns.iter().filter(|column| is_key(old, column));
        let keeps_key = old.key.len() == new.key.len()
            && key_columns.all(|column| counterpart(new, old, column).is_some_and(|now| is_key(new, now)));

        let keeps_masks =
            old.columns.iter().all(|column| counterpart(new, old, column).is_none_or(|now| now.mask == column.mask));

        !keeps_key || !keeps_masks || new.hides_since_ms > old.hides_since_ms
    }

    /// Whether a column of `previous` is dropped, retyped or stored under another name. A gone table keeps its last rows.
    fn loses_column_of(&self, previous: &Self) -> bool {
        let continues = |old: &StoredColumn| {
            self.column(old.identity).is_some_and(|new| new.stored_as == old.stored_as && new.holds_values_of(old))
        };
        !self.description.is_gone && !previous.columns.iter().all(continues)
    }
}

impl StoredColumn {
    /// Whether its type holds every value that the `earlier` column can have, so that a reader unites both unchanged. A column
    /// that the source sends as text for the sake of one value still has its type, and readers unite both forms as text.
    pub fn holds_values_of(&self, earlier: &Self) -> bool {
        holds_values(&self.schema.clone().into_schema(), &earlier.schema.clone().into_schema())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::{EVENT_FIELD_NAME, EarlierEvents, MaskKind};
    use levada_connector_api::{Schema, SchemaType};
    use std::sync::Arc;

    type Change = fn(&mut TableAnnouncement);

    /// A table whose key is the column with the number 1.
    fn table(columns: &[(i32, &str)]) -> TableAnnouncement {
        let row = Schema::structure(columns.iter().map(|(_, name)| (*name, Arc::new(Schema::new(SchemaType::Int32)))));
        let describe =
            |&(number, name): &(i32, &str)| ColumnDescription { number, name: name.to_owned(), ..Default::default() };

        let columns = columns.iter().map(describe).collect();
        let description = Description { id: 7, columns, key: vec![1], ..Description::default() };
        TableAnnouncement { row: Arc::new(row), description }
    }

    fn orders() -> TableAnnouncement {
        table(&[(1, "id"), (2, "amount")])
    }

    fn gone(successor: Option<&str>) -> TableAnnouncement {
        let description = Description { is_gone: true, successor: successor.map(str::to_owned), ..Default::default() };
        TableAnnouncement { description, ..table(&[]) }
    }

    fn retype(table: &mut TableAnnouncement, kind: SchemaType) {
        Arc::make_mut(&mut table.row).fields[1].schema = Arc::new(Schema::new(kind));
    }

    /// Stores the announcements at the offsets 0, 10, 20 and so on.
    fn stored(announcements: impl IntoIterator<Item = TableAnnouncement>) -> Descriptions {
        let mut descriptions = Descriptions::default();
        for (announcement, offset) in announcements.into_iter().zip((0..).step_by(10)) {
            descriptions.push(descriptions.following(&announcement, offset, 0));
        }
        descriptions
    }

    fn changed(change: Change) -> Descriptions {
        let mut next = orders();
        change(&mut next);
        stored([orders(), next])
    }

    fn last_names(descriptions: &Descriptions) -> Vec<(u32, &str)> {
        descriptions.last().unwrap().columns.iter().map(|column| (column.identity, &*column.stored_as)).collect()
    }

    #[test]
    fn a_column_continues_by_number_in_one_table_and_by_name_in_another() {
        let renamed = table(&[(1, "no"), (2, "total"), (3, "note")]);
        assert_eq!(last_names(&stored([orders(), renamed.clone()])), [(1, "id"), (2, "amount"), (3, "note")]);

        let mut swapped = table(&[(1, "no"), (2, "extra"), (3, "total")]);
        swapped.description.id = 8;
        let descriptions = stored([orders(), renamed, gone(None), swapped]);
        assert_eq!(last_names(&descriptions), [(1, "id"), (4, "extra"), (2, "amount")]);
    }

    #[test]
    fn an_omitted_column_continues_unless_it_was_given_up_or_is_masked() {
        let after = |omit: Change, restore: Change| {
            let mut omitting = table(&[(1, "id")]);
            omit(&mut omitting);
            let mut restoring = table(&[(1, "id"), (2, "total")]);
            restore(&mut restoring);

            let descriptions = stored([orders(), omitting, restoring]);
            let column = &descriptions.last().unwrap().columns[1];
            format!("{} {}", column.identity, column.stored_as)
        };

        assert_eq!(after(|_| {}, |_| {}), "2 amount");
        assert_eq!(after(|next| next.description.former_fields = vec!["amount".to_owned()], |_| {}), "3 total");
        assert_eq!(after(|next| *next = table(&[(1, "id"), (3, "Amount")]), |_| {}), "4 total");
        assert_eq!(after(|next| next.description.id = 8, |_| {}), "3 total");
        assert_eq!(after(|_| {}, |next| next.description.columns[1].mask = Some(MaskKind::Hash)), "3 total");
    }

    #[test]
    fn a_column_is_found_under_the_name_that_the_presets_transform_gives_it() {
        let mut announcement = table(&[(1, "id"), (2, "__op")]);
        let fields = &mut Arc::make_mut(&mut announcement.row).fields;
        fields.push(fields[1].clone());
        fields[1].name = "__op_".to_owned();
        Arc::make_mut(&mut fields[1].schema).parameters.insert(EVENT_FIELD_NAME.to_owned(), "__op".to_owned());

        assert_eq!(last_names(&stored([announcement])), [(1, "id"), (2, "__op_")]);
    }

    #[test]
    fn a_replayed_or_repeated_announcement_is_not_stored() {
        let mut first = orders();
        first.description.earlier = Some(EarlierEvents::default());
        let mut repeated = orders();
        repeated.description.version = 5;

        let mut descriptions = stored([first, repeated, table(&[(1, "id")])]);
        assert!(!descriptions.push(descriptions.following(&orders(), 10, 0)));
        assert_eq!(descriptions.list.iter().map(|stored| stored.offset).collect::<Vec<_>>(), [0, 20]);
    }

    #[test]
    fn renames_new_columns_and_wider_types_keep_the_views_and_the_past() {
        let changes: [Change; 5] = [
            |next| *next = table(&[(1, "amount"), (2, "id")]),
            |next| *next = table(&[(1, "id"), (2, "amount"), (3, "note")]),
            |next| retype(next, SchemaType::Int64),
            |next| next.description.id = 8,
            |next| *next = gone(None),
        ];
        for (index, descriptions) in changes.map(changed).iter().enumerate() {
            assert_eq!(descriptions.list.len(), 2, "{index}");
            assert_eq!((descriptions.outdated_at(), descriptions.past_start()), (None, None), "{index}");
        }
    }

    #[test]
    fn a_lost_column_or_name_outdates_the_views_and_keeps_the_past() {
        let changes: [Change; 5] = [
            |next| *next = table(&[(1, "id")]),
            |next| *next = table(&[(1, "id"), (3, "amount")]),
            |next| retype(next, SchemaType::String),
            |next| next.description.reused_names = vec!["public.invoices".to_owned()],
            |next| *next = gone(Some("shop.hr.orders")),
        ];
        for (index, descriptions) in changes.map(changed).iter().enumerate() {
            assert_eq!((descriptions.outdated_at(), descriptions.past_start()), (Some(10), None), "{index}");
        }

        let mut descriptions = changed(|next| *next = table(&[(1, "id"), (2, "total")]));
        descriptions.list[1].columns[1].stored_as = "total".to_owned();
        assert_eq!([9, 10].map(|offset| descriptions.outdated_by(offset)), [None, Some(10)]);
    }

    #[test]
    fn another_key_or_a_new_mask_begins_the_past_again() {
        let changes: [Change; 5] = [
            |next| next.description.key = vec![2],
            |next| next.description.key = vec![1, 2],
            |next| next.description.key.clear(),
            |next| next.description.columns[1].mask = Some(MaskKind::Hash),
            |next| next.description.hides_since_ms = Some(5),
        ];
        for (index, descriptions) in changes.map(changed).iter().enumerate() {
            assert_eq!((descriptions.outdated_at(), descriptions.past_start()), (Some(10), Some(1)), "{index}");
        }
    }

    #[test]
    fn a_source_that_starts_over_keeps_the_past() {
        let mut first = orders();
        first.description.hides_since_ms = Some(5);
        first.description.version = 9;

        let descriptions = stored([first, gone(None), orders()]);
        assert_eq!((descriptions.outdated_at(), descriptions.past_start()), (None, None));
    }

    #[test]
    fn trimming_moves_the_past_and_keeps_views_outdated() {
        let renames = (0..=MAX_DESCRIPTIONS).map(|count| table(&[(1, &format!("id{count}"))]));
        let descriptions = stored([orders()].into_iter().chain(renames));

        assert_eq!(descriptions.list.len(), MAX_DESCRIPTIONS);
        assert_eq!(descriptions.list[0].offset, 20);
        assert_eq!((descriptions.outdated_at(), descriptions.past_start()), (Some(10), Some(0)));
        assert_eq!(last_names(&descriptions), [(1, "id")]);
    }
}
