//! Describes the events that a topic has got without an announcement: those of releases up to 0.6.0, and those that were
//! written beside such a release's workers. Pure.

use super::{History, MAX_CHANGES, Previous, Unannounced};
use crate::{
    change::{Certainty::Likely, ChangeSubject},
    table::{
        identity::{Column, Table},
        revision::Revision,
    },
};
use levada_table_format::records::{ColumnDescription, Description, EarlierEvents, MaskKind, PastStart};
use std::collections::BTreeMap;

impl Previous {
    /// The table of a history, as far as its description needs it.
    pub(super) fn of(history: &History) -> Option<Self> {
        let table = history.identity.as_ref()?;
        let Table { id, columns, key, rules, log, .. } = table.clone();

        Some(Self {
            table: Table { id, columns, key, rules, log, ..Table::default() },
            earlier: earlier_events(history, table),
        })
    }
}

/// See [`History::previous_description`].
pub(super) fn describe(history: &History) -> Option<Description> {
    let (table, earlier) = match &history.previous {
        Some(previous) => (&previous.table, previous.earlier.clone()),
        None => history.identity.as_ref().map(|table| (table, earlier_events(history, table)))?,
    };

    let column = |column: &Column| ColumnDescription {
        number: column.number,
        name: column.name.clone(),
        sql_type: sql_type(column).to_owned(),
        mask: table.mask_of(column).map(|_| MaskKind::Constant),
        ..ColumnDescription::default()
    };
    let key = table.key.iter().copied().filter(|number| table.column(*number).is_some());

    Some(Description {
        id: table.id,
        columns: table.columns.iter().map(column).collect(),
        key: if table.row_key().is_empty() { Vec::new() } else { key.collect() },
        excluded: table.rules.iter().flat_map(|rules| &rules.omitted).copied().collect(),
        is_archive: history.has_archive,
        named_topic: history.named_topic.clone().filter(|_| history.previous.is_none()),
        earlier: Some(earlier),
        ..Description::default()
    })
}

fn earlier_events(history: &History, table: &Table) -> EarlierEvents {
    let Unannounced { is_redefined, is_only_retyped, files } = &history.unannounced;
    let names = earlier_names(history, table);

    // Only the events show a key that lasted between two scans.
    let may_have_other_key = *is_redefined && !is_only_retyped;
    let mismatched_ms = last_change(history, |subject| may_have_other_key && *subject == ChangeSubject::Mismatched);
    let superseded_ms = files.superseded_ms.max(mismatched_ms);

    // Releases up to 0.5.0 have stored only their last changes.
    let has_mask = table.rules.as_ref().is_some_and(|rules| !rules.masks.is_empty());
    let may_have_other_mask = history.has_exposed_rows
        || last_change(history, |subject| matches!(subject, ChangeSubject::RemaskedColumn(_))).is_some()
        || (has_mask && history.changes.len() >= MAX_CHANGES);

    let misnamed_ms = last_change(history, |subject| match subject {
        ChangeSubject::RenamedColumn(name) => table.has_column_named(name) && !names.contains_key(name),
        _ => false,
    });

    // Without a key, an old row must equal an earlier one, which a conversion cannot ensure.
    let is_unmatchable = table.row_key().is_empty() && (*is_redefined || !names.is_empty());
    let start = match superseded_ms {
        _ if is_unmatchable => PastStart::LastTruncation,
        Some(time_ms) => PastStart::TruncationAfter(time_ms),
        None if may_have_other_key || may_have_other_mask => PastStart::LastTruncation,
        None => PastStart::First,
    };

    EarlierEvents {
        names,
        former: history.former.iter().filter(|name| !is_present(table, name)).cloned().collect(),
        conversions: files.conversions.clone(),
        is_redefined: *is_redefined || (table.log.is_none() && is_retyped_in_place(history)),
        start,
        since_ms: superseded_ms.max(files.name_reused_ms).max(misnamed_ms),
    }
}

/// The former names of the columns of `table`, by their present ones.
fn earlier_names(history: &History, table: &Table) -> BTreeMap<String, Vec<String>> {
    let mut names = history.unannounced.files.names.clone();
    names.retain(|present, _| table.has_column_named(present));

    for (former, present) in &history.renames {
        let known = names.entry(present.clone()).or_default();
        if !is_present(table, former) && !known.contains(former) {
            known.push(former.clone());
        }
    }
    names
}

fn last_change(history: &History, is_wanted: impl Fn(&ChangeSubject) -> bool) -> Option<Revision> {
    history.changes.iter().filter(|change| is_wanted(&change.subject)).map(|change| change.revision).max()
}

/// Whether it has recorded a change of a column's type that has caused no truncation.
fn is_retyped_in_place(history: &History) -> bool {
    let mut changes = history.changes.iter();
    changes.any(|change| matches!(change.subject, ChangeSubject::RetypedColumn(_)) && change.certainty < Likely)
}

/// Readers ignore the case of names.
fn is_present(table: &Table, name: &str) -> bool {
    table.columns.iter().any(|column| column.name.eq_ignore_ascii_case(name))
}

/// A query must know PostgreSQL's type `json`, which accepts documents that a reader rejects.
fn sql_type(column: &Column) -> &'static str {
    match column.type_id {
        114 => "json",
        199 => "json[]",
        _ => "text",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_table_format::records::Conversion;
    use serde::Deserialize as _;
    use serde_json::{Value, json};

    fn described(mut offset: Value) -> Description {
        offset["identity"] =
            json!({"id": 7, "columns": [{"number": 1, "name": "id"}, {"number": 3, "name": "name"}], "key": [1]});
        History::deserialize(offset).unwrap().previous_description().unwrap()
    }

    #[test]
    fn the_past_begins_after_another_key_or_mask_even_without_a_record_of_it() {
        let change = |subject: &str| json!([{"subject": subject, "certainty": "likely", "at_ms": 5, "text": ""}]);

        for (offset, start, since_ms) in [
            (json!({}), PastStart::First, None),
            (json!({"levada_redefined": true, "levada_only_retyped": true}), PastStart::First, None),
            (json!({"levada_redefined": true}), PastStart::LastTruncation, None),
            (json!({"levada_changes": change("mask name")}), PastStart::LastTruncation, None),
            (json!({"earlier": {"superseded_ms": 7}}), PastStart::TruncationAfter(7), Some(7)),
            (json!({"earlier": {"name_reused_ms": 7}}), PastStart::First, Some(7)),
            (json!({"levada_changes": change("renamed name")}), PastStart::First, Some(5)),
            (json!({"levada_changes": change("renamed name"), "renames": {"item": "name"}}), PastStart::First, None),
        ] {
            let earlier = described(offset.clone()).earlier.unwrap();
            assert_eq!((earlier.start, earlier.since_ms), (start, since_ms), "{offset}");
        }
    }

    #[test]
    fn an_offset_of_an_earlier_release_gives_its_columns_and_their_earlier_forms() {
        let description = described(json!({
            "levada_redefined": true,
            "former": ["item", "note"],
            "former_key": ["id"],
            "renames": {"item": "name"},
            "earlier": {"names": {"name": ["title"]}, "conversions": {"name": "decimal"}},
        }));

        assert_eq!((description.id, &description.key[..]), (7, &[1][..]));
        assert_eq!(description.column_of("name").unwrap().number, 3);

        let earlier = description.earlier.unwrap();
        assert_eq!(earlier.names["name"], ["title", "item"]);
        assert_eq!(earlier.former, ["item", "note"]);
        assert_eq!(earlier.conversions["name"], Conversion::Decimal);
        assert!(earlier.is_redefined);
    }
}
