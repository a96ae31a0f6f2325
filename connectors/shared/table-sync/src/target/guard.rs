//! The one limit on the rows that leave a copy without a source event (invariant 15). Resynchronizations and repairs both
//! pass it.
//!
//! A resynchronization or a repair counts the rows that would disappear, by key or else by all common columns, and changes
//! nothing if they exceed its `DeleteLimit`. A user's `--max-deletes` always binds. Otherwise the limit is 1 %, unless the
//! source's catalog or unbroken stream shows a reason. A mirror's statements spare inheritance children, and its
//! `mirror.id` protects its offsets from a mirror of the same name.

use crate::{kinds, remedy::resync_remedy, target::schema_change::Changes};
use levada_connector_api::{Diagnostic, DiagnosticKind};
use levada_table_format::records::{ColumnDescription, DeleteLimit, Description, TooManyDeletes};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

/// The members of a signal's data that carry a [`Confirmation`].
const CONFIRMED: &str = "levada_confirmed";
const MAX_DELETES: &str = "levada_max_deletes";

/// A user's consent that tables overwrite their copies, with the limit for each qualified name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Confirmation(pub BTreeMap<String, DeleteLimit>);

impl Confirmation {
    /// The member of a signal's data that is true if the user also wants each table in the topic of its present name.
    pub const RENAME_TOPIC: &'static str = "levada_rename_topic";

    /// Reads it from a signal's data.
    pub fn of(data: &Value) -> Option<Self> {
        let given = data[MAX_DELETES].as_object().into_iter().flatten();
        let limits = given.map(|(table, rows)| (table.clone(), DeleteLimit::new(rows.as_u64(), false)));
        (data[CONFIRMED] == true).then(|| Self(limits.collect()))
    }

    /// Adds it to a signal's data, which is an object.
    pub fn attach(&self, data: &mut Value) {
        data[CONFIRMED] = true.into();
        data[MAX_DELETES] = self.0.iter().filter_map(|(table, limit)| Some((table, limit.max_deletes()?))).collect();
    }

    /// The limit for a table.
    pub fn limit(&self, table: &str) -> DeleteLimit {
        self.0.get(table).copied().unwrap_or_default()
    }
}

/// The columns by which a copy's rows are found among those of a resynchronization, each as it was and as it is: the
/// copy's key if the resynchronization has its columns, and otherwise all that both have. Equal rows are matched one to
/// one. Without a column, none is found.
pub fn identifying_columns<'a>(
    stored: &'a Description,
    new: &'a Description,
) -> Vec<(&'a ColumnDescription, &'a ColumnDescription)> {
    let common = Changes::between(stored, new).matched;
    let key: Vec<_> = common.iter().copied().filter(|(old, _)| stored.key.contains(&old.number)).collect();
    if key.is_empty() || key.len() < stored.key.len() { common } else { key }
}

/// A resynchronization that a sink has not applied. It is a stored format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiscardedResync {
    /// The qualified name of the source's table.
    table: String,
    cause: TooManyDeletes,
    /// Whether the sink skips the topic's events until it applies a resynchronization. They are those of another table or
    /// key, and would overwrite the rows that the limit has kept.
    #[serde(rename = "holds_copy")]
    pub stops_copy: bool,
}

impl DiscardedResync {
    /// The kind of its diagnostic.
    pub const KIND: DiagnosticKind = kinds::RESYNC_DISCARDED;

    /// The resynchronization of the source's `table` that would have taken a copy from `stored` to `new`.
    pub fn new(table: String, cause: TooManyDeletes, stored: &Description, new: &Description) -> Self {
        Self { table, cause, stops_copy: stored.id != new.id || Changes::between(stored, new).key_changed }
    }

    /// The report of the sink that reads `topic`.
    pub fn diagnostic(&self, topic: &str) -> Diagnostic {
        let Self { table, cause, stops_copy } = self;
        let hold = if *stops_copy { " and receives no changes" } else { "" };
        let report = Diagnostic::degraded(format!(
            "the copy of table {table} keeps its old rows{hold}: a resynchronization was discarded, because {cause}"
        ))
        .with_kind(Self::KIND)
        .with_table(table)
        .with_topic(topic)
        .with_remedy(resync_remedy("If the source's rows are right, run", None, table, Some(cause.deletes)));
        match cause.limit_with_margin() {
            None => report,
            limit => {
                report.with_remedy(resync_remedy("If the application keeps deleting rows, run", None, table, limit))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_table_format::records::ResyncMark;
    use serde_json::json;

    #[test]
    fn a_narrowly_exceeded_limit_gets_a_second_remedy_with_a_margin() {
        let advised = |max_deletes, deletes| {
            let cause = DeleteLimit::new(max_deletes, false).check(3000, deletes).unwrap_err();
            let report = DiscardedResync { table: "s.t".to_owned(), cause, stops_copy: false }.diagnostic("t");
            report.remedies.last().unwrap().action.to_string()
        };
        for (max_deletes, deletes, limit) in
            [(None, 31, 31), (Some(5), 626, 626), (Some(626), 773, 1546), (Some(1900), 2000, 3000)]
        {
            assert_eq!(advised(max_deletes, deletes), format!("levada resync SOURCE s.t --max-deletes {limit}"));
        }
    }

    #[test]
    fn an_explicit_limit_binds_despite_evidence_and_reaches_the_sink() {
        for (max_deletes, has_evidence, allowed) in
            [(None, false, 10), (None, true, 1000), (Some(5), true, 5), (Some(0), false, 0), (Some(50), false, 50)]
        {
            let mut data = json!({});
            Confirmation([("s.t".to_owned(), DeleteLimit::new(max_deletes, has_evidence))].into()).attach(&mut data);
            let header = ResyncMark::end(Confirmation::of(&data).unwrap().limit("s.t")).header();
            let limit = ResyncMark::of(&vec![header].into()).unwrap().delete_limit().unwrap();
            assert_eq!((0..=1000).rfind(|deletes| limit.check(1000, *deletes).is_ok()), Some(allowed));
        }
        assert_eq!(Confirmation::of(&json!({ MAX_DELETES: { "s.t": 9 } })), None);
    }
}
